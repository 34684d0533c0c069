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
)

const (
	// startPatience is how long a load waits for an instance to become healthy or to stop, or for its run to get a node.
	startPatience = 15 * time.Minute
	startPoll     = 100 * time.Millisecond
	// maxFailedStarts is after how many failed instances the wait ends early.
	maxFailedStarts = 3
)

// await returns the instance that find returns, for as long as the group awaits its dump on the loader's volumes. All
// earlier instances were given up in the entry that created them, so any state that has the volumes will do.
func (l *loader) await(ctx context.Context, what string, find func(*fsm.State) (*fsm.Instance, error)) (*fsm.Instance, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startPatience,
		fmt.Errorf("gave up after %s of waiting for %s the group; see: paceline group status %s", startPatience, what, l.group))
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

// awaitInstance returns a healthy instance on the loader's volumes.
func (l *loader) awaitInstance(ctx context.Context) (*fsm.Instance, error) {
	return l.await(ctx, "a healthy instance of", func(st *fsm.State) (*fsm.Instance, error) {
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
		return nil, fmt.Errorf("%d of its instances have failed (%s); see: paceline group status %s", failures, cmp.Or(reason, "no reason is known"), vs.Group)
	}
	return nil, nil
}

// awaitStop returns an instance once it has stopped as it was told to. One that has crashed may not have saved the dump.
func (l *loader) awaitStop(ctx context.Context, id string) (*fsm.Instance, error) {
	return l.await(ctx, "the restart of", func(st *fsm.State) (*fsm.Instance, error) {
		i, err := st.Instances.Lookup(id)
		switch {
		case err != nil, i.State == fsm.Stopped:
			return i, err
		case i.State.Terminal():
			return nil, fmt.Errorf("its instance was %s before it could shut down: %s", i.State, i.Reason)
		}
		return nil, nil
	})
}

// awaitRun returns the run of the restore command, in the form of an instance, once it has a node.
func (l *loader) awaitRun(ctx context.Context) (*fsm.Instance, error) {
	return l.await(ctx, "the restore command of", func(st *fsm.State) (*fsm.Instance, error) {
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
