package client

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// DurableTask is a task that a durable key has started, and whose result has not taken effect yet.
type DurableTask struct {
	// Key is the key that has started it.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// ID is the task's, and that of each of its runs.
	ID string `json:"id"`
	// Name is the one that the program has given it.
	Name string `json:"name,omitempty"`
	// JSON is its body as text, so that no decoder rounds its numbers.
	JSON string `json:"json"`
	// Ended is true if it has a result or an error, which its key has yet to get.
	Ended bool `json:"ended,omitempty"`
	// Result is the JSON that it has replied, as text.
	Result string `json:"result,omitempty"`
	// Error is why it has ended without a result.
	Error string `json:"error,omitempty"`
	// Since is when its first run was or is due, or when it ended.
	Since time.Time `json:"since"`
	// Timeout is how long each run may take.
	Timeout fsm.Duration `json:"timeout"`
	// Attempts is how many attempts it may use.
	Attempts int `json:"attempts"`
	// FailedAttempts is how many of them have failed.
	FailedAttempts int `json:"failedAttempts,omitempty"`
	// Failures is the number of failed deliveries of the task, or of its result once it has ended.
	Failures int `json:"failures,omitempty"`
	// LastError describes the last failure.
	LastError string `json:"lastError,omitempty"`
	// NextTry is when it is, or was, due after that failure.
	NextTry time.Time `json:"nextTry,omitzero"`
}

// DurableBacklog counts the unfinished tasks of a durable key.
type DurableBacklog struct {
	// Key is the key that has started them.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// Tasks is the number of its tasks whose results have not taken effect yet, including delayed ones.
	Tasks int `json:"tasks"`
	// Bytes is the size of their bodies.
	Bytes int `json:"bytes"`
}

// ListDurableTasks lists the unfinished tasks of a durable key, by ID.
func (c *Client) ListDurableTasks(ctx context.Context, group, key string, opts ...Option) (*List[DurableTask], error) {
	if key == "" { // the request would select all keys
		return nil, invalid("the key is empty")
	}

	at := path("keyspaces", fsm.DurableDataName(group), "durable-tasks")
	return c.get[List[DurableTask]](ctx, at, append([]Option{query("key", key)}, opts...))
}

// ListGroupTasks lists the unfinished tasks of all durable keys of a group, by key and ID.
func (c *Client) ListGroupTasks(ctx context.Context, group string, opts ...Option) (*List[DurableTask], error) {
	return c.get[List[DurableTask]](ctx, path("keyspaces", fsm.DurableDataName(group), "durable-tasks"), opts)
}

// ListDurableBacklogs lists a group's durable keys with the most unfinished tasks, in descending order. It has one page.
func (c *Client) ListDurableBacklogs(ctx context.Context, group string, opts ...Option) (*List[DurableBacklog], error) {
	return c.get[List[DurableBacklog]](ctx, path("keyspaces", fsm.DurableDataName(group), "durable-backlogs"), opts)
}
