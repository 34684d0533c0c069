package remote

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
)

// checksTimeout bounds the call, so that a page hears of a frozen node before it gives up on this one.
const checksTimeout = 2 * time.Second

// CheckLog has the last health checks of this node's instances, oldest first.
type CheckLog interface {
	Checks(id string) []agent.CheckResult
}

// Checks fetches the last health checks of an instance from its node. The request is its id.
type Checks struct{ cluster Cluster }

// NewChecks returns the client.
func NewChecks(c Cluster) *Checks { return &Checks{cluster: c} }

// Serve responds with the checks of this node's instances.
func (c *Checks) Serve(log CheckLog) {
	c.cluster.Handle(callChecks, func(_ context.Context, id []byte) ([]byte, error) {
		list := []client.CheckResult{}
		for _, r := range slices.Backward(log.Checks(string(id))) {
			list = append(list, client.CheckResult{
				At: r.At.UTC(), TookMs: float64(r.Took.Microseconds()) / 1000, Status: r.Status, Problem: r.Problem, Output: r.Output,
			})
		}
		return json.Marshal(list)
	})
}

// Of returns the checks of an instance, newest first.
func (c *Checks) Of(ctx context.Context, i *fsm.Instance) (list []client.CheckResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, checksTimeout)
	defer cancel()
	answer, err := c.cluster.Call(ctx, i.Node, callChecks, []byte(i.ID))
	var refusal *fsm.Error
	switch {
	case errors.As(err, &refusal) && refusal.Noun == "method" && refusal.Kind == fsm.Unavailable:
		return nil, fsm.Errorf(fsm.Conflict, "node", i.Node, "runs a version that does not record health check history").WithHint("upgrade the node")
	case err != nil:
		return nil, fsm.Errorf(fsm.Unavailable, "instance", i.ID, "cannot fetch health checks from node %s: %v", i.Node, err)
	}
	err = json.Unmarshal(answer, &list)
	return list, err
}
