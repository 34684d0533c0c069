package volumes

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// LockDirectory keeps a directory from being deleted until unlock is called. A move holds it while it may write there.
// The caller must look at the state again once it has the lock.
func (m *Manager) LockDirectory(ctx context.Context, id Identity) (unlock func(), err error) {
	return m.lock(ctx, id.String()) // no group has a dot in its name
}

// deletion removes a copy that the state lists as to be deleted, once nothing uses it, and reports that.
func (m *Manager) deletion(id Identity) step {
	return func(ctx context.Context) error {
		unlockDirectory, err := m.LockDirectory(ctx, id)
		if err != nil {
			return err
		}
		defer unlockDirectory()

		unlock, err := m.lock(ctx, id.Group)
		if err != nil {
			return err
		}
		dir, err := m.store.describe(id)
		if err == nil {
			err = m.checkIdle(ctx, id.Group, []Directory{dir})
		}
		isWanted := m.isToBeDeleted(id)
		unlock() // no launch gets a copy, and the group's others need not wait for the disk

		if !isWanted {
			return nil
		}
		if err != nil {
			return err
		}

		if err := m.deleteCopy(ctx, id); err != nil {
			return err
		}

		report := reportOf(id)
		report.Deleted = true
		return m.report(ctx, report)
	}
}

// deleteCopy spares a held directory if the user may have meant another disk. The state forgets it all the same, so it can be adopted.
func (m *Manager) deleteCopy(ctx context.Context, id Identity) error {
	dir, err := m.store.describe(id)
	if err != nil {
		return err
	}
	if dir.State == Held && !m.isDeletionOfThisDisk(id) {
		m.log.Warn("keeping a held copy of a volume, whose deletion may have meant another disk; adopt it, or remove it by hand",
			"volume", id.Title(), "directory", m.store.dirOf(id))
		return nil
	}

	if err := m.deleteDirectory(ctx, id); err != nil {
		return err
	}
	m.log.Info("deleted a copy of a volume", "volume", id.Title(), "directory", m.store.dirOf(id))
	return nil
}

func (m *Manager) isToBeDeleted(id Identity) bool {
	s, trusted := m.Trusted()
	vs, exists := s.VolumeSets.Get(id.Group)
	return trusted && exists && !m.isCurrent(vs, id) && m.listsAsDeleting(vs, id)
}

func (m *Manager) listsAsDeleting(vs *fsm.VolumeSet, id Identity) bool {
	return vs != nil && slices.ContainsFunc(vs.Copies, func(c fsm.VolumeCopy) bool {
		return c.Deleting && c.Node == m.cfg.Node && identityOfCopy(id.Group, c) == id
	})
}
