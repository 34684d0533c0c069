package store

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The steps of turns (ADR 129) are requests for durable keys that never leave their node, and whose caller waits for the
// commit later. So a key's next turn can begin before the last one is committed.

// Turns returns what turns need of the store.
func (s *Store) Turns() turns.Backend { return durableKeys{s} }

// turnStep implements [hookedRequest].
type turnStep struct{ *turns.Step }

func (s turnStep) Reads() bool { return s.OnlyReads }

func (turnStep) Append([]byte) []byte { panic("a step of a turn never leaves its node") }

// Apply implements [turns.Store].
func (d durableKeys) Apply(ctx context.Context, step *turns.Step) (turns.Pending, error) {
	e := d.store.engine.Load()
	if e == nil {
		return nil, errNotLeader(errClosed())
	}
	data, exists := e.cluster.State().DurableData(step.Group)
	if !exists || (step.Keyspace != 0 && step.Keyspace != data.ID) {
		return nil, errNotLeader(nil)
	}

	name := entries.HeadName(step.Key)
	number, err := sharding.ShardOf(data, name)
	if err != nil {
		return nil, err
	}
	s := e.shard(replica.IDOf(data, number))
	if s == nil {
		return nil, errNotLeader(nil)
	}

	p := &pendingStep{e: e, shard: s, request: request{op: opStep, keyspace: data.ID, id: s.id, key: name, hooked: turnStep{step}, isFollowed: step.IsFollowed}}
	p.begun.request = &p.request
	e.withValues(ctx, &p.begun, func() { durableServer{e, d.Agenda()}.try(ctx, s, &p.begun) })
	if isLostValue(p.begun.err) { // a repeat would not find it either
		return nil, p.begun.err
	}
	if !p.begun.tx.isStarted() {
		return nil, errNotLeader(p.begun.err)
	}
	return p, p.begun.err
}

// errNotLeader returns the error for a step that has changed nothing, and may succeed later or elsewhere. cause may be nil.
func errNotLeader(cause error) error {
	if cause == nil {
		return fsm.Errorf(durablekeys.NotLeader, "", "", "its shard has no reachable leader")
	}
	return fsm.Errorf(durablekeys.NotLeader, "", "", "%v", cause)
}

// applyStep runs a step in a transaction, unless its lead has ended or a backup holds it. The caller has the shard's lock, and leads the shard.
func (d durableServer) applyStep(s *shard, b *begun, step *turns.Step) entries.Result {
	hasLead := step.Lead != turns.Lead{}
	if hasLead && step.Lead != d.e.leadOf(s.claim()) {
		return entries.Result{}
	}
	if step.MovesMessages && d.e.cuts.holdsMessages(step.Group) {
		b.err = errHeld
		return entries.Result{}
	}

	now := d.e.cluster.Now()
	b.tx.start(s, now, false)
	if hasLead { // it also waits for the earlier steps, whose entries it need not read
		_, b.tx.read = s.Has()
	}

	result, err := step.Run(durableTx{&b.tx, s, d.e}, now)
	if err != nil {
		b.err = err
		b.tx.Cancel()
		return entries.Result{}
	}
	if step.AfterRun != nil && b.loads.IsComplete() {
		step.AfterRun(func() turns.Snapshot { return d.e.snapshotOf(s) })
	}
	return result
}

func (e *engine) leadOf(c claim) turns.Lead {
	return turns.Lead{Opening: e.self.Opened, Shard: c.shard, Epoch: c.epoch}
}

// pendingStep implements [turns.Pending].
type pendingStep struct {
	e       *engine
	shard   *shard
	request request
	begun   begun
}

// Lead implements [turns.Pending].
func (p *pendingStep) Lead() turns.Lead { return p.e.leadOf(p.begun.claim) }

// KeepLead implements [turns.Pending].
func (p *pendingStep) KeepLead() (release func()) {
	p.shard.runningTurns.Add(1)
	return func() { p.shard.runningTurns.Add(-1) }
}

// Wait implements [turns.Pending].
func (p *pendingStep) Wait(ctx context.Context) error {
	b := &p.begun
	defer p.e.announce(b.id.Keyspace, b.tx.writes)

	// Every turn waits here, and a timer costs less than a context.
	deadline := time.Now().Add(turns.StoreTimeout)
	timer := time.NewTimer(turns.StoreTimeout)
	defer timer.Stop()

	isSure := b.done == nil || wait(ctx, b.done, timer.C)
	var confirmed reply
	if isSure && b.needsConfirmation() {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()

		c := b.claim
		c.answer = &confirmed
		p.e.confirm(ctx, []claim{c})
		isSure = confirmed.err == nil && confirmed.behind == 0
	}

	switch {
	case isSure:
		return nil
	case b.tx.changed:
		return errUnknown()
	}
	return errNotLeader(confirmed.err)
}
