package volumebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// checkState returns this node's state, if that has the request's directories as the group's volumes on this node,
// awaiting files for a restore and awaiting nothing for a save.
func (j *job) checkState() (*fsm.State, error) {
	cfg := &j.service.cfg
	st, isTrusted := cfg.Volumes.Trusted()
	if !isTrusted {
		return nil, j.errBehind()
	}

	vs, _ := st.VolumeSets.Get(j.Group)
	for _, id := range j.Volumes {
		switch v, _ := vs.Volume(id.Name); {
		case v.ID != id.ID || vs == nil:
			return nil, errReplaced(id.Title())
		case volumes.IdentityOf(j.Group, v) != id || vs.Node != cfg.Node:
			return nil, fsm.Errorf(fsm.Conflict, "volume", id.Title(), "was moved meanwhile")
		case v.State != fsm.VolumeReady:
			return nil, fsm.Errorf(fsm.Conflict, "volume", id.Title(), "is %s: %s", v.State, v.Reason).WithHint("see: paceline volume get %s", id.Title())
		}
	}

	switch {
	case len(j.Volumes) == 0 || !st.Groups.Has(j.Group):
		return nil, fsm.Errorf(fsm.Conflict, "group", j.Group, "was deleted, or has no volumes")
	case j.Restore && !vs.AwaitsFiles():
		return nil, fsm.Errorf(fsm.Conflict, "group", j.Group, "no longer awaits files")
	case !j.Restore && vs.Loading != "":
		return nil, fsm.Errorf(fsm.Conflict, "group", j.Group, "is being restored")
	}
	return st, nil
}

func errReplaced(title string) error {
	return fsm.Errorf(fsm.Conflict, "volume", title, "was replaced meanwhile")
}

// check also asks the disk: the state learns only later of a directory that is gone, emptied or held.
func (j *job) check() error {
	if _, err := j.checkState(); err != nil {
		return err
	}

	for _, id := range j.Volumes {
		if err := j.service.cfg.Volumes.Store().Check(id); err != nil {
			return fsm.Errorf(fsm.Conflict, "volume", id.Title(), "cannot be used on node %s: %v", j.service.cfg.Node, err)
		}
	}
	return nil
}

func (j *job) copier(st *fsm.State) volumes.Copier {
	vs, _ := st.VolumeSets.Get(j.Group) // checkState has found it
	return j.service.cfg.Volumes.CopierOf(vs)
}

func (j *job) save(w io.Writer) (result, error) {
	st, err := j.checkState()
	if err != nil {
		return result{}, err
	}

	g, _ := st.Groups.Get(j.Group)
	limit := g.Backup.MaxPauseOrDefault()
	saved, err := j.copier(st).Save(j.ctx, w, j.Volumes, volumecopy.SaveConfig{
		Progress:   j.queue.noteProgress,
		PauseLimit: limit, Pause: func(ctx context.Context) (func() error, error) { return j.pause(ctx, limit) },
	})

	if errors.Is(err, volumes.ErrPauseExpired) {
		return result{}, fsm.Errorf(fsm.Conflict, "", "", "%v", err).WithHint(
			"save a dump instead (--backup-dump and --backup-restore), or raise --backup-max-pause of group %s, which is %s", j.Group, limit)
	}
	if refusal, is := errors.AsType[*fsm.Error](err); is && refusal.Kind == fsm.Invalid && !volumecopy.NeedsDump(err) {
		remedy := strings.TrimPrefix(refusal.Hint+"; or ", "; or ")
		return result{}, refusal.WithHint("%sgive its template dump commands, or exclude it: paceline group update %s --backup none", remedy, j.Group)
	}
	return result{Paused: saved.Paused, Empty: saved.Empty}, err
}

// pause begins the moment that the backup shows. What was checked before it does not count: the pause waits for the
// final pass of a move, after which this node's directory is outdated.
func (j *job) pause(ctx context.Context, limit time.Duration) (resume func() error, err error) {
	resume, err = j.service.cfg.Volumes.Pause(ctx, j.Group, limit)
	if err != nil {
		return nil, fmt.Errorf("cannot pause its programs: %w", err)
	}

	if err := cmp.Or(j.check(), j.checkVersions()); err != nil {
		_ = resume() // nothing is read in this pause
		return nil, err
	}
	return resume, nil
}

// checkVersions refuses files that a version may have converted which is newer than that in the backup's state.
func (j *job) checkVersions() error {
	st, _ := j.service.cfg.Volumes.Trusted()
	vs, err := st.VolumeSets.Lookup(j.Group)
	if err != nil {
		return err
	}

	var writers []fsm.Release
	add := func(group string, r fsm.Release) {
		isWritable := func(m fsm.VolumeMount) bool { return !m.ReadOnly }
		if !r.IsZero() && (group == j.Group || slices.ContainsFunc(st.MountsFrom(j.Group, group, r), isWritable)) {
			writers = append(writers, r)
		}
	}

	for _, group := range append(st.GuestsOf(j.Group), j.Group) {
		add(group, vs.HealthyOf(group))
		add(group, st.VolumeUseOf(group).By)
	}
	instances, runs := st.VolumeUsers(j.Group)
	for _, i := range instances {
		add(i.Group, i.Release())
	}
	for _, r := range runs {
		add(r.Group, r.Release)
	}

	for _, r := range writers {
		if !slices.ContainsFunc(j.Versions, r.SameVersion) {
			return fsm.Errorf(fsm.Conflict, "group", j.Group, "has begun to run %s, which may convert the files, and is not the version in this backup", r).
				WithHint("save it again after the deploy")
		}
	}
	return nil
}

func (j *job) restore() (res result, err error) {
	for _, id := range j.Volumes {
		unlock, err := j.service.cfg.Volumes.LockToFill(j.ctx, id)
		if err != nil {
			return res, err
		}
		defer unlock()
	}

	st, err := j.checkState()
	if err != nil {
		return res, err
	}

	var mu sync.Mutex
	tolerate := func(problem error) { // data without an owner is better than none
		mu.Lock()
		defer mu.Unlock()

		res.Dropped++
		res.FirstDropped = cmp.Or(res.FirstDropped, problem.Error())
	}

	err = j.copier(st).Extract(j.ctx, j.input, j.Volumes, volumecopy.ExtractConfig{Tolerate: tolerate, Progress: j.queue.noteProgress})
	return res, err
}
