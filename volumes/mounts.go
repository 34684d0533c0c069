package volumes

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
)

const mountsDir = "mounts"

// linksDir returns $PACELINE_VOLUMES of a group. Unlike a data directory, it stays the same through moves.
func (s *Store) linksDir(group string) string { return filepath.Join(s.root, mountsDir, group) }

// linkTarget is relative, so that the data directory can be moved.
func linkTarget(id Identity) string { return filepath.Join("..", "..", id.String(), dataDir) }

// link opens some directories to the process instances of a group, and removes the group's links to others.
func (s *Store) link(group string, ids []Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	dir := s.linksDir(group)
	if err := errors.Join(makePassable(s.root), makePassable(filepath.Dir(dir)), makePassable(dir)); err != nil {
		return err
	}

	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		isMounted := slices.ContainsFunc(ids, func(id Identity) bool { return id.Name == e.Name() })
		if !isMounted && e.Type() == os.ModeSymlink {
			_ = os.Remove(filepath.Join(dir, e.Name())) // the instance has no use for it either way
		}
	}

	for _, id := range ids {
		if err := errors.Join(os.Chmod(s.dirOf(id), modePassable), s.linkOne(group, id)); err != nil {
			return err
		}
	}
	return nil
}

// linkOne leaves a correct link alone, because a run may be using it.
func (s *Store) linkOne(group string, id Identity) error {
	if s.isLinked(group, id) {
		return nil
	}

	link := filepath.Join(s.linksDir(group), id.Name)
	_ = os.Remove(link) // what cannot be removed fails the next step
	return os.Symlink(linkTarget(id), link)
}

func (s *Store) isLinked(group string, id Identity) bool {
	target, err := os.Readlink(filepath.Join(s.linksDir(group), id.Name))
	return err == nil && target == linkTarget(id)
}

// unlink removes the links of the owner and its guests to a directory, and with a group's last link their directory.
func (s *Store) unlink(id Identity) {
	groups, _ := os.ReadDir(filepath.Join(s.root, mountsDir)) // the next launch replaces a link that stays
	for _, group := range groups {
		if s.isLinked(group.Name(), id) {
			_ = os.Remove(filepath.Join(s.linksDir(group.Name()), id.Name))
			_ = os.Remove(s.linksDir(group.Name()))
		}
	}
}

// closeToHost keeps the machine's other users from a directory. A container engine needs no permission.
func (s *Store) closeToHost(id Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.unlink(id)
	return os.Chmod(s.dirOf(id), modeClosed)
}

// setDrivers records, before a launch, which drivers may have instances on a directory.
func (s *Store) setDrivers(id Identity, drivers []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil || slices.Equal(m.Drivers, drivers) {
		return err
	}

	m.Drivers = drivers
	return s.writeMarker(m)
}
