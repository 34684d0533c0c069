package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/instance/stopgrace"
	"github.com/pacelinehq/paceline/sharding/ownership/shardrelease"
)

const (
	// startPatience is how long a load waits for an instance to become healthy, or for its run to get a node.
	// The time that a template allows for a stop is added to it.
	startPatience = 15 * time.Minute
	startPoll     = 100 * time.Millisecond
	// maxFailedStarts is after how many failed instances the wait ends early.
	maxFailedStarts = 3
)

// await returns the instance that find returns, for as long as the group awaits its dump on the loader's volumes. All
// earlier instances were given up in the entry that created them, so any state that has the volumes will do.
// stop is how long an instance may take to stop first.
func (l *loader) await(ctx context.Context, what string, stop time.Duration, find func(*fsm.State) (*fsm.Instance, error)) (*fsm.Instance, error) {
	patience := startPatience + stop
	ctx, cancel := context.WithTimeoutCause(ctx, patience,
		fmt.Errorf("gave up after %s of waiting for %s the group; see: paceline group status %s", patience, what, l.group))
	defer cancel()

	for {
		st := l.cfg.Cluster.State()
		vs := st.AttachedVolumes(l.group)
		if vs.LoadID() != l.volumes || vs.Loading == "" {
			return nil, errors.New("its load was skipped, rolled back, or taken over by another restore")
		}

		i, err := find(st)
		if i != nil || err != nil {
			return i, err
		}

		l.progress.report("waiting for "+what, client.BackupPart{Name: "group " + l.group})
		if !async.Sleep(ctx, startPoll) {
			return nil, context.Cause(ctx)
		}
	}
}

// stopSpan returns how long an instance may take to stop.
func stopSpan(st *fsm.State, i *fsm.Instance) time.Duration {
	t, err := st.TemplateAt(i.Template, i.Version)
	if err != nil {
		return 0
	}

	stop := t.StopOrDefault()
	return stopgrace.Of(st, i, t) + stopgrace.Drain(st, i, t) + shardrelease.Timeout(st, i.Group) + stop.Timeout.Std()
}

// earlierStopSpan returns how long the instances on the replaced volumes may take to stop. The restore may have
// replaced their templates.
func (l *loader) earlierStopSpan() (longest time.Duration) {
	for _, st := range []*fsm.State{l.live, l.cfg.Cluster.State()} {
		for _, i := range st.InstancesOf(l.group) {
			longest = max(longest, stopSpan(st, i))
		}
	}
	return longest
}

// awaitInstance returns a healthy instance on the loader's volumes.
func (l *loader) awaitInstance(ctx context.Context, stop time.Duration) (*fsm.Instance, error) {
	return l.await(ctx, "a healthy instance of", stop, func(st *fsm.State) (*fsm.Instance, error) {
		if r := st.LoadRun(l.group); r != nil && r.State.Terminal() && r.State != fsm.RunSucceeded {
			return nil, errRunEnded(r)
		}
		return healthyInstance(st, st.AttachedVolumes(l.group))
	})
}

// healthyInstance returns the healthy instance on new volumes, or nil if there may be one later.
func healthyInstance(st *fsm.State, vs *fsm.VolumeSet) (*fsm.Instance, error) {
	failures, reason := 0, ""
	for _, i := range st.InstancesOf(vs.Group) {
		if i.Loading && i.Serves() {
			return i, nil
		}

		hasFailed := i.State == fsm.Failed || i.UnhealthyReason != ""
		if hasFailed && i.Since.After(vs.Attached()[0].CreatedAt) {
			failures++
			reason = cmp.Or(i.UnhealthyReason, i.Reason)
		}
	}

	if failures >= maxFailedStarts {
		reason = cmp.Or(reason, "no reason is known")
		if guests := st.GuestsOf(vs.Group); len(guests) > 0 {
			reason += "; it must get healthy without its guest " + guests[0] + ", which starts only after the restore"
		}
		return nil, fmt.Errorf("%d of its instances have failed (%s); see: paceline group status %s", failures, reason, vs.Group)
	}
	return nil, nil
}

// awaitStop returns an instance once it has ended, also by itself: a restore command may shut its program down.
func (l *loader) awaitStop(ctx context.Context, loaded *fsm.Instance) (*fsm.Instance, error) {
	return l.await(ctx, "the restart of", stopSpan(l.cfg.Cluster.State(), loaded), func(st *fsm.State) (*fsm.Instance, error) {
		i, err := st.Instances.Lookup(loaded.ID)
		switch {
		case err != nil, i.State == fsm.Stopped, i.State == fsm.Failed:
			return i, err
		case i.State.Terminal():
			return nil, fmt.Errorf("its instance was %s before it could shut down: %s", i.State, i.Reason)
		}
		return nil, nil
	})
}

// awaitRun returns the run of the restore command, in the form of an instance, once it has a node.
func (l *loader) awaitRun(ctx context.Context) (*fsm.Instance, error) {
	return l.await(ctx, "the restore command of", l.earlierStopSpan(), func(st *fsm.State) (*fsm.Instance, error) {
		switch r := st.LoadRun(l.group); {
		case r == nil, r.State == fsm.RunPending:
			return nil, nil
		case r.State.Terminal():
			return nil, errRunEnded(r)
		default:
			return st.InstanceOrRun(r.Instance)
		}
	})
}

func errRunEnded(r *fsm.Run) error {
	return fmt.Errorf("%s has ended as %s: %s", r.Title(), r.State, r.Reason)
}
