package repair

import (
	"cmp"
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// startWithin is how long a copy of a repair may be under way.
	startWithin = 30 * time.Second
	// attemptTimeout bounds one request to the store. A frozen leader breaks no connection.
	attemptTimeout = 10 * time.Second
	// maxAttempts is how often a request is sent whose outcome is unknown, with repeatPause between.
	maxAttempts = 5
	repeatPause = 100 * time.Millisecond
)

// Cluster is what repairs need of the cluster.
type Cluster interface {
	State() *fsm.State
	// StrongState returns a state that was the newest at some time after the call.
	StrongState(ctx context.Context) (*fsm.State, error)
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// Now is the cluster's time.
	Now() time.Time
}

// Store is what repairs need of their node's store.
type Store interface {
	// Do has the leader of a key's shard carry out a request, and returns its response once that is committed. Unless
	// keyspace is 0, the group's data must have that ID.
	Do(ctx context.Context, group string, keyspace uint64, key string, r *entries.Request) ([]byte, error)
}

// Repairer implements [durablekeys.Repairer].
type Repairer struct {
	Cluster Cluster
	Store   Store
	// Releaser is not needed for [Repairer.Kind].
	Releaser Releaser
}

// Repair implements [durablekeys.Repairer].
func (r Repairer) Repair(ctx context.Context, data *fsm.Keyspace, repairs []durablekeys.Repair) []durablekeys.Repaired {
	b := batch{Repairer: r, group: data.Durable, keyspace: data.ID}
	results := make([]durablekeys.Repaired, len(repairs))
	cleanups := make([]cleanup, len(repairs))
	isErased := make([]bool, len(repairs))
	inParallel(len(repairs), func(n int) {
		p, err := b.commit(ctx, &repairs[n])
		isErased[n] = repairs[n].Action == durablekeys.Erase && err == nil
		err = b.stopDiscarded(ctx, &repairs[n], err)
		results[n] = durablekeys.Repaired{Revision: p.Revision, Messages: p.Messages, HasMore: p.HasMore, Err: err}
		cleanups[n] = cleanup{key: repairs[n].Key, unrenewed: p.Unrenewed}
	})

	if err := b.recordErasures(ctx, repairs, isErased); err != nil {
		for n := range results {
			if isErased[n] {
				results[n].Err = err
			}
		}
	}

	for n, err := range b.finish(ctx, cleanups) {
		if err != nil && results[n].Err == nil {
			results[n].Err = fsm.Errorf(fsm.UnknownOutcome, "", "", "the key was changed, but its owner's cache or its old values may still be there: %v", err).
				WithHint("the cluster finishes that by itself")
		}
	}
	return results
}

// Messages implements [durablekeys.Repairer].
func (r Repairer) Messages(ctx context.Context, data *fsm.Keyspace, key, cursor string, limit int) ([]durablekeys.Waiting, string, error) {
	request := &entries.Request{Op: entries.ListMessages, Query: durablekeys.Query{After: cursor, Limit: limit}}
	response, err := r.Store.Do(ctx, data.Durable, data.ID, key, request)
	if err != nil {
		return nil, "", err
	}
	return entries.DecodeMessages(response)
}

// Tasks implements [durablekeys.Repairer].
func (r Repairer) Tasks(ctx context.Context, data *fsm.Keyspace, key, cursor string, limit int) ([]durablekeys.WaitingTask, string, error) {
	request := &entries.Request{Op: entries.ListTasks, Query: durablekeys.Query{After: cursor, Limit: limit}}
	response, err := r.Store.Do(ctx, data.Durable, data.ID, key, request)
	if err != nil {
		return nil, "", err
	}
	return entries.DecodeTasks(response)
}

// batch works on keys of one keyspace. A restore replaces that, and its revisions then repeat.
type batch struct {
	Repairer
	group    string
	keyspace uint64
}

func (b batch) commit(ctx context.Context, r *durablekeys.Repair) (entries.Progress, error) {
	if err := entries.CheckRepair(r); err != nil {
		return entries.Progress{}, err
	}
	if r.Action == durablekeys.Erase { // nothing is deleted unless its erasure can be recorded
		if err := b.Cluster.State().CheckErasable(b.group, b.keyspace); err != nil {
			return entries.Progress{}, err
		}
	}
	if r.ToGroup == b.group {
		r.ToGroup = ""
	}
	return b.send(ctx, r.Key, &entries.Request{Op: entries.Repair, Repair: r, StartBy: b.Cluster.Now().Add(startWithin)})
}

// send is [batch.repeat] for a request that responds with its progress.
func (b batch) send(ctx context.Context, key string, r *entries.Request) (entries.Progress, error) {
	response, err := b.repeat(ctx, key, r)
	if err != nil {
		return entries.Progress{}, err
	}
	return entries.DecodeProgress(response)
}

// repeat sends a request while its outcome is unknown. Only a success settles that: a late copy may follow a refusal.
func (b batch) repeat(ctx context.Context, key string, r *entries.Request) ([]byte, error) {
	var unknown error
	for attempt := 1; ; attempt++ {
		response, err := b.sendOnce(ctx, key, r)
		if err == nil {
			return response, nil
		}
		if fsm.KindOf(err) != fsm.UnknownOutcome {
			return nil, cmp.Or(unknown, err)
		}

		unknown = fsm.Errorf(fsm.UnknownOutcome, "", "", "the change may or may not have taken effect").WithHint("repeat it with the same ID")
		if attempt == maxAttempts || !async.Sleep(ctx, repeatPause) {
			return nil, unknown
		}
	}
}

func (b batch) sendOnce(ctx context.Context, key string, r *entries.Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()

	own := *r // the store may still have the last copy
	return b.Store.Do(ctx, b.group, b.keyspace, key, &own)
}
