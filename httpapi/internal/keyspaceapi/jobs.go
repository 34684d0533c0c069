package keyspaceapi

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/keyvalue/job"
)

// Jobs computes over the values of keyspaces.
type Jobs interface {
	// Run returns what a job has computed, and tells now and then how far it is.
	Run(ctx context.Context, keyspace string, s job.Spec, progress func(job.Progress)) (*job.Result, error)
}

// JobRoutes returns the route that runs jobs.
func (h *Handlers) JobRoutes() []*api.Route {
	return []*api.Route{{
		ID: "run-job", Method: http.MethodPost, Path: "/v1/keyspaces/{keyspace}/jobs", Tag: "keys", Access: api.Viewer, Data: api.DataRead, Stream: true,
		Summary: "Run a job over a keyspace's values; with Accept: text/event-stream, also stream its progress",
		Body:    client.Job{}, Answer: client.JobResult{}, Handle: h.withJobs(h.runJob),
	}}
}

// jobBody is a job as the API takes it.
type jobBody client.Job

// Validate describes what is wrong with it.
func (b *jobBody) Validate() error {
	s := b.spec()
	return s.Validate()
}

func (b *jobBody) spec() job.Spec {
	return job.Spec{
		Prefix: b.Prefix, Value: b.Map.Value, By: b.Map.By, Group: b.Map.Group, Path: b.Map.Path,
		Reduce: b.Reduce, SkipInvalid: b.SkipInvalid, Limit: b.Limit, Parallel: b.Parallel, Timeout: time.Duration(b.Timeout),
	}
}

// runJob runs a job for as long as its client waits.
func (h *Handlers) runJob(c *api.Call) error {
	var b jobBody
	if err := c.Body(&b, nil); err != nil {
		return err
	}
	if b.Map.Group != "" { // its instances are sent what the caller likes
		if !c.HasRole(api.Operator) || !c.Reaches(fsm.KindGroup, b.Map.Group) {
			return fsm.Errorf(fsm.Forbidden, "group", b.Map.Group, "sending it values requires a token with role %s that covers the group", api.Operator)
		}
	}
	c.Stale = 0 // each shard's leader was confirmed
	return c.Stream(func(out *api.Stream) error {
		ctx, cancel := context.WithCancel(out.Ctx)
		defer cancel()
		r, err := h.deps.Jobs.Run(ctx, c.Param("keyspace"), b.spec(), func(p job.Progress) {
			if c.WantsStream() && out.Tell(client.EventJobProgress, client.JobProgress(p)) != nil {
				cancel() // the client is gone
			}
		})
		switch {
		case err != nil && out.Begun:
			return out.Tell(client.EventJobProblem, c.Problem(err))
		case err != nil:
			return err
		}
		answer := client.JobResult{
			Result: r.Value, Keys: r.Keys, Skipped: r.Skipped, SkippedKey: r.Example, SkippedReason: r.Why, Tasks: r.Tasks, Retried: r.Retried,
		}
		if c.WantsStream() {
			return out.Tell(client.EventJobResult, answer)
		}
		return c.JSON(http.StatusOK, answer)
	})
}
