package store

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file is the side of durable keys at the node that is asked; durableserve.go is that of a shard's leader.

// DurableKeys returns the storage of durable keys (ADR 127).
func (s *Store) DurableKeys() interface {
	durablekeys.Storage
	durablekeys.Inspector
	scheduler.Store
} {
	return durableKeys{s}
}

// Repairs returns what the repairs of durable keys need of the store (ADR 130).
func (s *Store) Repairs() repair.Store { return durableKeys{s} }

type durableKeys struct{ store *Store }

// Read implements [durablekeys.Storage].
func (d durableKeys) Read(ctx context.Context, c durablekeys.Caller, q durablekeys.Query) (durablekeys.State, error) {
	r := &entries.Request{Op: entries.Read, Instance: c.Instance, Epoch: c.Epoch, Alarm: c.Alarm, Query: q}
	details, err := d.do(ctx, c.Group, 0, c.Key, r)
	return details.State(), err
}

// Write implements [durablekeys.Storage].
func (d durableKeys) Write(ctx context.Context, c durablekeys.Caller, change durablekeys.Change) (durablekeys.State, error) {
	r := &entries.Request{Op: entries.Write, Instance: c.Instance, Epoch: c.Epoch, Alarm: c.Alarm, Change: change}
	details, err := d.do(ctx, c.Group, 0, c.Key, r)
	if fsm.KindOf(err) == fsm.UnknownOutcome { // the usual hint, to read and retry, could make the request count twice
		err = fsm.Errorf(fsm.UnknownOutcome, "", "", "the write may or may not have taken effect, or may still do so").
			WithHint("respond with 500, and never with 421: the proxy would repeat the request")
	}
	return details.State(), err
}

// Inspect implements [durablekeys.Inspector].
func (d durableKeys) Inspect(ctx context.Context, group, key string, q durablekeys.Query) (durablekeys.Details, error) {
	return d.do(ctx, group, 0, key, &entries.Request{Op: entries.Inspect, Query: q})
}

// List implements [durablekeys.Inspector].
func (d durableKeys) List(ctx context.Context, group, prefix, after string, limit int) (keys []durablekeys.Summary, hasMore bool, err error) {
	if limit < 1 || limit > durablekeys.MaxReadValues {
		return nil, false, fsm.Errorf(fsm.Invalid, "", "", "the limit must be between 1 and %d", durablekeys.MaxReadValues)
	}
	data, err := d.data(ctx, group, fsm.NotFound)
	if err != nil {
		return nil, false, err
	}

	if after != "" {
		after = entries.HeadName(after)
	}
	for hasMore = true; hasMore && len(keys) == 0; {
		var heads []Value
		if heads, hasMore, err = d.store.List(ctx, data.Name, entries.HeadPrefix(prefix), after, limit); err != nil {
			return nil, false, err
		}

		for _, head := range heads {
			key, err := entries.Summarize(head.Key, head.Value)
			if err != nil {
				return nil, false, err
			}
			if key.Count > 0 || key.Alarm.ID != 0 { // an emptied head stays until its old values are swept
				keys = append(keys, key)
			}
			after = head.Key
		}
	}
	return keys, hasMore, nil
}

// Agenda implements [scheduler.Store].
func (d durableKeys) Agenda() *scheduler.Agenda { return d.store.hook.agenda }

// FindDue implements [scheduler.Store].
func (d durableKeys) FindDue(id replica.ID, from entries.Position, limit int) scheduler.Found {
	return d.find(id, func(shard bookkeeping, now time.Time) ([]entries.Due, entries.Position) {
		return entries.FindDue(shard, from, now, limit)
	})
}

// FindTasks implements [scheduler.Store].
func (d durableKeys) FindTasks(id replica.ID, key string, from entries.Position, limit int) scheduler.Found {
	return d.find(id, func(shard bookkeeping, now time.Time) ([]entries.Due, entries.Position) {
		return entries.FindTasks(shard, key, from, now, limit)
	})
}

// find runs a search under the lock of a shard, if this store leads it.
func (d durableKeys) find(id replica.ID, search func(bookkeeping, time.Time) ([]entries.Due, entries.Position)) (found scheduler.Found) {
	e := d.store.engine.Load()
	if e == nil {
		return found
	}
	s := e.shard(id)
	if s == nil {
		return found
	}

	now := e.cluster.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.Leads() {
		return found
	}

	found.Due, found.Next = search(bookkeeping{s}, now)
	found.Epoch = s.Row().Epoch
	return found
}

// Ring implements [scheduler.Store].
func (d durableKeys) Ring(ctx context.Context, t scheduler.Target) (durablekeys.Alarm, error) {
	details, err := d.do(ctx, t.Group, t.Keyspace, t.Key, &entries.Request{Op: entries.Ring, StoreEpoch: t.Epoch})
	return details.Alarm, err
}

// Settle implements [scheduler.Store].
func (d durableKeys) Settle(ctx context.Context, t scheduler.Target, o entries.Outcome) error {
	_, err := d.do(ctx, t.Group, t.Keyspace, t.Key, &entries.Request{Op: entries.Settle, StoreEpoch: t.Epoch, Outcome: o})
	return err
}

// do is [durableKeys.Do] for a request that responds with its key.
func (d durableKeys) do(ctx context.Context, group string, keyspace uint64, key string, step *entries.Request) (durablekeys.Details, error) {
	response, err := d.Do(ctx, group, keyspace, key, step)
	if err != nil {
		return durablekeys.Details{}, err
	}
	return entries.DecodeResponse(key, response)
}

// Do implements [repair.Store].
func (d durableKeys) Do(ctx context.Context, group string, keyspace uint64, key string, step *entries.Request) ([]byte, error) {
	if err := durablekeys.CheckKey(key); err != nil {
		return nil, err
	}
	if err := step.Check(); err != nil {
		return nil, err
	}

	missing := fsm.NotFound
	if step.IsFenced() {
		missing = durablekeys.Moved
	}
	data, err := d.data(ctx, group, missing)
	if err != nil {
		return nil, err
	}

	out := d.store.sendOne(ctx, data.Name, &request{op: opDurable, keyspace: keyspace, key: entries.HeadName(key), hooked: step})
	return out.raw, out.err
}

// data returns the keyspace with a group's durable keys. Only the newest state can say that there is none, with an error
// of a kind.
func (d durableKeys) data(ctx context.Context, group string, missing fsm.Kind) (*fsm.Keyspace, error) {
	if data, exists := d.store.cfg.Cluster.State().DurableData(group); exists {
		return data, nil
	}

	newest, err := d.store.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return nil, err
	}
	if data, exists := newest.DurableData(group); exists {
		return data, nil
	}
	return nil, fsm.Errorf(missing, "group", group, "has no durable keys")
}

// checkDurable refuses other writes to the data of durable keys: they would pass the fence, and could damage the heads.
func checkDurable(k *fsm.Keyspace, list []*request) error {
	if !k.IsDurable() {
		return nil
	}

	for _, r := range list {
		if r.op != opDurable && !r.reads() {
			return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "stores the durable keys of group %s, which only their owners can write", k.Durable).
				WithHint("send the change to the group's service, or use `paceline durable set`")
		}
	}
	return nil
}
