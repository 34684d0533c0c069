package remote

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

type beatRequest struct {
	Instance string           `json:"instance"`
	Beat     client.Heartbeat `json:"beat"`
}

// HeartbeatReceiver accepts the heartbeats of this node's instances.
type HeartbeatReceiver interface {
	Heartbeat(ctx context.Context, id string, failure error) (ttl time.Duration, err error)
}

// Heartbeats delivers the heartbeat of an instance to the node that runs it.
type Heartbeats struct {
	node    string
	cluster Cluster
	agent   HeartbeatReceiver
}

// NewHeartbeats returns the client of a node.
func NewHeartbeats(node string, c Cluster, agent HeartbeatReceiver) *Heartbeats {
	return &Heartbeats{node: node, cluster: c, agent: agent}
}

// Serve accepts the heartbeats that other nodes forward.
func (h *Heartbeats) Serve() {
	callHeartbeat.Serve(h.cluster, func(ctx context.Context, req beatRequest) (client.HeartbeatTaken, error) {
		return h.localBeat(ctx, req.Instance, req.Beat)
	})
}

// Heartbeat implements [httpapi.Heartbeats]. It forwards the heartbeat to the instance's node.
// The heartbeat of an instance that has ended is handled here, because its node may be gone.
func (h *Heartbeats) Heartbeat(ctx context.Context, instance string, beat client.Heartbeat) (taken client.HeartbeatTaken, err error) {
	i, err := h.cluster.State().Instances.Lookup(instance)
	if err != nil {
		return taken, err
	}
	if i.Node == h.node || i.State.Terminal() {
		return h.localBeat(ctx, instance, beat)
	}
	return callHeartbeat.Ask(ctx, h.cluster.Call, i.Node, beatRequest{Instance: instance, Beat: beat})
}

func (h *Heartbeats) localBeat(ctx context.Context, instance string, beat client.Heartbeat) (client.HeartbeatTaken, error) {
	var failure error
	if beat.Status != client.HeartbeatPass {
		failure = errors.New(beat.Output)
	}
	ttl, err := h.agent.Heartbeat(ctx, instance, failure)
	return client.HeartbeatTaken{TTL: fsm.Duration(ttl)}, err
}
