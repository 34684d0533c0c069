package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// Job is a computation over the values of a keyspace.
type Job struct {
	// Prefix selects the keys with this prefix; all keys by default.
	Prefix string `json:"prefix,omitempty"`
	// Map is the map step, applied to each value.
	Map JobMap `json:"map,omitzero"`
	// Reduce is the function that aggregates the mapped values.
	Reduce string `json:"reduce"`
	// SkipInvalid skips the values that are not JSON, or whose fields have the wrong type. Otherwise they fail the job.
	SkipInvalid bool `json:"skipInvalid,omitempty"`
	// Limit is the number of values that top returns: 1 to 1000, 10 by default.
	Limit int `json:"limit,omitempty"`
	// Parallel is the number of tasks sent concurrently to the group's instances: 1 to 32, 8 by default.
	Parallel int `json:"parallel,omitempty"`
	// Timeout is how long the job may take: up to 1h, 10m by default.
	Timeout fsm.Duration `json:"timeout,omitzero"`
}

// JobMap is the map step of a job: it extracts a number from each JSON value, or sends the values to a group's
// instances.
type JobMap struct {
	// Value is a JSON pointer to the number, such as /total; the whole value by default.
	Value string `json:"value,omitempty"`
	// By is a JSON pointer to the field to group the result by, such as /country.
	By string `json:"by,omitempty"`
	// Group is the group whose instances run the map step. They receive the values as JSON lines in POST requests.
	Group string `json:"group,omitempty"`
	// Path is the path of those requests, such as /words.
	Path string `json:"path,omitempty"`
}

// JobResult is what a job has computed.
type JobResult struct {
	// Result is a number, or an object of numbers by grouping key. For top and collect it is a list. It is null if
	// there is no input.
	Result any `json:"result"`
	// Keys is how many values were read.
	Keys int `json:"keys"`
	// Skipped is the number of values excluded from the result.
	Skipped int `json:"skipped,omitempty"`
	// SkippedKey is the key of one skipped value.
	SkippedKey string `json:"skippedKey,omitempty"`
	// SkippedReason is why that value was skipped.
	SkippedReason string `json:"skippedReason,omitempty"`
	// Tasks is the number of shards, or of tasks sent to instances.
	Tasks int `json:"tasks"`
	// Retried is the number of tasks that were retried because their node or instance failed or was slow.
	Retried int `json:"retried"`
}

// JobProgress is how far a job is.
type JobProgress struct {
	// Done is how many shards were read.
	Done int `json:"done"`
	// Shards is how many there are.
	Shards int `json:"shards"`
	// Keys is how many values were read.
	Keys int `json:"keys"`
}

// The events of a job's stream. The last one is a result or a problem.
const (
	EventJobProgress = "progress"
	EventJobResult   = "result"
	EventJobProblem  = "problem"
)

// RunJob computes over the values of a keyspace. It takes as long as ctx and the job allow; progress, unless it is nil, is
// called about four times a second. The job ends when ctx does.
func (c *Client) RunJob(ctx context.Context, keyspace string, job Job, progress func(JobProgress), opts ...Option) (*JobResult, error) {
	body, err := json.Marshal(job)
	if err != nil {
		return nil, invalid("cannot encode the job: %v", err)
	}
	r := newRequest(http.MethodPost, path("keyspaces", keyspace, "jobs"), opts)
	r.header.Set("Content-Type", "application/json")
	r.header.Set("Accept", "text/event-stream")
	r.body, r.unkeyed = body, true // the instances of a group may not like to do it twice
	resp, err := c.send(ctx, r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	event := ""
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxAnswerBytes)
	for err == nil && lines.Scan() {
		if name, ok := bytes.CutPrefix(lines.Bytes(), []byte("event: ")); ok {
			event = string(name)
		}
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !ok {
			continue
		}
		switch event {
		case EventJobProgress:
			var p JobProgress
			if err = json.Unmarshal(data, &p); err == nil && progress != nil {
				progress(p)
			}
		case EventJobProblem:
			p := &Problem{}
			if err = json.Unmarshal(data, p); err == nil {
				return nil, p
			}
		case EventJobResult:
			out := &JobResult{}
			if err = json.Unmarshal(data, out); err == nil {
				return out, nil
			}
		}
	}
	return nil, unreachable(ctx, resp.Request.URL.Host, cmp.Or(err, lines.Err(), io.ErrUnexpectedEOF))
}
