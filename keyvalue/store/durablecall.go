package store

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// callTurn runs a turn, which waits in its key's queue, and then for its program.
const callTurn = rpc.QueuedPrefix + "turn"

// HandleTurns implements [turns.Backend].
func (d durableKeys) HandleTurns(h rpc.Handler) { d.store.cfg.Cluster.Handle(callTurn, h) }

// CallLeader implements [turns.Caller]. A frozen or vanished leader breaks no connection, so a slow call watches the state.
func (d durableKeys) CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error) {
	c := d.store.cfg.Cluster
	node := entries.LeaderOf(c.State(), group, key)
	if node == "" {
		return nil, errNotLeader(nil)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := time.AfterFunc(watchDropAfter, func() {
		st := c.State()
		for entries.LeaderOf(st, group, key) == node && turns.AwaitChange(ctx, c, st) {
			st = c.State()
		}
		cancel()
	})
	defer watch.Stop()

	answer, err := c.Call(ctx, node, callTurn, call)
	switch {
	case err == nil:
		return answer, nil
	case errors.Is(err, ErrNotSent):
		return nil, errNotLeader(nil)
	}
	return nil, fsm.Errorf(fsm.UnknownOutcome, "", "", "the leader of its shard has not responded")
}

// CallNode implements [turns.NodeCaller].
func (d durableKeys) CallNode(ctx context.Context, node string, call []byte) ([]byte, error) {
	return d.store.cfg.Cluster.Call(ctx, node, callTurn, call)
}
