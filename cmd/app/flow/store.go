package flow

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// store implements [turns.Store] with one shard for each group, and the two steps of alarms in [scheduler.Store].
type store struct {
	// Store is nil. Only a scheduler calls its other methods.
	scheduler.Store
	cluster *cluster

	// mu is needed because the questions of one turn run side by side.
	mu     sync.Mutex
	shards map[string]*shard
}

// shardID returns the ID of a group's shard.
func (s *store) shardID(group string) replica.ID {
	data, _ := s.cluster.state.DurableData(group)
	return replica.IDOf(data, 0)
}

// Apply implements [turns.Store].
func (s *store) Apply(_ context.Context, step *turns.Step) (turns.Pending, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	shard := s.shards[step.Group]
	if shard == nil {
		return nil, fsm.Errorf(fsm.NotFound, "group", step.Group, "is not part of the flow")
	}
	defer clear(shard.writes)

	if _, err := step.Run(shard, s.cluster.Now()); err != nil {
		return nil, err
	}
	shard.commit()
	if step.AfterRun != nil {
		step.AfterRun(func() turns.Snapshot { return idleShard{shard} })
	}
	return committed(s.shardID(step.Group)), nil
}

// ReadIndex implements [turns.Store].
func (s *store) ReadIndex(_ context.Context, group string, q durablekeys.IndexQuery) (durablekeys.IndexPage, error) {
	read, err := entries.PlanIndexRead(q)
	if err != nil {
		return durablekeys.IndexPage{}, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	var found []*replica.Entry
	for _, name := range s.shards[group].within(read.Span) {
		found = append(found, &replica.Entry{Key: name, Value: s.shards[group].values[name].text})
	}
	if !q.IsCount {
		return entries.IndexPageOf(q.Index, found[:min(len(found), read.Limit)], len(found) > read.Limit)
	}

	tally := entries.Tally{Count: len(found)}
	if read.Sum == "" {
		return tally.Page(q)
	}
	for _, e := range found {
		if err := tally.AddField([]byte(e.Value), read.Sum); err != nil {
			return durablekeys.IndexPage{}, err
		}
	}
	return tally.Page(q)
}

// Ring implements [scheduler.Store].
func (s *store) Ring(ctx context.Context, t scheduler.Target) (durablekeys.Alarm, error) {
	details, err := s.do(ctx, t, &entries.Request{Op: entries.Ring})
	return details.Alarm, err
}

// Settle implements [scheduler.Store].
func (s *store) Settle(ctx context.Context, t scheduler.Target, o entries.Outcome) error {
	_, err := s.do(ctx, t, &entries.Request{Op: entries.Settle, Outcome: o})
	return err
}

func (s *store) do(ctx context.Context, t scheduler.Target, r *entries.Request) (durablekeys.Details, error) {
	var result entries.Result
	run := func(shard entries.Shard, now time.Time) (_ entries.Result, err error) {
		result, err = entries.Apply(shard, entries.HeadName(t.Key), r, now)
		return result, err
	}
	if _, err := s.Apply(ctx, &turns.Step{Group: t.Group, Key: t.Key, Run: run}); err != nil {
		return durablekeys.Details{}, err
	}
	return entries.DecodeResponse(t.Key, result.Response)
}

// firstDue returns the first work of a kind that is due by a time.
func (s *store) firstDue(group string, kind *scheduler.Kind, by time.Time) (job scheduler.Job, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	due, _ := entries.FindDue(s.shards[group], kind.First, by, 1)
	if len(due) == 0 {
		return job, false
	}
	return scheduler.Job{Due: due[0], Kind: kind, Group: group, Shard: s.shardID(group)}, true
}

// idleShard implements [turns.Snapshot]. A flow changes nothing while a turn that only reads is running.
type idleShard struct{ shard *shard }

// Read implements [turns.Snapshot].
func (s idleShard) Read(_ context.Context, run func(entries.Values) error) error { return run(s.shard) }

// Release implements [turns.Snapshot].
func (idleShard) Release() {}

// committed implements [turns.Pending] for a step in a shard.
type committed replica.ID

// Lead implements [turns.Pending].
func (c committed) Lead() turns.Lead { return turns.Lead{Shard: replica.ID(c)} }

// KeepLead implements [turns.Pending].
func (committed) KeepLead() (release func()) { return func() {} }

// Wait implements [turns.Pending].
func (committed) Wait(context.Context) error { return nil }
