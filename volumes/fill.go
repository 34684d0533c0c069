package volumes

import (
	"context"
	"fmt"
)

// LockToFill is [Manager.LockDirectory] for a restore that writes a backup's files. It refuses a directory that has
// ever had files or a launch. Launches are not locked out: the state allows none on volumes that await files, and a
// rollback must not wait for a slow disk.
func (m *Manager) LockToFill(ctx context.Context, id Identity) (unlock func(), err error) {
	unlockDirectory, err := m.LockDirectory(ctx, id)
	if err != nil {
		return nil, err
	}

	if err := m.store.beginFilling(id); err != nil {
		unlockDirectory()
		return nil, err
	}
	return func() {
		m.store.endFilling(id)
		m.sizes.forget(id)
		unlockDirectory()
	}, nil
}

func (s *Store) beginFilling(id Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	switch {
	case err != nil:
		return err
	case m.State != Active:
		return s.errState(m)
	case m.Used, len(m.Drivers) > 0, !s.isEmpty(id):
		return fmt.Errorf("volume %s is not new", id.Title())
	}

	s.filling[id] = true
	return nil
}

func (s *Store) endFilling(id Identity) {
	s.mu.Lock()
	delete(s.filling, id)
	s.mu.Unlock()

	_ = s.Check(id) // it records that the directory has files; passes report its problems
}
