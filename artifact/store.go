package artifact

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/internal/sys/filetree"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

// Cluster is what a store needs of the cluster.
type Cluster interface {
	fsm.Cluster
	Now() time.Time
	StrongState(ctx context.Context) (*fsm.State, error)
	// CallFiles calls a method that a node, which may be this one, has given to Handle.
	CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error)
	Handle(method string, h func(ctx context.Context, req []byte) ([]byte, error))
}

// Config is what a store is told.
type Config struct {
	Node    string
	Cluster Cluster
	// Dir holds the uploaded files, Unpacked the trees that instances read. Both are on one disk.
	Dir, Unpacked string
	// Allow lets this node run artifacts. It keeps copies in any case.
	Allow bool
	// Free returns the free bytes of the disk.
	Free func() (int64, error)
	Log  *slog.Logger
}

// Store is the artifacts of one node.
type Store struct {
	cfg     Config
	uploads chan struct{}

	mu      sync.Mutex
	entries map[string]*entry
}

// entry is what this process knows of the files of one digest.
type entry struct {
	// busy is a lock that respects a context. It guards the files, and stamp.
	busy chan struct{}
	// stamp is that of the tree when its content was last compared.
	stamp string

	// These are guarded by the store's mutex: when the files were last needed and last hashed.
	touched, hashed time.Time
}

const (
	tempPrefix = "tmp-"
	partSuffix = ".part"
)

// Open makes the store of a node, which answers other nodes from now on. Its directories are
// made with the first artifact.
func Open(cfg Config) *Store {
	s := &Store{cfg: cfg, uploads: make(chan struct{}, maxUploads), entries: map[string]*entry{}}
	for _, name := range names(cfg.Dir) {
		if strings.HasPrefix(name, tempPrefix) {
			removeQuietly(filepath.Join(cfg.Dir, name))
		}
	}
	handle(cfg.Cluster, callRead, s.serveRead)
	handle(cfg.Cluster, callCopy, s.serveCopy)
	handle(cfg.Cluster, callSuspect, s.serveSuspect)
	return s
}

// names lists as much of a directory as can be read.
func names(dir string) []string {
	list, _ := readNames(dir)
	return list
}

func readNames(dir string) (list []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list, err
}

func (s *Store) file(digest string) string {
	return filepath.Join(s.cfg.Dir, strings.TrimPrefix(digest, fsm.DigestPrefix))
}

func (s *Store) tree(digest string) string {
	return filepath.Join(s.cfg.Unpacked, strings.TrimPrefix(digest, fsm.DigestPrefix))
}

// with calls f on the entry of a digest under the store's mutex, and returns the entry.
func (s *Store) with(digest string, f func(*entry)) *entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[digest]
	if e == nil {
		e = &entry{busy: make(chan struct{}, 1), touched: time.Now()}
		s.entries[digest] = e
	}
	f(e)
	return e
}

func (e *entry) touch() { e.touched = time.Now() }

// locked runs f while nobody else changes the files of a digest.
func (s *Store) locked(ctx context.Context, digest string, f func(*entry) error) error {
	e := s.with(digest, (*entry).touch)
	select {
	case e.busy <- struct{}{}:
		defer func() { s.with(digest, (*entry).touch); <-e.busy }()
		return s.blameNode(ctx, f(e))
	case <-ctx.Done():
		return s.blameNode(ctx, ctx.Err())
	}
}

// blameNode gives an error without a kind one that blames this node.
func (s *Store) blameNode(ctx context.Context, err error) error {
	var known *fsm.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &known):
		return known
	case ctx.Err() != nil:
		return fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "timed out receiving the artifact")
	case shortage.Is(err):
		return fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "cannot check or store the artifact now: %v", shortage.Cause(err))
	}
	return fsm.Errorf(fsm.Exhausted, "node", s.cfg.Node, "cannot store the artifact: %v", err).WithHint("check the node's disk")
}

// room refuses bytes that would take the space that the log needs.
func (s *Store) room(bytes int64) error {
	free, err := s.cfg.Free()
	if err == nil && free-bytes < reserve {
		return fsm.Errorf(fsm.Exhausted, "node", s.cfg.Node, "has too little disk space for the artifact: %d MiB free, and %d MiB must stay free", free>>20, reserve>>20).
			WithHint("free up disk space on that node, or use another node")
	}
	return err
}

// tempDir makes a directory that the next process of the node removes.
func (s *Store) tempDir() (string, error) {
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(s.cfg.Dir, tempPrefix)
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}

// commit gives a file that was hashed its final name, durably.
func (s *Store) commit(file, digest string) error {
	if err := durable.SyncFile(file); err != nil {
		return err
	}
	if err := durable.Rename(file, s.file(digest)); err != nil {
		return err
	}
	s.with(digest, func(e *entry) { e.hashed = time.Now() })
	return durable.SyncDir(filepath.Dir(s.cfg.Dir))
}

// verify reports whether this node has an intact copy, and removes a damaged one. A copy that
// cannot be read stays until a new one replaces it: it may be the last. A shortage is an error, and no verdict.
func (s *Store) verify(ctx context.Context, digest string) (bool, error) {
	got, err := hashFile(ctx, s.file(digest))
	if shortage.Is(err) {
		return false, err
	}

	s.with(digest, func(e *entry) { e.hashed = time.Now() })
	switch {
	case err != nil:
		return false, ctx.Err()
	case got == digest:
		return true, nil
	}
	s.cfg.Log.Warn("removing a corrupt copy of an artifact", "artifact", digest)
	return false, os.Remove(s.file(digest))
}

// Dir returns the directory with the files of an artifact. It fetches and unpacks them if needed.
// Every error is Unavailable or Exhausted: another node may do better.
func (s *Store) Dir(ctx context.Context, digest string) (string, error) {
	if !s.cfg.Allow {
		return "", fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "does not allow uploaded programs; start it with --allow-artifacts")
	}
	a, has := s.cfg.Cluster.State().Artifacts.Get(digest)
	if !has {
		return "", fsm.Errorf(fsm.Unavailable, "artifact", fsm.ShortDigest(digest), "does not exist; upload it again")
	}
	ctx, cancel := context.WithTimeout(ctx, 2*copyTimeout(a.Size))
	defer cancel()
	dir := s.tree(digest)
	return dir, s.locked(ctx, digest, func(e *entry) error {
		date := s.dateOf(digest) // it may have risen during the wait for the lock
		stamp, err := stampTree(ctx, dir)
		isUnchanged := err == nil && stamp == e.stamp
		if isUnchanged && (date.IsZero() || filetree.ModTime(dir).Equal(date)) {
			return nil
		}

		if !isUnchanged {
			if err := s.verifyTree(ctx, a); err != nil {
				return err
			}
		}
		if !date.IsZero() { // also an earlier one, or a late unpacking would overtake the next version
			if err := filetree.SetModTime(ctx, dir, date); err != nil {
				return err
			}
		}

		e.stamp, err = stampTree(ctx, dir) // last, because dating changes the change times
		return err
	})
}

// dateOf returns the modification time that an artifact's files must have; zero if any will do.
func (s *Store) dateOf(digest string) time.Time {
	if a, exists := s.cfg.Cluster.State().Artifacts.Get(digest); exists {
		return a.DatedAt
	}
	return time.Time{}
}

// verifyTree installs an artifact, unless its tree has the right content.
func (s *Store) verifyTree(ctx context.Context, a *fsm.Artifact) error {
	switch tree, err := hashTree(ctx, s.tree(a.Digest)); {
	case shortage.Is(err):
		return err
	case err != nil || tree != a.Tree:
		return s.install(ctx, a)
	}
	return nil
}

// install unpacks an artifact in place of whatever its tree has.
func (s *Store) install(ctx context.Context, a *fsm.Artifact) error {
	if err := s.fetch(ctx, request{Digest: a.Digest, Size: a.Size, From: a.Nodes}); err != nil {
		return err
	}
	dir, err := s.tempDir()
	if err != nil {
		return err
	}
	defer removeQuietly(dir)
	if err := unpack(ctx, s.file(a.Digest), dir, bareName, s.room); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(s.cfg.Unpacked, 0o711), os.Chmod(s.cfg.Unpacked, 0o711)); err != nil {
		return err
	}
	return moveOver(dir, s.tree(a.Digest))
}

// moveOver replaces a file or a tree. Directories that exist stay, because instances run in them.
func moveOver(from, to string) error {
	next, err := os.Lstat(from)
	if err != nil {
		return err
	}
	switch old, err := os.Lstat(to); {
	case err != nil || !old.IsDir() && !next.IsDir():
		return os.Rename(from, to) //archtest:ok a tree is unpacked again from its file
	case !old.IsDir() || !next.IsDir():
		return errors.Join(removeTree(to), os.Rename(from, to)) //archtest:ok as above
	}
	entries, err := os.ReadDir(from)
	if err := errors.Join(err, os.Chmod(to, 0o755)); err != nil {
		return err
	}
	for _, name := range names(to) {
		if _, missing := os.Lstat(filepath.Join(from, name)); errors.Is(missing, fs.ErrNotExist) {
			err = errors.Join(err, removeTree(filepath.Join(to, name)))
		}
	}
	for _, e := range entries {
		err = errors.Join(err, moveOver(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
	}
	return err
}

// removeTree removes a tree, also if an instance of the node's own user has closed directories in it.
func removeTree(dir string) error {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = os.Chmod(path, 0o755) // the removal tells what is wrong
		}
		return nil
	})
	return os.RemoveAll(dir)
}
