package volumes

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/internal/sys/filetree"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

const dataDir = "data"

// The modes of the node's own directories. The user of process instances must be able to pass through some.
const (
	modeClosed   = 0o700
	modePassable = 0o711
)

// Store is the directories of a node's volumes. Its methods are safe for concurrent use.
//
//	GROUP.NAME.ID.GENERATION/volume.json
//	GROUP.NAME.ID.GENERATION/launched.GROUP
//	GROUP.NAME.ID.GENERATION/data/
//	mounts/GROUP/NAME                      a link to data/
type Store struct {
	root string
	// mu orders the changes of markers.
	mu sync.Mutex
	// adopted has the last adoption that this process has carried out, which a swapped directory does not show.
	adopted map[Identity]time.Time
	// emptiedInUse repeats that field of the markers, which a full disk may keep from being written.
	emptiedInUse map[Identity]bool
	// filling has the directories that a restore writes to. Its temporary files do not count as data.
	filling  map[Identity]bool
	listings listings
}

// NewStore returns the store in a directory with an absolute path. The directory is created with the first volume.
func NewStore(root string) *Store {
	return &Store{root: root, adopted: map[Identity]time.Time{}, emptiedInUse: map[Identity]bool{}, filling: map[Identity]bool{}}
}

// Root returns the directory of the store.
func (s *Store) Root() string { return s.root }

func (s *Store) dirOf(id Identity) string { return filepath.Join(s.root, id.String()) }

// DataDir returns where the files of a volume are.
func (s *Store) DataDir(id Identity) string { return filepath.Join(s.dirOf(id), dataDir) }

// Directory is what the store has under one identity.
type Directory struct {
	Identity
	// State is empty if the directory has no valid marker.
	State State

	drivers   []string
	adoptedAt time.Time
}

// List returns all directories, in the order of their names.
func (s *Store) List() ([]Directory, error) { return s.list("") }

// list returns the directories of a group, or of all groups for "".
func (s *Store) list(group string) ([]Directory, error) {
	entries, err := os.ReadDir(s.root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	var list []Directory
	for _, e := range entries {
		id, valid := parseIdentity(e.Name())
		if !valid || (group != "" && id.Group != group) {
			continue
		}

		dir, err := s.describe(id)
		if err != nil {
			return nil, err
		}
		list = append(list, dir)
	}
	return list, nil
}

// describe fails only for a shortage, in which a directory would pass for one that no driver uses. Check reports other errors.
func (s *Store) describe(id Identity) (Directory, error) {
	m, err := s.readMarker(id)
	if shortage.Is(err) {
		return Directory{}, err
	}
	return Directory{Identity: id, State: m.State, drivers: m.Drivers, adoptedAt: m.AdoptedAt}, nil
}

// Create makes the empty, active directory of a new volume, or finishes one that a crash has interrupted.
func (s *Store) Create(id Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	switch {
	case err == nil && m.State == Held: // it has never had an instance
		return s.makeDirectory(marker{Identity: id, State: Active})
	case err == nil && m.State != Active:
		return s.errState(m)
	case err == nil:
		return s.syncNames(id)
	case errors.Is(err, errAbsent), errors.Is(err, errUnmarked):
		return s.makeDirectory(marker{Identity: id, State: Active})
	}
	return err
}

// Receive returns the data directory for a move to fill, with what earlier attempts have left in it. It refuses
// a directory that has ever been active. A complete one becomes incoming again, so the caller must know
// from the state that the attempt which completed it is over.
func (s *Store) Receive(id Identity) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	switch {
	case err == nil && m.State != Incoming && m.State != Complete:
		return "", s.errState(m)
	case errors.Is(err, errUnmarked):
		hasFiles, listErr := s.hasFiles(id)
		if hasFiles || (listErr != nil && !errors.Is(listErr, fs.ErrNotExist)) {
			return "", err // it may have been active
		}
	case err != nil && !errors.Is(err, errAbsent):
		return "", err
	}
	return s.DataDir(id), s.makeDirectory(marker{Identity: id, State: Incoming})
}

// MarkComplete records that an attempt of a move has verified and synced all files of an incoming directory.
func (s *Store) MarkComplete(id Identity, attempt int) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil {
		return err
	}
	if m.State != Incoming && m.State != Complete {
		return s.errState(m)
	}

	m.State, m.Attempt = Complete, attempt
	m.Used, err = s.hasFiles(id)
	if err != nil {
		return err
	}
	return s.writeMarker(m)
}

// Activate is for the directory that the state names as a volume. It makes a complete one active. With
// the time of an adoption that it has not carried out yet, it accepts any directory as it is, and
// forgets the drivers that are not enabled.
func (s *Store) Activate(id Identity, adoptedAt time.Time, enabled []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	canAdopt := err == nil || errors.Is(err, errUnmarked) || errors.Is(err, errForeign)
	switch {
	case canAdopt && adoptedAt.After(m.AdoptedAt) && adoptedAt.After(s.adopted[id]):
		drivers := slices.Clone(enabled) // without a marker, any may have an instance on it
		if err == nil {
			drivers = slices.DeleteFunc(m.Drivers, func(name string) bool { return !slices.Contains(enabled, name) })
		}
		return s.adopt(marker{Identity: id, State: Active, Drivers: drivers, AdoptedAt: adoptedAt})
	case err == nil && m.State == Complete:
		m.State = Active
		return s.writeMarker(m)
	}
	return err
}

func (s *Store) adopt(m marker) error {
	if err := s.writeMarker(m); err != nil {
		return err
	}

	s.adopted[m.Identity] = m.AdoptedAt
	delete(s.emptiedInUse, m.Identity)
	return nil
}

// Check says why a directory cannot be used as a volume: it is absent, foreign, not active, or has been emptied.
func (s *Store) Check(id Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil {
		return err
	}
	if m.State != Active {
		return s.errState(m)
	}

	hasFiles, err := s.hasFiles(id)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("directory %s does not exist", s.DataDir(id))
	case s.wasEmptiedInUse(m):
		return errEmptiedInUse
	case errors.Is(err, fs.ErrPermission): // it belongs to a container's user, and no helper has looked since it changed
		return nil
	case err != nil:
		return err
	case m.Used && !hasFiles && !m.MayBeEmpty:
		return fmt.Errorf("directory %s %w", s.DataDir(id), errEmpty)
	case hasFiles && !m.Used && !s.filling[id]:
		m.Used = true
		_ = s.writeMarker(m) // a full disk does not make the volume missing; the next check tries again
	}
	return nil
}

// Retire ends the use of an active directory, and closes it to instances. A held one is closed, and stays held.
func (s *Store) Retire(id Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil || (m.State != Active && m.State != Held) {
		return nil //nolint:nilerr // nothing uses such a directory
	}

	s.unlink(id)
	if m.State == Held {
		return os.Chmod(s.dirOf(id), modeClosed)
	}

	m.State = Retired
	return errors.Join(os.Chmod(s.dirOf(id), modeClosed), s.writeMarker(m))
}

// Delete removes a directory, the marker last. One that is absent, or that has another volume's
// marker, is not there to be deleted. It writes no file, so it works on a full disk.
func (s *Store) Delete(id Identity) error {
	_, err := s.readMarker(id)
	switch {
	case errors.Is(err, errAbsent), errors.Is(err, errForeign):
		return nil
	case err != nil && !errors.Is(err, errUnmarked):
		return err
	}

	s.mu.Lock()
	s.unlink(id)
	delete(s.adopted, id)
	delete(s.emptiedInUse, id)
	s.mu.Unlock()

	s.forgetListing(id)
	if err := s.removeDirectories(id); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %w", errClosed, err)
	} else if err != nil {
		return err
	}
	if err := os.RemoveAll(s.dirOf(id)); err != nil {
		return err
	}
	return durable.SyncDir(s.root)
}

// removeDirectories removes the data, and the directories beside it.
func (s *Store) removeDirectories(id Identity) error {
	entries, err := os.ReadDir(s.dirOf(id))
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, filetree.Remove(filepath.Join(s.dirOf(id), e.Name())))
		}
	}
	return err
}

func (s *Store) errState(m marker) error {
	if m.State == Held {
		return errHeld(m)
	}
	return fmt.Errorf("directory %s is %s", s.dirOf(m.Identity), m.State)
}

// makeDirectory makes what a directory lacks, and returns once all of it would survive a power cut.
func (s *Store) makeDirectory(m marker) error {
	if err := makePassable(s.root); err != nil {
		return err
	}
	if err := os.MkdirAll(s.DataDir(m.Identity), modeClosed); err != nil {
		return err
	}
	if err := s.writeMarker(m); err != nil {
		return err
	}
	return s.syncNames(m.Identity)
}

// syncNames syncs the directories that lead to the data of a volume.
func (s *Store) syncNames(id Identity) error {
	return errors.Join(durable.SyncDir(s.dirOf(id)), durable.SyncDir(s.root), durable.SyncDir(filepath.Dir(s.root)))
}

// hasFiles reports whether a data directory has anything besides what an empty file system has.
func (s *Store) hasFiles(id Identity) (bool, error) {
	hasFiles, err := dirHasFiles(s.DataDir(id))
	if errors.Is(err, fs.ErrPermission) {
		if hasFiles, isKnown := s.listed(id); isKnown {
			return hasFiles, nil
		}
	}
	return hasFiles, err
}

func dirHasFiles(path string) (bool, error) {
	dir, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer dir.Close() //nolint:errcheck // only read

	names, err := dir.Readdirnames(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return slices.ContainsFunc(names, func(name string) bool { return name != "lost+found" }), nil
}

// makePassable makes a directory that every user may pass through, whatever the umask.
func makePassable(dir string) error {
	if err := os.MkdirAll(dir, modePassable); err != nil {
		return err
	}
	return os.Chmod(dir, modePassable)
}
