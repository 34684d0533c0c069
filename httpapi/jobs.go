package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/job"
)

// Jobs computes over the values of keyspaces.
type Jobs interface {
	// Run returns what a job has computed, and tells now and then how far it is.
	Run(ctx context.Context, keyspace string, s job.Spec, progress func(job.Progress)) (*job.Result, error)
}

func jobRoutes() []*route {
	return []*route{{
		id: "run-job", method: http.MethodPost, path: "/v1/keyspaces/{keyspace}/jobs", tag: "keys", access: Viewer, data: dataRead, stream: true,
		summary: "Run a job over a keyspace's values; with Accept: text/event-stream, also stream its progress",
		body:    client.Job{}, answer: client.JobResult{}, handle: runJob,
	}}
}

// jobBody is a job as the API takes it.
type jobBody client.Job

// Validate says what is wrong with it.
func (b *jobBody) Validate() error {
	s := b.spec()
	return s.Validate()
}

func (b *jobBody) spec() job.Spec {
	return job.Spec{
		Prefix: b.Prefix, Value: b.Map.Value, By: b.Map.By, Group: b.Map.Group, Path: b.Map.Path,
		Reduce: b.Reduce, Limit: b.Limit, Parallel: b.Parallel, Timeout: time.Duration(b.Timeout),
	}
}

// runJob runs a job for as long as its client waits.
func runJob(c *call) error {
	if c.s.cfg.Jobs == nil {
		return unavailable(c.s.cfg.Node + " has no store")
	}
	var b jobBody
	if err := c.body(&b, nil); err != nil {
		return err
	}
	if b.Map.Group != "" { // its instances are sent what the caller likes
		if !Access(c.caller.Role).allows(Operator) || !c.reaches(fsm.KindGroup, b.Map.Group) {
			return fsm.Errorf(fsm.Forbidden, "group", b.Map.Group, "sending it values requires a token with role %s that covers the group", Operator)
		}
	}
	c.stale = 0 // each shard's leader was confirmed
	return c.stream(func(out *stream) error {
		ctx, cancel := context.WithCancel(out.ctx)
		defer cancel()
		r, err := c.s.cfg.Jobs.Run(ctx, c.param("keyspace"), b.spec(), func(p job.Progress) {
			if c.wantsStream() && out.tell(client.EventJobProgress, client.JobProgress(p)) != nil {
				cancel() // the client is gone
			}
		})
		switch {
		case err != nil && out.begun:
			return out.tell(client.EventJobProblem, c.problem(err))
		case err != nil:
			return err
		}
		answer := client.JobResult{
			Result: r.Value, Keys: r.Keys, Skipped: r.Skipped, SkippedKey: r.Example, SkippedReason: r.Why, Tasks: r.Tasks, Retried: r.Retried,
		}
		if c.wantsStream() {
			return out.tell(client.EventJobResult, answer)
		}
		return c.json(http.StatusOK, answer)
	})
}

// tell sends a value as an event that has no place in any order.
func (s *stream) tell(event string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	s.open(typeEvents)
	return s.write(fmt.Appendf(nil, "event: %s\ndata: %s\n\n", event, data))
}
