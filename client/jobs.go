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
	// Prefix chooses the keys that begin so; all keys by default.
	Prefix string `json:"prefix,omitempty"`
	// Map says what counts of each value.
	Map JobMap `json:"map,omitzero"`
	// Reduce is what is made of it.
	Reduce string `json:"reduce"`
	// Limit is how many values top has: 1 to 1000, 10 by default.
	Limit int `json:"limit,omitempty"`
	// Parallel is how many tasks the instances of a group get at a time: 1 to 32, 8 by default.
	Parallel int `json:"parallel,omitempty"`
	// Timeout is how long the job may take: up to 1h, 10m by default.
	Timeout fsm.Duration `json:"timeout,omitzero"`
}

// JobMap says what counts of each value: a number in its JSON, or what the instances of a group make of it.
type JobMap struct {
	// Value is a JSON pointer to the number, such as /total; the whole value by default.
	Value string `json:"value,omitempty"`
	// By is a JSON pointer to what the result is grouped by, such as /country.
	By string `json:"by,omitempty"`
	// Group names a group whose instances compute: they get the values by POST, as JSON lines.
	Group string `json:"group,omitempty"`
	// Path is where the instances take them, such as /words.
	Path string `json:"path,omitempty"`
}

// JobResult is what a job has computed.
type JobResult struct {
	// Result is a number, or an object of numbers by the names of their groups. For top and collect it is a list, and null if
	// there is nothing to compute from.
	Result any `json:"result"`
	// Keys is how many values were read.
	Keys int `json:"keys"`
	// Skipped counts those that have no place in the result.
	Skipped int `json:"skipped,omitempty"`
	// SkippedKey is the key of one of them.
	SkippedKey string `json:"skippedKey,omitempty"`
	// SkippedReason says why that one has no place.
	SkippedReason string `json:"skippedReason,omitempty"`
	// Tasks is the number of shards, or that of the tasks for instances.
	Tasks int `json:"tasks"`
	// Retried counts those that were done again, because their node or instance failed or was slow.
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
