package turns

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/alarms"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The causes of a [durablekeys.Run], other than a client's request.
const (
	causeMessage = durablekeys.CauseMessage
	causeAlarm   = "alarm"
)

// Config is what the turns of a node need.
type Config struct {
	Cluster Cluster
	Store   Store
	Caller  Caller
	Sender  durablekeys.TurnSender
	Log     *slog.Logger
	// Observe, unless it is nil, gets the outcome of each turn once that is final. The turn's response waits for it.
	Observe func(Outcome)
}

// Runner runs the turns of the keys whose stored shards its node leads.
type Runner struct {
	cfg    Config
	limits queueLimits
	// locks has each key's lock. A message or an alarm first takes its key's place in background, and then one in owners.
	locks, background semaphores[keyID]
	owners            semaphores[ownerID]
	suspects          semaphores[string]
	counts            turnCounts
}

// ownerID is an instance of a group, or "" for none, with the number of messages and alarms that it may get at a time.
type ownerID struct {
	group, instance string
	limit           int
}

// NewRunner returns a runner.
func NewRunner(cfg Config) *Runner { return &Runner{cfg: cfg} }

// Serve responds to the call of a [Client] or a [Courier].
func (r *Runner) Serve(ctx context.Context, call []byte) ([]byte, error) {
	in := replica.Reader{B: call}
	var serve func() answer
	switch in.Uint() {
	case callsRequest:
		request := readRequest(&in)
		serve = func() answer { return r.serveRequest(ctx, request) }
	case callsBatch:
		p := readParcel(&in)
		serve = func() answer { return r.receive(ctx, p) }
	}

	if in.Bad || serve == nil {
		return nil, errors.New("cannot decode the call for a turn")
	}
	a := serve()
	return a.encode(), nil
}

func (r *Runner) serveRequest(ctx context.Context, q *request) answer {
	t := &turn{Turn: entries.Turn{Key: q.key, Receipt: q.receipt, StartBy: q.startBy}, cfg: &r.cfg, group: q.group, id: q.id, fields: q.fields}
	t.mayOmitReceipt = q.mayOmitReceipt
	k := keyID{group: q.group}
	if !t.onlyReads() {
		k.key = q.key
	}

	if err := r.limits.enter(k, len(q.fields)); err != nil {
		return answer{err: err}
	}
	defer r.limits.leave(k, len(q.fields))

	err := r.runInOrder(ctx, t)
	err = cmp.Or(t.wait(ctx), err)
	r.counts.add(t, err)
	if err != nil {
		return answer{err: interrupted(ctx, err)}
	}
	return answer{response: t.response, omitsReceipt: t.omitsReceipt}
}

// runInOrder runs a request's turn when its place has come.
func (r *Runner) runInOrder(ctx context.Context, t *turn) error {
	if t.onlyReads() {
		return t.run(ctx)
	}

	k := keyID{t.group, t.Key}
	t.isFollowed = func() bool { return r.locks.isAwaited(k) }
	unlock, err := r.locks.acquire(ctx, k, 1, r.timeUntil(t.StartBy))
	if err != nil {
		return err
	}
	defer unlock()
	return t.run(ctx)
}

func (r *Runner) timeUntil(t time.Time) time.Duration { return t.Sub(r.cfg.Cluster.Now()) }

// lockInBackground takes a key's lock for messages or an alarm, with a place at its owner. A key competes for those places
// only once, so its many senders cannot take them all while they wait for its lock.
func (r *Runner) lockInBackground(ctx context.Context, k keyID, startBy time.Time) (unlock func(), err error) {
	leaveKey, err := r.background.acquire(ctx, k, 1, r.timeUntil(startBy))
	if err != nil {
		return nil, err
	}

	owner := r.ownerOf(k)
	leaveOwner, err := r.owners.acquire(ctx, owner, owner.limit, r.timeUntil(startBy))
	if err != nil {
		leaveKey()
		return nil, err
	}

	unlockKey, err := r.locks.acquire(ctx, k, 1, r.timeUntil(startBy))
	if err != nil {
		leaveOwner()
		leaveKey()
		return nil, err
	}
	return func() {
		unlockKey()
		leaveOwner()
		leaveKey()
	}, nil
}

func (r *Runner) ownerOf(k keyID) ownerID {
	st := r.cfg.Cluster.State()
	shard, _ := entries.ShardOf(st, k.group, k.key)
	owner := ownerID{group: k.group, instance: cmp.Or(shard.Next, shard.Owner), limit: alarms.MaxInFlight}

	if service, err := serviceOf(st, k.group); err == nil {
		owner.limit = cmp.Or(service.RouteByShard.Alarms.Concurrency, owner.limit)
	}
	return owner
}
