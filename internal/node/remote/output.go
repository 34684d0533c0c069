package remote

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/shared/rpc"
	"github.com/pacelinehq/paceline/scaling/agent"
)

// earlierReleaseLines is how many lines are read from a node without the call; more than are shown.
const earlierReleaseLines = 200

// OutputReader reads the last lines of this node's instances.
type OutputReader interface {
	Output(ctx context.Context, id string) (agent.Output, error)
}

// Output fetches the last lines of an instance from its node, which masks them.
type Output struct {
	cluster Cluster
	logs    httpapi.LogSource
}

// NewOutput returns the client. It reads logs only from nodes of earlier releases.
func NewOutput(c Cluster, logs httpapi.LogSource) *Output { return &Output{cluster: c, logs: logs} }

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
	case isUnknownCall(err):
		return o.fromEarlierRelease(ctx, i)
	case fsm.KindOf(err) == fsm.NotFound: // it never started, or its log is gone
		return out, err
	case err != nil:
		return out, fsm.Errorf(fsm.Unavailable, "instance", i.ID, "cannot fetch output from node %s: %v", i.Node, err)
	}
	return out, nil
}

// fromEarlierRelease makes the output from the log, unless there are secrets to mask.
func (o *Output) fromEarlierRelease(ctx context.Context, i *fsm.Instance) (client.InstanceOutput, error) {
	if !agent.HasNoSecrets(o.cluster.State(), i.ID) {
		return client.InstanceOutput{Withheld: "node " + i.Node + " runs a version that cannot mask secrets"}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, callOutput.Timeout)
	defer cancel()
	chunk, err := o.logs.Logs(ctx, i.ID, httpapi.LogQuery{Offset: -1, Tail: earlierReleaseLines})
	if err != nil {
		return client.InstanceOutput{}, err
	}
	return client.InstanceOutput(agent.NewOutput(chunk.Data)), nil
}
