package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/backup/archive"
)

const (
	// startPatience is how long a group may take to become healthy on its empty volumes.
	startPatience = 15 * time.Minute
	startPoll     = 100 * time.Millisecond
	// maxFailedStarts is after how many failed instances the wait ends early.
	maxFailedStarts = 3
)

// loadDump runs a group's restore command, at most once on the same volumes: a second run would find half of the data.
func (r *restorer) loadDump(ctx context.Context, group string) error {
	volumes, err := r.emptyVolumes(ctx, group)
	if err != nil {
		return err
	}
	i, err := r.awaitInstance(ctx, group, volumes)
	if err != nil {
		return err
	}

	commands := commandsOf(r.cfg.Cluster.State(), i.Release())
	if commands == nil {
		return fmt.Errorf("%s has no restore command", i.Release())
	}
	if err := r.file.SkipTo(archive.Volume + group); err != nil {
		return err
	}

	done := client.BackupPart{Name: archive.Volume + group}
	input := streamFunc(func(b []byte) (int, error) {
		n, err := r.file.Read(b)
		done.Bytes += int64(n)
		r.progress.report("restoring", done)
		return n, err
	})
	if err := r.exec(ctx, i, commands.Restore, commands.TimeoutOrDefault(), input, nil); err != nil {
		return err
	}
	if _, err := r.file.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%s exited before it had read the whole dump", commands.Restore[0])
	}

	_, err = r.propose(ctx, fsm.FinishLoad{Group: group, Volumes: volumes})
	return err
}

// emptyVolumes returns the ID of volumes that nothing was loaded into yet.
func (r *restorer) emptyVolumes(ctx context.Context, group string) (string, error) {
	if id := r.volumes[group]; id != "" {
		return id, nil
	}

	res, err := r.propose(ctx, fsm.ResetLoad{Group: group, Backup: r.backup.Summary.ID})
	if err != nil {
		return "", err
	}
	vs, is := res.Value.(*fsm.VolumeSet)
	if !is {
		return "", fmt.Errorf("node %s is behind the cluster", r.cfg.Node)
	}
	return vs.LoadID(), nil
}

// awaitInstance returns a healthy instance on the given volumes. All earlier instances were given up in the entry that
// created them, so any state that has the volumes will do.
func (r *restorer) awaitInstance(ctx context.Context, group, volumes string) (*fsm.Instance, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startPatience,
		fmt.Errorf("it has no healthy instance after %s; see: paceline group status %s", startPatience, group))
	defer cancel()

	for {
		st := r.cfg.Cluster.State()
		vs := st.AttachedVolumes(group)
		if vs.LoadID() != volumes || vs.Loading == "" {
			return nil, errors.New("another restore has taken over, or the dump was skipped")
		}

		i, err := instanceToLoad(st, vs)
		if i != nil || err != nil {
			return i, err
		}

		r.progress.report("waiting for a healthy instance of", client.BackupPart{Name: "group " + group})
		if !async.Sleep(ctx, startPoll) {
			return nil, context.Cause(ctx)
		}
	}
}

// instanceToLoad returns the healthy instance on new volumes, or nil if there may be one later.
func instanceToLoad(st *fsm.State, vs *fsm.VolumeSet) (*fsm.Instance, error) {
	failures, reason := 0, ""
	for _, i := range st.InstancesOf(vs.Group) {
		if i.Loading && i.Serves() {
			return i, nil
		}
		if i.State == fsm.Failed && i.Since.After(vs.Attached()[0].CreatedAt) {
			failures++
			reason = i.Reason
		}
	}

	if failures >= maxFailedStarts {
		return nil, fmt.Errorf("%d of its instances have failed (%s); see: paceline group status %s", failures, cmp.Or(reason, "no reason is known"), vs.Group)
	}
	return nil, nil
}
