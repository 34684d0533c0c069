package turns

import (
	"context"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/async"
)

// This file stops the messages that an operator has discarded while they were under way (ADR 130).

// Releaser sends releases for a repairer. They wait for no delivery, key or owner.
type Releaser struct {
	Cluster Cluster
	Caller  Caller
}

// Release returns nil once the receiver has committed the releases of a batch. It waits out a change of leader, and a backup.
func (r Releaser) Release(ctx context.Context, group string, keyspace uint64, batch *entries.Batch) error {
	var h history
	d := delivery{group: group, keyspace: keyspace, Batch: batch}
	if isLinked, err := d.address(ctx, r.Cluster); !isLinked {
		return err
	}

	for pause := repeats.First; ; pause = repeats.Next(pause) {
		a := answerOf(r.Caller.CallLeader(ctx, d.group, batch.To, d.encode()))
		if !h.allowsRepeat(a.err) || !async.Sleep(ctx, pause) {
			return a.err
		}
	}
}

// runningMessages has the message whose turn each key is running. A released receipt expires, and so cannot stop a long turn.
// Memory is enough: a turn commits only under the lead of its first step, so a release between the two comes to this node.
type runningMessages struct {
	mu    sync.Mutex
	byKey map[keyID]runningMessage
}

type runningMessage struct {
	id   entries.MessageID
	turn *turn
}

// run runs the turn of a message. The caller has the key.
func (r *runningMessages) run(ctx context.Context, t *turn, id entries.MessageID) error {
	k := keyID{t.group, t.Key}
	t.isDiscarded.Store(false)

	r.mu.Lock()
	if r.byKey == nil {
		r.byKey = map[keyID]runningMessage{}
	}
	r.byKey[k] = runningMessage{id, t}
	r.mu.Unlock()

	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.byKey, k)
	}()
	return t.run(ctx)
}

// release keeps a key's turn from committing if its message is one of some. The caller has the lock of the key's shard.
func (r *runningMessages) release(k keyID, ids []entries.MessageID) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if m, isRunning := r.byKey[k]; isRunning && slices.Contains(ids, m.id) {
		m.turn.isDiscarded.Store(true)
	}
}
