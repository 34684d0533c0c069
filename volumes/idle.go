package volumes

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// confirmTimeout bounds the wait for a driver's list of users.
const confirmTimeout = 5 * time.Second

// lock gives one caller at a time the directories of a group. unlock may be called more than once.
func (m *Manager) lock(ctx context.Context, group string) (unlock func(), err error) {
	for {
		changed := m.unlocked.Wait()
		if m.tryLock(group) {
			return sync.OnceFunc(func() { m.unlock(group) }), nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// lockAll is lock for several groups. All callers name them in the same order.
func (m *Manager) lockAll(ctx context.Context, groups []string) (unlock func(), err error) {
	var unlocks []func()
	unlock = func() {
		for _, each := range unlocks {
			each()
		}
	}

	for _, group := range groups {
		each, err := m.lock(ctx, group)
		if err != nil {
			unlock()
			return nil, err
		}
		unlocks = append(unlocks, each)
	}
	return unlock, nil
}

func (m *Manager) tryLock(group string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	isFree := !m.locked[group]
	m.locked[group] = true
	return isFree
}

func (m *Manager) unlock(group string) {
	m.mu.Lock()
	delete(m.locked, group)
	m.mu.Unlock()

	m.unlocked.Fire()
}

// LockIdle keeps all launches off the volumes of a group until unlock is called. It waits for the lock, but
// not for users: it fails, and names one, unless the drivers confirm that nothing uses the volumes.
// The caller must look at the state again once it has the lock.
func (m *Manager) LockIdle(ctx context.Context, group string) (unlock func(), err error) {
	unlock, err = m.lock(ctx, group)
	if err != nil {
		return nil, err
	}

	dirs, err := m.store.list(group)
	if err == nil {
		err = m.checkIdle(ctx, group, dirs)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

func (m *Manager) checkIdle(ctx context.Context, group string, dirs []Directory) error {
	users, err := m.usersOf(ctx, group, dirs, "")
	if err == nil && len(users) > 0 {
		return users[0].errInUse()
	}
	return err
}

// user is an instance or a run, or a stray process or container, that may write to a volume.
type user struct {
	driver string
	id     string
}

func (u user) errInUse() error { return fmt.Errorf("%s still uses the volume", u.id) }

// usersOf asks the drivers that may have instances on some directories, and one more if it is named.
// Others are not asked, so that an engine which is down does not hold up a process.
func (m *Manager) usersOf(ctx context.Context, group string, dirs []Directory, alsoAsk string) (users []user, err error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	var volumes []driver.Volume
	for _, d := range dirs {
		if (d.State == Active || d.State == Held) && slices.ContainsFunc(d.drivers, m.lacksDriver) {
			return nil, errDisabled(d.drivers[slices.IndexFunc(d.drivers, m.lacksDriver)])
		}
		volumes = append(volumes, m.volumeOf(d.Identity))
	}

	for _, each := range m.cfg.Drivers {
		name := each.Name()
		mayHaveUsed := func(d Directory) bool { return d.State == "" || slices.Contains(d.drivers, name) }
		if m.lacksDriver(name) || (name != alsoAsk && !slices.ContainsFunc(dirs, mayHaveUsed)) {
			continue
		}

		ids, err := m.driver(name).VolumeUsers(ctx, group, volumes)
		if err != nil {
			return nil, fmt.Errorf("driver %s cannot confirm that the volume is unused: %w", name, err)
		}
		for _, id := range ids {
			users = append(users, user{driver: name, id: id})
		}
	}
	return users, nil
}

func (m *Manager) lacksDriver(name string) bool { return m.driver(name) == nil }

func (m *Manager) volumeOf(id Identity) driver.Volume {
	return driver.Volume{Name: id.Name, ID: fmt.Sprintf("%s.%d", id.ID, id.Generation), Dir: m.store.DataDir(id)}
}
