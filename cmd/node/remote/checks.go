package remote

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/scaling/agent"
)

// CheckLog has the last health checks of this node's instances, oldest first.
type CheckLog interface {
	Checks(id string) []agent.CheckResult
}

// Checks fetches the last health checks of an instance from its node.
type Checks struct{ cluster Cluster }

// NewChecks returns the client.
func NewChecks(c Cluster) *Checks { return &Checks{cluster: c} }

// Serve responds with the checks of this node's instances.
func (c *Checks) Serve(log CheckLog) {
	callChecks.Serve(c.cluster, func(_ context.Context, id rpc.Text) ([]client.CheckResult, error) {
		list := []client.CheckResult{}
		for _, r := range slices.Backward(log.Checks(string(id))) {
			list = append(list, client.CheckResult{
				At: r.At.UTC(), TookMs: float64(r.Took.Microseconds()) / 1000, Status: r.Status, Problem: r.Problem, Output: r.Output,
			})
		}
		return list, nil
	})
}

// Of returns the checks of an instance, newest first.
func (c *Checks) Of(ctx context.Context, i *fsm.Instance) ([]client.CheckResult, error) {
	list, err := callChecks.Ask(ctx, c.cluster.Call, i.Node, rpc.Text(i.ID))
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "instance", i.ID, "cannot fetch health checks from node %s: %v", i.Node, err)
	}
	return list, nil
}
