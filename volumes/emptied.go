package volumes

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// emptyGrace is for how long a program may leave its volume empty, as between removing a file and writing the next.
const emptyGrace = 500 * time.Millisecond

// The ways in which a directory has lost its files. Only the first ends when it has files again.
var (
	errEmpty        = errors.New("had files and is empty now")
	errEmptiedInUse = errors.New("it was emptied while in use; a running instance may hold the only copy of the data, so dump it before anything stops it")
)

// judgeEmptied decides whether files that appear in an empty directory will count as its data. They do only if the
// directory is still empty after the drivers have confirmed that nothing uses it: nothing is launched on it from then on.
func (m *Manager) judgeEmptied(id Identity, cause error) {
	if !m.store.isEmpty(id) {
		return
	}

	ctx, cancel := context.WithTimeout(m.life, confirmTimeout)
	defer cancel()

	unlock, err := m.LockIdle(ctx, id.Group)
	mayBeInUse := err != nil
	switch {
	case !mayBeInUse:
		defer unlock()
	case errors.Is(cause, errEmpty):
		async.Sleep(context.WithoutCancel(m.life), emptyGrace) // the mark would outlast a node that is stopping
	}

	if err := m.store.markIfEmpty(id, mayBeInUse); err != nil {
		m.log.Warn("cannot record that a volume was emptied; the next pass tries again", "volume", id.Title(), "error", err)
	}
}

// isEmpty reports whether a data directory is known to have no files.
func (s *Store) isEmpty(id Identity) bool {
	hasFiles, err := s.hasFiles(id)
	return err == nil && !hasFiles
}

// isEmptied reports whether a directory had files and has none now, or has only what was written after it was emptied.
func (s *Store) isEmptied(id Identity) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, _ := s.readMarker(id) // without one, nothing is known
	return s.wasEmptiedInUse(m) || (m.Used && !m.MayBeEmpty && s.isEmpty(id))
}

// wasEmptiedInUse needs the store's mutex.
func (s *Store) wasEmptiedInUse(m marker) bool { return m.EmptiedInUse || s.emptiedInUse[m.Identity] }

// markIfEmpty records whether something may be using a directory, if that is still empty.
func (s *Store) markIfEmpty(id Identity, inUse bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil || !s.isEmpty(id) {
		return err
	}

	s.emptiedInUse[id] = inUse
	if m.EmptiedInUse == inUse {
		return nil
	}

	m.EmptiedInUse = inUse
	return s.writeMarker(m)
}

// followMayBeEmpty copies into a marker whether the owner's version empties the volume on purpose. A volume that it no
// longer mounts keeps its last setting.
func (m *Manager) followMayBeEmpty(s *fsm.State, id Identity) {
	owner, exists := s.Groups.Get(id.Group)
	if !exists {
		return
	}

	for _, mount := range s.MountsOf(owner.Release()) {
		if mount.Name == id.Name {
			_ = m.store.setMayBeEmpty(id, mount.MayBeEmpty) // the next pass tries again
		}
	}
}

func (s *Store) setMayBeEmpty(id Identity, mayBeEmpty bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil || m.MayBeEmpty == mayBeEmpty {
		return err
	}

	m.MayBeEmpty = mayBeEmpty
	if mayBeEmpty {
		m.EmptiedInUse = false
		delete(s.emptiedInUse, id)
	}
	return s.writeMarker(m)
}
