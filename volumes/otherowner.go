package volumes

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/filetree"
	"github.com/pacelinehq/paceline/volumes/helperrpc"
)

const (
	// listTimeout bounds the look of a helper into one directory.
	listTimeout = 30 * time.Second
	// measureUnusedEvery is how often a closed directory is measured that has changed, until it was seen with files.
	measureUnusedEvery = 5 * time.Second
)

// errClosed marks the failure of a deletion that has passed its checks, and only lacks the permission for some files.
var errClosed = errors.New("it has files of another user")

// listings has what helpers have seen in the data directories that this process may not list.
type listings struct {
	mu   sync.Mutex
	last map[Identity]listing
}

type listing struct {
	// of is the directory as it was before the helper looked.
	of       fs.FileInfo
	hasFiles bool
}

// listed returns whether a closed directory has files, if a helper has looked and no name in it has changed since.
func (s *Store) listed(id Identity) (hasFiles, isKnown bool) {
	now, err := os.Stat(s.DataDir(id))

	s.listings.mu.Lock()
	defer s.listings.mu.Unlock()
	last, exists := s.listings.last[id]
	return last.hasFiles, err == nil && exists && os.SameFile(now, last.of) && changedAt(now).Equal(changedAt(last.of))
}

func (s *Store) setListing(id Identity, l listing) {
	s.listings.mu.Lock()
	defer s.listings.mu.Unlock()

	if s.listings.last == nil {
		s.listings.last = map[Identity]listing{}
	}
	s.listings.last[id] = l
}

func (s *Store) forgetListing(id Identity) {
	s.listings.mu.Lock()
	defer s.listings.mu.Unlock()
	delete(s.listings.last, id)
}

// needsListing reports whether only a helper can tell if a directory has files.
func (m *Manager) needsListing(id Identity) bool {
	_, err := m.store.hasFiles(id)
	return m.isForHelper(err)
}

// isForHelper reports whether a helper may succeed where this process has failed.
func (m *Manager) isForHelper(err error) bool {
	return errors.Is(err, fs.ErrPermission) && m.helperDriver() != nil
}

// list records whether a directory has files. It is the helper's first tree.
func (h *helper) list(ctx context.Context, id Identity) error {
	store := h.manager.store
	before, err := os.Stat(store.DataDir(id))
	if err != nil {
		return err
	}

	hasFiles, err := helperrpc.CallJSON[bool](ctx, h, methodHasFiles, none{})
	if err == nil {
		store.setListing(id, listing{of: before, hasFiles: hasFiles})
	}
	return err
}

// ListClosed has a helper look into those of some directories that this process may not list, so that
// [Store.Check] notices if they were emptied. If that fails, they count neither as empty nor as emptied.
func (m *Manager) ListClosed(ctx context.Context, ids ...Identity) {
	for _, id := range ids {
		if !m.needsListing(id) {
			continue
		}

		limited, cancel := context.WithTimeout(ctx, listTimeout)
		h := m.newHelper(true, m.store.DataDir(id))
		if err := h.list(limited, id); err != nil && ctx.Err() == nil {
			m.log.Warn("cannot look into a volume of another user", "volume", id.Title(), "error", err)
		}
		h.Close()
		cancel()
	}
}

// measureAge is how old the measurement of a volume may become. Until its files were seen, their loss would go unnoticed.
func (m *Manager) measureAge(id Identity) time.Duration {
	if m.needsListing(id) && !m.store.wasUsed(id) {
		return measureUnusedEvery
	}
	return measureEvery
}

func (s *Store) wasUsed(id Identity) bool {
	m, _ := s.readMarker(id) // without one, nothing is known
	return m.Used
}

// measureVolume measures a directory, with a helper if it has files that this process may not see.
func (m *Manager) measureVolume(ctx context.Context, id Identity) (*usage, error) {
	dir := m.store.DataDir(id)
	u, err := measureDir(ctx, dir)
	if !m.isForHelper(err) {
		return u, err
	}

	h := m.newHelper(true, dir)
	defer h.Close()
	if err := h.list(ctx, id); err != nil {
		return nil, err
	}
	return helperrpc.CallJSON[*usage](ctx, h, methodMeasure, none{})
}

// deleteDirectory is [Store.Delete], also for the files of other users.
func (m *Manager) deleteDirectory(ctx context.Context, id Identity) error {
	failure := m.store.Delete(id)
	if !errors.Is(failure, errClosed) || !m.isForHelper(failure) {
		return failure
	}

	entries, err := os.ReadDir(m.store.dirOf(id))
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, m.removeTree(ctx, filepath.Join(m.store.dirOf(id), e.Name())))
		}
	}
	if err != nil {
		return err
	}
	return m.store.Delete(id)
}

// removeTree removes a directory that lies in one of the node's own, whoever owns its files.
func (m *Manager) removeTree(ctx context.Context, dir string) error {
	if err := filetree.Remove(dir); !m.isForHelper(err) {
		return err
	}

	h := m.newHelper(false, dir)
	_, err := helperrpc.CallJSON[none](ctx, h, methodEmpty, none{})
	h.Close()
	if err != nil {
		return err
	}
	return os.Remove(dir)
}
