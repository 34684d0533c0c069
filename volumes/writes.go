package volumes

// This file finds out whether a new version has written to its volumes, after which only a user may start the old one.
//
// Before the launch, the gate writes the file launched.GROUP beside each volume's data, and records the launch in the log.
// Once the launch has ended, a task looks for anything that has changed since that file was written. Both times come
// from the file system's clock. The file is not synced, because its loss counts as a write.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

const (
	launchedFile = "launched"
	// writeCheckTimeout bounds the search for changed files, during which the group may be down.
	writeCheckTimeout = time.Minute
)

// recordLaunch commits that a launch is about to start on its volumes, if its group's rollout needs to know.
// ids are the directories of the template's mounts.
func (m *Manager) recordLaunch(ctx context.Context, row *fsm.Instance, t *fsm.Template, ids []Identity) error {
	s := m.cfg.Cluster.State()
	if !s.MustReportLaunch(row.Group, row.Release()) {
		return nil
	}

	isFirst := s.VolumeUseOf(row.Group).Writes == fsm.WritesNone
	for k, id := range ids {
		if !isFirst || t.Volumes[k].ReadOnly {
			continue
		}
		if err := m.store.markLaunch(id, row.Group, row.ID); err != nil {
			m.log.Warn("cannot note the time of a launch; if it fails, it is not rolled back", "volume", id.Title(), "error", err)
		}
	}
	return m.propose(ctx, fsm.ReportVolumeLaunch{Node: m.cfg.Node, NodeIncarnation: m.cfg.Incarnation, Launch: row.ID})
}

// addWriteChecks adds a task for each user of a set whose rollout waits for a check.
func (m *Manager) addWriteChecks(s *fsm.State, vs *fsm.VolumeSet, tasks map[string]step) {
	for _, group := range append(s.GuestsOf(vs.Group), vs.Group) {
		if s.AwaitsWriteCheck(group) {
			use := s.VolumeUseOf(group)
			tasks["check the writes of "+use.Last] = func(ctx context.Context) error { return m.checkWrites(ctx, s, group, use) }
		}
	}
}

// checkWrites reports whether a release has changed the volumes that it may write to. Like the gate, it waits for as long
// as a driver cannot confirm that the launches are gone.
func (m *Manager) checkWrites(ctx context.Context, s *fsm.State, group string, use fsm.VolumeUse) error {
	ids, failure := writableVolumes(s, group, use.By)
	for _, id := range ids {
		if err := m.checkNoOrphan(ctx, id); err != nil {
			return err
		}
	}

	report := fsm.ReportVolumeWrites{Node: m.cfg.Node, NodeIncarnation: m.cfg.Incarnation, Group: group, Last: use.Last}
	if failure == nil {
		report.Found, failure = m.findWrites(ctx, ids, group, use.First)
	}
	if ctx.Err() != nil || shortage.Is(failure) {
		return cmp.Or(ctx.Err(), failure)
	}
	if failure != nil {
		report.Error = failure.Error()
	}
	return m.propose(ctx, report)
}

// writableVolumes returns the directories that a release of a group may write to.
func writableVolumes(s *fsm.State, group string, r fsm.Release) (ids []Identity, _ error) {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil, err
	}

	for _, mount := range t.Volumes {
		owner := cmp.Or(mount.Owner, group)
		_, v, err := s.LookupVolume(owner, mount.Name)
		if err != nil {
			return nil, err
		}
		if !mount.ReadOnly {
			ids = append(ids, IdentityOf(owner, v))
		}
	}
	return ids, nil
}

// checkNoOrphan fails while something uses a directory although the state has it as ended, as a lost instance may.
func (m *Manager) checkNoOrphan(ctx context.Context, id Identity) error {
	dir, err := m.store.describe(id)
	if err != nil {
		return err
	}
	users, err := m.usersOf(ctx, id.Group, []Directory{dir}, "")
	if err != nil {
		return err
	}

	for _, u := range users {
		row, err := m.cfg.Cluster.State().InstanceOrRun(u.id)
		if err != nil || row.State.Terminal() {
			return u.errInUse()
		}
	}
	return nil
}

// findWrites reports whether anything in some directories has changed since a launch of a group.
func (m *Manager) findWrites(ctx context.Context, ids []Identity, group, launch string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, writeCheckTimeout)
	defer cancel()

	for _, id := range ids {
		launchedAt, err := m.store.launchTime(id, group, launch)
		if err != nil {
			return false, err
		}
		top, err := os.Stat(m.store.DataDir(id))
		if err != nil {
			return false, err
		}
		if !top.ModTime().Before(launchedAt) { // not its ctime, because drivers set its mode at each launch
			return true, nil
		}

		u, err := m.measureVolume(ctx, id)
		if errors.Is(err, context.DeadlineExceeded) {
			return false, fmt.Errorf("listing them takes longer than %s", writeCheckTimeout)
		}
		if err != nil {
			return false, err
		}
		if !u.ChangedAt.Before(launchedAt) {
			return true, nil
		}
	}
	return false, nil
}

// launchedPath has the group's name, because the owner and its guests may have rollouts at the same time.
func (s *Store) launchedPath(id Identity, group string) string {
	return filepath.Join(s.dirOf(id), launchedFile+"."+group)
}

// markLaunch notes the time of a group's launch on a directory.
func (s *Store) markLaunch(id Identity, group, launch string) error {
	return os.WriteFile(s.launchedPath(id, group), []byte(launch), 0o600) //archtest:ok a file that is lost or torn counts as a write
}

// launchTime returns the time that markLaunch has noted. It fails if that is of another launch, as after a move or a restore.
func (s *Store) launchTime(id Identity, group, launch string) (time.Time, error) {
	path := s.launchedPath(id, group)
	noted, err := os.ReadFile(path)
	if shortage.Is(err) {
		return time.Time{}, err
	}
	if string(noted) != launch {
		return time.Time{}, errors.New("the node has no record of the launch")
	}

	if err := os.Chmod(path, 0o600); err != nil { // this sets the ctime to the file system's present time
		return time.Time{}, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}, err
	}
	if changedAt(info).Before(info.ModTime()) {
		return time.Time{}, errors.New("the node's clock was set back")
	}
	return info.ModTime(), nil
}
