package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// gateBackoff is the pause between two looks of a launch that waits. Changes of the state end it early;
// the end of a stray process and the return of an engine do not.
var gateBackoff = async.Backoff{First: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// errLasting marks an obstacle that waiting does not remove.
type errLasting struct{ error }

// Acquire waits until a claimed instance or run may be launched on its volumes, and returns them. Nothing else is
// launched on them, and none is copied for the last time or deleted, until release is called. waiting is told each
// obstacle. An error other than that of ctx is Unavailable: a volume's problem is never the fault of a version.
func (m *Manager) Acquire(ctx context.Context, id string, t *fsm.Template, waiting func(error)) (mounts driver.Mounts, release func(), err error) {
	row, err := m.cfg.Cluster.State().InstanceOrRun(id)
	if err != nil {
		return mounts, nil, fsm.Errorf(fsm.Unavailable, "", "", "%v", err)
	}

	for pause := gateBackoff.First; ; pause = gateBackoff.Next(pause) {
		changed := m.changed.Wait()
		release, err = m.lockAll(ctx, ownersFor(row.Group, t))
		if err != nil {
			return mounts, nil, err
		}

		mounts, err = m.admit(ctx, row, t)
		if err == nil {
			return mounts, release, nil
		}
		release()

		if _, isLasting := errors.AsType[errLasting](err); isLasting {
			return mounts, nil, fsm.Errorf(fsm.Unavailable, "", "", "%v", err)
		}
		waiting(err)

		select {
		case <-changed:
		case <-time.After(pause):
			m.startPass()
		case <-ctx.Done():
			return mounts, nil, ctx.Err()
		}
	}
}

// ownersFor returns the groups whose locks a launch needs, in the order in which all launches take them.
func ownersFor(group string, t *fsm.Template) []string {
	owners := append(t.VolumeOwners(), group)
	slices.Sort(owners)
	return slices.Compact(owners)
}

// admit decides about a launch under the locks of its group and of its volumes' owners.
func (m *Manager) admit(ctx context.Context, row *fsm.Instance, t *fsm.Template) (driver.Mounts, error) {
	if m.lacksDriver(t.Driver) {
		return driver.Mounts{}, errLasting{fmt.Errorf("node %s has no driver %s that supports volumes", m.cfg.Node, t.Driver)}
	}

	ids, err := m.mountedBy(row, t)
	if err != nil {
		return driver.Mounts{}, err
	}

	drivers := []string{t.Driver}
	for _, owner := range ownersFor(row.Group, t) {
		inUse, err := m.checkUsers(ctx, owner, row, t.Driver)
		if err != nil {
			return driver.Mounts{}, err
		}
		drivers = append(drivers, inUse...)
	}
	slices.Sort(drivers)

	m.ListClosed(ctx, ids...)

	// The drivers may have taken seconds.
	confirmed, err := m.mountedBy(row, t)
	if err != nil {
		return driver.Mounts{}, err
	}
	if !slices.Equal(confirmed, ids) {
		return driver.Mounts{}, errors.New("its volumes have changed")
	}

	mounts, err := m.mount(row.Group, ids, t, slices.Compact(drivers))
	if err != nil {
		return mounts, errLasting{fmt.Errorf("cannot mount the volumes of group %s: %w", row.Group, err)}
	}
	for k, id := range ids {
		if err := m.describeContent(ctx, &mounts.Volumes[k], id, t.Volumes[k]); err != nil {
			return driver.Mounts{}, err
		}
	}
	return mounts, m.recordLaunch(ctx, row, t, ids)
}

// checkUsers fails unless a launch may begin beside all users of an owner's directories, and returns their drivers.
func (m *Manager) checkUsers(ctx context.Context, owner string, row *fsm.Instance, driverName string) (drivers []string, _ error) {
	// All of the directories count: a process on an earlier one follows the same links.
	dirs, err := m.store.list(owner)
	if err != nil || len(dirs) == 0 {
		return nil, err
	}
	users, err := m.usersOf(ctx, owner, dirs, driverName)
	if err != nil {
		return nil, err
	}

	for _, u := range users {
		if !m.mayShare(row, u.id) {
			return nil, u.errInUse()
		}
		drivers = append(drivers, u.driver)
	}
	return drivers, nil
}

// mountedBy returns the directories for the mounts of a template, if the newest state and the disk allow the launch.
func (m *Manager) mountedBy(row *fsm.Instance, t *fsm.Template) (ids []Identity, err error) {
	s, trusted := m.Trusted()
	current, err := s.InstanceOrRun(row.ID)
	if !trusted || err != nil || current.State != fsm.Starting {
		return nil, errors.New("the launch is no longer wanted") // the agent is about to cancel it
	}

	if isOutdatedJob(s, row) {
		return nil, errLasting{fmt.Errorf("group %s no longer wants %s", row.Group, row.Release())}
	}
	if err := s.CheckVolumesUsable(row.Group, row.Release()); err != nil {
		if slices.ContainsFunc(s.MountedSets(row.Group, row.Release()), (*fsm.VolumeSet).IsFrozen) {
			return nil, err
		}
		return nil, errLasting{err}
	}

	for _, mount := range t.Volumes {
		owner := cmp.Or(mount.Owner, row.Group)
		vs := s.AttachedVolumes(owner)
		if vs == nil || vs.Node != m.cfg.Node {
			return nil, errLasting{fmt.Errorf("the volumes of group %s are not on node %s", owner, m.cfg.Node)}
		}

		v, _ := vs.Volume(mount.Name) // CheckVolumesUsable has found it
		id := IdentityOf(owner, v)
		if err := m.checkReady(id, v); err != nil {
			return nil, err
		}
		if mount.IsGuest() && !v.Started && m.store.isEmpty(id) {
			return nil, fmt.Errorf("volume %s is new, and group %s must start on it first", id.Title(), owner)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// checkReady leaves the verdict on a directory to the next pass, which activates it or reports it as missing.
func (m *Manager) checkReady(id Identity, v fsm.Volume) error {
	if v.State == fsm.VolumeReady {
		return m.check(id)
	}

	failure := m.failureOf(creationKey(id))
	if failure != nil {
		return fmt.Errorf("volume %s cannot be created: %w", id.Title(), failure)
	}
	return fmt.Errorf("volume %s is being created", id.Title())
}

// mayShare reports whether a launch may begin beside a user. Most runs share the volumes with the instance and
// with each other, and so do guests, whom the state has checked. What the state does not have as living is an orphan, which the agent is stopping.
func (m *Manager) mayShare(launching *fsm.Instance, other string) bool {
	s := m.cfg.Cluster.State()
	row, err := s.InstanceOrRun(other)
	if err != nil || row.Node != m.cfg.Node || row.State.Terminal() {
		return false
	}

	isRun := isSharingRun(s, launching.ID) || isSharingRun(s, other)
	mayOverlap := s.MayOverlap(launching.Release()) && s.MayOverlap(row.Release())
	return isRun || mayOverlap || row.Group != launching.Group
}

// isSharingRun reports whether an ID is a run that may use the volumes beside its group's instance. A job's run may not:
// it is the group's own program, so it counts as an instance when a server becomes a job or is rolled back from one.
func isSharingRun(s *fsm.State, id string) bool {
	r := s.RunByInstance(id)
	return r != nil && !isJob(r)
}

// isOutdatedJob reports whether a launch is a job's run whose group has moved to another version. If that run waited
// behind the group's server, it would start on the data whenever the server stops.
func isOutdatedJob(s *fsm.State, launching *fsm.Instance) bool {
	r := s.RunByInstance(launching.ID)
	g, exists := s.Groups.Get(launching.Group)
	return r != nil && isJob(r) && exists && !g.Release().SameVersion(r.Release)
}

func isJob(r *fsm.Run) bool { return r.First && r.OwnCommand }

// mount records the drivers in the markers, and opens the directories to the instance.
func (m *Manager) mount(group string, ids []Identity, t *fsm.Template, drivers []string) (mounts driver.Mounts, err error) {
	for k, id := range ids {
		v, mount := m.volumeOf(id), t.Volumes[k]
		v.Path, v.ReadOnly, v.Shared, v.Guest = mount.Path, mount.ReadOnly, mount.Shared, mount.IsGuest()
		mounts.Volumes = append(mounts.Volumes, v)

		err = errors.Join(err, m.store.setDrivers(id, drivers))
		if v.Path != "" {
			err = errors.Join(err, m.store.closeToHost(id))
		}
	}
	if err != nil || t.Driver == fsm.DriverDocker {
		return mounts, err
	}

	m.warnIfUnconfined()
	mounts.Dir = m.store.linksDir(group)
	return mounts, m.store.link(group, ids)
}

// Confiner is a driver that knows whether it keeps instances from each other's volumes.
type Confiner interface{ Confines() bool }

// isUnconfined reports whether this node's process instances can open each other's volumes.
func (m *Manager) isUnconfined() bool {
	d, canTell := m.driver("process").(Confiner)
	return canTell && !d.Confines()
}

func (m *Manager) warnIfUnconfined() {
	if m.isUnconfined() {
		m.unconfinedWarning.Do(func() {
			m.log.Warn("volumes are not closed to this node's other process instances, because Landlock is not enforced; " +
				"use Linux 5.19 or later and a --data-dir such as /var/lib/paceline")
		})
	}
}
