package remote

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/scaling/agent"
)

// OutputReader reads the last lines of this node's instances.
type OutputReader interface {
	Output(ctx context.Context, id string) (agent.Output, error)
}

// Output fetches the last lines of an instance from its node, which masks them.
type Output struct{ cluster Cluster }

// NewOutput returns the client.
func NewOutput(c Cluster) *Output { return &Output{cluster: c} }

// Serve responds with the output of this node's instances.
func (o *Output) Serve(reader OutputReader) {
	callOutput.Serve(o.cluster, func(ctx context.Context, id rpc.Text) (client.InstanceOutput, error) {
		out, err := reader.Output(ctx, string(id))
		return client.InstanceOutput(out), err
	})
}

// Of returns the output of an instance or a run.
func (o *Output) Of(ctx context.Context, i *fsm.Instance) (client.InstanceOutput, error) {
	out, err := callOutput.Ask(ctx, o.cluster.Call, i.Node, rpc.Text(i.ID))
	switch {
	case fsm.KindOf(err) == fsm.NotFound: // it never started, or its log is gone
		return out, err
	case err != nil:
		return out, fsm.Errorf(fsm.Unavailable, "instance", i.ID, "cannot fetch output from node %s: %v", i.Node, err)
	}
	return out, nil
}
