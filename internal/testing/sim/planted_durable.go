package sim

import (
	"context"
	"net/http"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The bugs of durable keys.
const (
	// BugNoFence: every caller counts as the key's present owner.
	BugNoFence Bug = "the fence is missing"
	// BugUnfencedEpoch: the fence checks the instance, and not its epoch.
	BugUnfencedEpoch Bug = "the fence ignores the epoch"
	// BugCachedState: some reads return what an earlier one has.
	BugCachedState Bug = "a durable key is read from a cache"
	// BugIgnoredRevision: a write that names an old revision is made at the present one.
	BugIgnoredRevision Bug = "a write's revision is ignored"
	// BugUnknownAsRefused: a write with an unknown outcome is reported as not carried out.
	BugUnknownAsRefused Bug = "an unknown outcome is called a refusal"
	// BugTornWrite: some writes lose their last value.
	BugTornWrite Bug = "a write of two values is torn"
	// BugEarlyAlarm: a delay is halved.
	BugEarlyAlarm Bug = "an alarm rings early"
	// BugFailureClears: a handler's failure counts as its success.
	BugFailureClears Bug = "a failed alarm is cleared"
	// BugClearsNewerAlarm: a handler's success clears whichever alarm the key has.
	BugClearsNewerAlarm Bug = "a delivery clears any alarm"
	// BugLostBookmarks: a node forgets which shards have alarms whenever it delivers one.
	BugLostBookmarks Bug = "the agenda of alarms is lost"
)

// DurableBugs lists the bugs that a run with [Options.Durable] can plant.
func DurableBugs() []Bug {
	return []Bug{
		BugNoFence, BugUnfencedEpoch, BugCachedState, BugIgnoredRevision, BugUnknownAsRefused, BugTornWrite,
		BugEarlyAlarm, BugFailureClears, BugClearsNewerAlarm, BugLostBookmarks,
	}
}

// plantInStorage returns the storage as a program sees it, with the planted bug if there is one.
func (d *durableLoad) plantInStorage(s durablekeys.Storage) durablekeys.Storage {
	if d.w.opt.Bug == BugNone {
		return s
	}
	return buggyStorage{s, d.w, &d.staleReads}
}

// buggyStorage is the storage of durable keys with a planted bug.
type buggyStorage struct {
	durablekeys.Storage
	w     *World
	cache *sync.Map
}

// admit returns the caller as the fence sees it.
func (b buggyStorage) admit(c durablekeys.Caller) durablekeys.Caller {
	bug := b.w.opt.Bug
	if bug != BugNoFence && bug != BugUnfencedEpoch {
		return c
	}

	owner, _ := b.w.ownerOf(b.w.committedState(), c.Key)
	if bug == BugNoFence || c.Instance == owner.Instance {
		c.Instance, c.Epoch = owner.Instance, owner.Epoch
	}
	return c
}

// Read implements [durablekeys.Storage].
func (b buggyStorage) Read(ctx context.Context, c durablekeys.Caller, q durablekeys.Query) (durablekeys.State, error) {
	if old, isCached := b.cache.Load(c.Address); isCached && b.w.opt.Bug == BugCachedState && oneIn(10) {
		return old.(durablekeys.State), nil
	}

	state, err := b.Storage.Read(ctx, b.admit(c), q)
	if err == nil {
		b.cache.Store(c.Address, state)
	}
	return state, err
}

// Write implements [durablekeys.Storage].
func (b buggyStorage) Write(ctx context.Context, c durablekeys.Caller, change durablekeys.Change) (durablekeys.State, error) {
	bug := b.w.opt.Bug
	switch {
	case bug == BugTornWrite && oneIn(50):
		change.Values = change.Values[:1]
	case bug == BugEarlyAlarm && change.Alarm != nil:
		early := *change.Alarm
		early.Delay /= 2
		change.Alarm = &early
	case bug == BugIgnoredRevision:
		if state, err := b.Storage.Read(ctx, c, durablekeys.Query{}); err == nil {
			change.Revision = state.Revision
		}
	}

	state, err := b.Storage.Write(ctx, b.admit(c), change)
	if bug == BugUnknownAsRefused && fsm.KindOf(err) == fsm.UnknownOutcome {
		err = fsm.Errorf(fsm.NoLeader, "", "", "planted")
	}
	return state, err
}

// plantInSender returns the proxy as a runner sees it, with the planted bug if there is one.
func (d *durableLoad) plantInSender(p keyProxy) durablekeys.AlarmSender {
	if d.w.opt.Bug == BugNone {
		return p
	}
	return buggySender{p}
}

// buggySender delivers alarms with a planted bug.
type buggySender struct{ keyProxy }

// SendAlarm implements [durablekeys.AlarmSender].
func (b buggySender) SendAlarm(ctx context.Context, d durablekeys.Delivery) (int, error) {
	status, err := b.keyProxy.SendAlarm(ctx, d)
	s, _ := b.m.store()

	switch bug := b.d.w.opt.Bug; {
	case s == nil:
	case bug == BugFailureClears && status == http.StatusInternalServerError:
		status = http.StatusOK
	case bug == BugLostBookmarks:
		s.DurableKeys().Agenda().Forget(func(replica.ID) bool { return true })
	case bug == BugClearsNewerAlarm && status == http.StatusOK:
		owner, _ := b.d.w.ownerOf(b.m.stateOrEmpty(), d.Key)
		if state, err := s.DurableKeys().Read(ctx, owner, durablekeys.Query{}); err == nil && !state.Alarm.IsZero() {
			cancel := durablekeys.Change{Revision: state.Revision, Alarm: &durablekeys.AlarmChange{Cancel: true}}
			_, _ = s.DurableKeys().Write(ctx, owner, cancel) // the bug need not strike every time
		}
	}
	return status, err
}
