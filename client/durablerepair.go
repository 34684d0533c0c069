package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// DurableChanges is a batch of changes of different durable keys.
type DurableChanges struct {
	// Items are 1 to 256 changes. Each succeeds or fails on its own.
	Items []DurableChange `json:"items"`
}

// DurableChange is an operator's change of a durable key. It takes effect as a whole or not at all.
type DurableChange struct {
	// Key is the key, as requests have it.
	Key string `json:"key,omitempty"`
	// KeyBase64 is the base64-encoded key, if it is not text. It takes the place of key.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// Action is set (writes values), replace (gives the key exactly these values, index entries and alarm), stage (stores a part
	// of the values of a large replacement), delete (removes the values, the index entries and the alarm, and empties the stored responses),
	// erase (deletes the key, and keeps restores from bringing it back),
	// ring-alarm, cancel-alarm, retry-messages, discard-messages, retry-tasks, cancel-tasks, discard-tasks (deletes tasks and
	// their results), retry-closings and discard-closings (for the closing turns of listeners),
	// pause (holds the messages to the key, and its alarm) or resume.
	Action string `json:"action"`
	// ID makes the change safe to repeat for 5 minutes. It has up to 64 bytes, and the parts of a replacement share one.
	// By default it derives from the Idempotency-Key, or is random.
	ID string `json:"id,omitempty"`
	// IfRevision is the revision that the key must have, or 0 if it must have neither values nor an alarm.
	IfRevision *uint64 `json:"ifRevision,omitempty"`
	// Values are those of set, stage or replace: up to 256, of about 1 MiB together. In set, an empty json deletes one.
	Values []DurableValue `json:"values,omitempty"`
	// Part is the number of parts that were staged before this one. Each must follow the last within a minute.
	Part int `json:"part,omitempty"`
	// Alarm is the alarm of replace; omitted for none.
	Alarm time.Time `json:"alarm,omitzero"`
	// Index has all index entries of replace, which removes the key's others. Their key is ignored.
	Index []IndexEntry `json:"index,omitempty"`
	// To selects the messages to one receiver.
	To string `json:"to,omitempty"`
	// ToBase64 is the base64-encoded receiver, if it is not text. It takes the place of to.
	ToBase64 string `json:"toBase64,omitempty"`
	// ToGroup is that receiver's group, if it is another one.
	ToGroup string `json:"toGroup,omitempty"`
	// Message is the ID of the one message, task or listener to discard or cancel; omitted for all.
	Message string `json:"message,omitempty"`
}

// DurableChangeResult is the outcome of a change of a durable key.
type DurableChangeResult struct {
	// Revision is the key's revision after the change.
	Revision uint64 `json:"revision"`
	// Messages counts the messages, tasks or closing turns that were retried, cancelled or discarded.
	Messages int `json:"messages,omitempty"`
	// HasMore is true if there were too many messages for one change.
	HasMore bool `json:"hasMore,omitempty"`
	// Problem is why the change has failed. It may have taken effect only if the code is unknown_outcome.
	Problem *Problem `json:"problem,omitempty"`
}

// DurableMessage is a message that a durable key has sent, and that has not taken effect yet.
type DurableMessage struct {
	// ID is the message's, and that of its turn.
	ID string `json:"id"`
	// To is the receiver's key.
	To string `json:"to"`
	// ToBase64 is the base64-encoded key, if it is not text. To then has U+FFFD for each invalid byte.
	ToBase64 string `json:"toBase64,omitempty"`
	// ToGroup is the receiver's group, if it is another one.
	ToGroup string `json:"toGroup,omitempty"`
	// JSON is its body as text, so that no decoder rounds its numbers.
	JSON string `json:"json"`
	// Due is when it is, or was, first due.
	Due time.Time `json:"due"`
	// Failures is the number of its deliveries that have failed. Later messages to its receiver wait.
	Failures int `json:"failures,omitempty"`
	// LastError describes the last failure.
	LastError string `json:"lastError,omitempty"`
	// NextTry is when it is delivered again after a failure.
	NextTry time.Time `json:"nextTry,omitzero"`
}

// DurableExportPage is one line of an export of durable keys. The last has done or problem.
type DurableExportPage struct {
	// Items are keys with their values. If one has next, the following item has further values of the same key.
	// The last item of a key has its index entries.
	Items []DurableState `json:"items,omitempty"`
	// Done is true if the export is complete.
	Done bool `json:"done,omitempty"`
	// Problem is why the export has failed.
	Problem *Problem `json:"problem,omitempty"`
}

// A change is repeated for changePatience, which must stay below the 5 minutes for which the cluster knows its ID.
const (
	changePatience = 2 * time.Minute
	changePause    = 200 * time.Millisecond
)

// ChangeDurableKeys changes a group's durable keys, and returns a result for each change. It repeats those that a lost
// node interrupts, for two minutes or a shorter [Config.Timeout]. It needs the role deployer, and the right to write the
// keyspace GROUP-data.
func (c *Client) ChangeDurableKeys(ctx context.Context, group string, changes ...DurableChange) []DurableChangeResult {
	changes = slices.Clone(changes)
	results := make([]DurableChangeResult, len(changes))
	open := make([]int, len(changes))
	for n := range changes {
		open[n] = n
		if changes[n].ID == "" {
			changes[n].ID = ulid.Make().String()
		}
	}

	patience := changePatience
	if c.patient {
		patience = min(patience, c.timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	deadline := time.Now().Add(patience).Round(0) // by the wall clock, which also runs while the machine sleeps
	for {
		open = c.tryDurableChanges(ctx, group, changes, open, results)
		if len(open) == 0 || !async.Sleep(ctx, changePause) || !time.Now().Before(deadline) {
			return results
		}
	}
}

// tryDurableChanges sends the open changes once, and returns those that are worth another attempt.
func (c *Client) tryDurableChanges(ctx context.Context, group string, changes []DurableChange, open []int, results []DurableChangeResult) (again []int) {
	var batch DurableChanges
	for _, n := range open {
		batch.Items = append(batch.Items, changes[n])
	}
	answers, failure := c.postDurableChanges(ctx, group, batch)

	for at, n := range open {
		result := DurableChangeResult{Problem: failure}
		if failure == nil {
			result = answers[at]
		}

		wasUnknown := results[n].Problem != nil && results[n].Problem.Code == fsm.UnknownOutcome
		isRetryable := result.Problem != nil && result.Problem.retryable()
		hasReachedKey := failure == nil && !isRetryable
		if !wasUnknown || hasReachedKey {
			results[n] = result
		}

		if isRetryable && results[n].Problem.Code != CodeUnreachable { // without any node, only a doubt is worth waiting for
			again = append(again, n)
		}
	}
	return again
}

// postDurableChanges sends one request. Its problem has the code unknown_outcome if it got no response, and may have arrived.
func (c *Client) postDurableChanges(ctx context.Context, group string, batch DurableChanges) ([]DurableChangeResult, *Problem) {
	answer, err := c.exchange[List[DurableChangeResult]](ctx, http.MethodPost, path("keyspaces", fsm.DurableDataName(group), "durable-changes"), batch, nil)
	if err == nil && len(answer.Items) != len(batch.Items) {
		return nil, invalid("the response has %d results for %d changes", len(answer.Items), len(batch.Items))
	}
	if err == nil {
		return answer.Items, nil
	}

	problem, isProblem := errors.AsType[*Problem](err)
	switch {
	case !isProblem:
		return nil, invalid("%v", err)
	case !problem.mayApply():
		return nil, problem
	}
	return nil, &Problem{
		Title: "Unknown outcome", Code: fsm.UnknownOutcome, cause: problem, Detail: problem.Error(),
		Hint: "the change may or may not have taken effect; read the key before you repeat it",
	}
}

// ListDurableMessages lists the waiting messages that a durable key has sent, by receiver and then in their order.
func (c *Client) ListDurableMessages(ctx context.Context, group, key string, opts ...Option) (*List[DurableMessage], error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-messages")
	return c.get[List[DurableMessage]](ctx, at, append([]Option{query("key", key)}, opts...))
}

// ExportDurableKeys passes a group's durable keys that begin with a prefix to take, each with all its values at one moment.
func (c *Client) ExportDurableKeys(ctx context.Context, group, prefix string, take func(*DurableState) error) error {
	resp, err := c.send(ctx, newRequest(http.MethodGet, path("keyspaces", fsm.DurableDataName(group), "durable-export"), []Option{query("prefix", prefix)}))
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()

	var earlier []DurableValue
	for lines := json.NewDecoder(resp.Body); ; {
		var page DurableExportPage
		if err := lines.Decode(&page); err != nil {
			return unreachable(ctx, resp.Request.URL.Host, err)
		}

		for _, item := range page.Items {
			earlier = append(earlier, item.Values...)
			if item.Next != "" {
				continue
			}

			item.Values, earlier = earlier, nil
			if err := take(&item); err != nil {
				return err
			}
		}
		if page.Problem != nil {
			return page.Problem
		}
		if page.Done {
			return nil
		}
	}
}
