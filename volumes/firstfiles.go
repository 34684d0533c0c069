package volumes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/volumes/helperrpc"
)

// stagingPrefix begins the names of the directories beside the data, in which its first files are put together.
const stagingPrefix = "fill-"

// describeContent tells a driver whether a volume is empty, and lets it fill one that is new and that nothing has
// mounted. Guests may be running on the group's other volumes. The caller holds the group's lock until the launch has ended.
func (m *Manager) describeContent(ctx context.Context, v *driver.Volume, id Identity, mount fsm.VolumeMount) error {
	v.KnownEmpty = m.store.isEmpty(id)

	marker, err := m.store.readMarker(id)
	isUnused := err == nil && !marker.Used && marker.AdoptedAt.IsZero() && v.KnownEmpty
	awaitsImage := !mount.NoCopy && !marker.Filled && marker.Attempt == 0
	awaitsSeed := m.cfg.Cluster.State().AttachedVolumes(id.Group).AwaitsSeed(mount) // also after an empty fill, or a move
	if mount.IsGuest() || !isUnused || (!awaitsImage && !awaitsSeed) {
		return nil
	}

	dir, err := m.store.describe(id)
	if err != nil {
		return err
	}
	users, err := m.usersOf(ctx, id.Group, []Directory{dir}, "")
	if err == nil && len(users) == 0 {
		v.New = filler{m, id}
	}
	return err
}

// filler is the [driver.Filler] of a directory.
type filler struct {
	manager *Manager
	id      Identity
}

// Fill implements [driver.Filler]. Each attempt has its own directory, because an engine may still write to that of the last.
func (f filler) Fill(ctx context.Context, fill driver.Fill) error {
	m := f.manager
	f.removeStaging(ctx)
	defer f.removeStaging(ctx)

	staging, err := os.MkdirTemp(m.store.dirOf(f.id), stagingPrefix)
	if err != nil {
		return err
	}
	if err := fill.Copy(staging); err != nil {
		return err
	}
	if err := m.disarm(ctx, staging, fill.Owner); err != nil {
		return err
	}
	if err := syncFileSystem(m.store.dirOf(f.id)); err != nil {
		return err
	}

	m.sizes.forget(f.id)
	return m.store.putInPlace(f.id, staging)
}

func (f filler) removeStaging(ctx context.Context) {
	dir := f.manager.store.dirOf(f.id)
	entries, _ := os.ReadDir(dir) // what stays goes with the volume
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), stagingPrefix) {
			_ = f.manager.removeTree(ctx, filepath.Join(dir, e.Name()))
		}
	}
}

// putInPlace makes a directory the data of a volume. The kernel refuses that unless the old one is empty.
func (s *Store) putInPlace(id Identity, staging string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil {
		return err
	}

	err = syscall.Rename(staging, s.DataDir(id)) //archtest:ok it replaces a directory, which os.Rename refuses, and is synced below
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%s is a mount point or a link; mount the disk at %s instead, or put a file into it", s.DataDir(id), s.root)
	}
	if err != nil {
		return err
	}
	if err := durable.SyncDir(s.dirOf(id)); err != nil {
		return err
	}

	m.Filled = true
	return s.writeMarker(m)
}

type disarmRequest struct{ Owner *driver.Owner }

func (m *Manager) disarm(ctx context.Context, dir string, owner *driver.Owner) error {
	if err := disarm(dir, owner); !m.isForHelper(err) {
		return err
	}

	h := m.newHelper(false, dir)
	defer h.Close()
	_, err := helperrpc.CallJSON[none](ctx, h, methodDisarm, disarmRequest{owner})
	return err
}

// disarm takes from a tree that nothing writes to all that would give privileges on the host, and that a backup
// refuses: devices, setuid and setgid bits, and file capabilities. If owner is set, it gets all files.
func disarm(dir string, owner *driver.Owner) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}

		mode := info.Mode()
		if mode&(fs.ModeDevice|fs.ModeSocket) != 0 {
			return os.Remove(path)
		}
		if mode.IsRegular() && mode&(fs.ModeSetuid|fs.ModeSetgid) != 0 {
			if err := os.Chmod(path, mode.Perm()); err != nil {
				return err
			}
		}

		uid, gid, _ := fileowner.Of(info)
		if owner != nil {
			uid, gid = owner.UID, owner.GID
		}
		return os.Lchown(path, uid, gid) // it removes file capabilities, even if the owner stays
	})
}
