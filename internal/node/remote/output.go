package remote

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/scaling/agent"
)

const (
	// outputTimeout bounds the call, so that a frozen node does not hold up a deploy's report.
	outputTimeout = 3 * time.Second
	// earlierReleaseLines is how many lines are read from a node without the call; more than are shown.
	earlierReleaseLines = 200
)

// OutputReader reads the last lines of this node's instances.
type OutputReader interface {
	Output(ctx context.Context, id string) (agent.Output, error)
}

// Output fetches the last lines of an instance from its node, which masks them. The request is its id.
type Output struct {
	cluster Cluster
	logs    httpapi.LogSource
}

// NewOutput returns the client. It reads logs only from nodes of earlier releases.
func NewOutput(c Cluster, logs httpapi.LogSource) *Output { return &Output{cluster: c, logs: logs} }

// Serve responds with the output of this node's instances.
func (o *Output) Serve(reader OutputReader) {
	o.cluster.Handle(callOutput, func(ctx context.Context, id []byte) ([]byte, error) {
		out, err := reader.Output(ctx, string(id))
		if err != nil {
			return nil, err
		}
		return json.Marshal(client.InstanceOutput(out))
	})
}

// Of returns the output of an instance or a run.
func (o *Output) Of(ctx context.Context, i *fsm.Instance) (out client.InstanceOutput, err error) {
	ctx, cancel := context.WithTimeout(ctx, outputTimeout)
	defer cancel()

	response, err := o.cluster.Call(ctx, i.Node, callOutput, []byte(i.ID))
	refusal, refused := errors.AsType[*fsm.Error](err)
	switch {
	case refused && refusal.Noun == "method" && refusal.Kind == fsm.Unavailable:
		return o.fromEarlierRelease(ctx, i)
	case fsm.KindOf(err) == fsm.NotFound: // it never started, or its log is gone
		return out, err
	case err != nil:
		return out, fsm.Errorf(fsm.Unavailable, "instance", i.ID, "cannot fetch output from node %s: %v", i.Node, err)
	}

	err = json.Unmarshal(response, &out)
	return out, err
}

// fromEarlierRelease makes the output from the log, unless there are secrets to mask.
func (o *Output) fromEarlierRelease(ctx context.Context, i *fsm.Instance) (client.InstanceOutput, error) {
	if !agent.HasNoSecrets(o.cluster.State(), i.ID) {
		return client.InstanceOutput{Withheld: "node " + i.Node + " runs a version that cannot mask secrets"}, nil
	}

	chunk, err := o.logs.Logs(ctx, i.ID, httpapi.LogQuery{Offset: -1, Tail: earlierReleaseLines})
	if err != nil {
		return client.InstanceOutput{}, err
	}
	return client.InstanceOutput(agent.NewOutput(chunk.Data)), nil
}
