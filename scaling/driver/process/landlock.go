//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Instances of one user could read each other's files and environment, and the node's if
// it has that user, too. Landlock keeps them apart: an instance may use the whole machine
// but the private directories, of which only its own part is open to it.
//
// Landlock can only permit. So each entry on the way to a private directory is permitted,
// and the directory itself is left out. What is made in the directories on that way later
// is out of reach as well; where instances could make files there themselves, they are
// therefore not confined.

// confinement is the set of rules for one instance.
type confinement struct {
	fd int
	// rights are all that the rules decide about.
	rights uint64
}

const (
	landlockFiles = unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_WRITE_FILE | unix.LANDLOCK_ACCESS_FS_TRUNCATE
	// With these an instance of the node's user could replace the program of another.
	landlockEntries = unix.LANDLOCK_ACCESS_FS_REMOVE_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_FILE | unix.LANDLOCK_ACCESS_FS_MAKE_DIR |
		unix.LANDLOCK_ACCESS_FS_MAKE_REG | unix.LANDLOCK_ACCESS_FS_MAKE_SYM | unix.LANDLOCK_ACCESS_FS_MAKE_FIFO | unix.LANDLOCK_ACCESS_FS_MAKE_SOCK
	// Since version 2 of Landlock, files can be moved between directories if both permit it.
	landlockDirs        = landlockFiles | landlockEntries | unix.LANDLOCK_ACCESS_FS_REFER
	landlockSignals     = 1 << 1 // to processes outside; since version 6
	landlockGetABI      = 1
	landlockSignalABI   = 6
	landlockTruncateABI = 3
	landlockReferABI    = 2
)

// landlockABI is the version of Landlock that the kernel has, 0 for none.
func landlockABI() int {
	v, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, landlockGetABI)
	if errno != 0 {
		return 0
	}
	return int(v)
}

// private lists the directories that instances are kept out of, and says why it is none.
func (c Config) private(secrets string) (dirs []string, why error) {
	if landlockABI() < landlockReferABI {
		return nil, errors.New("the kernel does not support Landlock (Linux 5.19 or later is required)")
	}
	for _, dir := range c.Private {
		dir, err := filepath.EvalSymlinks(dir)
		if err != nil {
			return nil, err
		}
		if open := c.user().writableAbove(dir); open != "" {
			return nil, fmt.Errorf("the data directory is inside %s, which instances can write to; use a separate directory such as /var/lib/paceline", open)
		}
		dirs = append(dirs, dir)
	}
	if len(dirs) > 0 && secrets != memoryDir {
		dirs = append(dirs, secrets)
	}
	return dirs, nil
}

// Exposes reports whether instances can read a file because they have the node's user and Landlock does not hide it.
func (d *Driver) Exposes(file string) bool { return d.cfg.user().own() && !isBelow(file, d.private) }

// isBelow reports whether a file, with links followed, is one of some directories or lies below one.
func isBelow(file string, dirs []string) bool {
	file, err := filepath.Abs(file)
	if err == nil {
		file, err = filepath.EvalSymlinks(file)
	}
	return err == nil && slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(file+"/", dir+"/") })
}

// writableAbove returns a directory above another one in which a user may make files.
func (u user) writableAbove(dir string) (found string) {
	look := func() error {
		for dir != "/" && found == "" {
			if dir = filepath.Dir(dir); unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS) == nil {
				found = dir
			}
		}
		return nil
	}
	if u.own() {
		_ = look()
		return found
	}
	if err := as(u.uid, u.gid, look); err != nil {
		return dir
	}
	return found
}

// confine makes the rules for an instance that has some paths below the private
// directories for itself, and may read an artifact; nil if there are none.
func (d *Driver) confine(artifact string, own ...string) (*confinement, error) {
	if len(d.private) == 0 {
		return nil, nil
	}
	attr := struct{ files, net, scoped uint64 }{files: landlockDirs}
	if landlockABI() < landlockTruncateABI {
		attr.files &^= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	size := unsafe.Sizeof(attr.files)
	if landlockABI() >= landlockSignalABI {
		attr.scoped, size = landlockSignals, unsafe.Sizeof(attr)
	}
	fd, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)), size, 0)
	if errno != 0 {
		return nil, fmt.Errorf("create Landlock ruleset: %w", errno)
	}
	c := &confinement{int(fd), attr.files}
	if artifact != "" {
		c.permit(artifact, unix.LANDLOCK_ACCESS_FS_READ_FILE)
	}
	for _, path := range own {
		c.permit(path, c.rights)
	}

	volumes := d.cfg.volumeDirs()
	for _, path := range d.cfg.Allow { // programs may lie there, too
		resolved, err := filepath.EvalSymlinks(path)
		if err == nil && !isBelow(resolved, volumes) {
			c.permitAllBut(resolved, volumes)
		}
	}
	c.permitAllBut("/", slices.Concat(d.private, volumes))
	return c, nil
}

// volumeDirs returns where the node's volumes are or will be, and the other disk if that is a link to one.
func (c Config) volumeDirs() (dirs []string) {
	if c.Volumes == "" {
		return nil
	}

	parent, err := filepath.EvalSymlinks(filepath.Dir(c.Volumes))
	if err == nil {
		dirs = append(dirs, filepath.Join(parent, filepath.Base(c.Volumes)))
	}
	resolved, err := filepath.EvalSymlinks(c.Volumes)
	if err == nil {
		dirs = append(dirs, resolved)
	}
	return dirs
}

// ownPaths are what an instance has below the private directories. Only the node's own links are followed:
// an instance may be able to replace the directory at which one points with a link to another's.
func (i *instance) ownPaths() []string {
	paths := []string{homeOf(i.dir), filepath.Join(i.dir, tempDir), outputPath(i.dir)}

	secrets, err := os.Readlink(filepath.Join(i.dir, secretsLink))
	if err == nil {
		paths = append(paths, secrets)
	}

	for _, v := range i.record().Volumes {
		paths = append(paths, v.Dir)
	}
	return paths
}

// permitAllBut permits everything below a directory except some directories.
func (c *confinement) permitAllBut(dir string, private []string) {
	if slices.Contains(private, dir) {
		return
	}
	if !slices.ContainsFunc(private, func(p string) bool { return strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/") }) {
		c.permit(dir, c.rights)
		return
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		c.permitAllBut(filepath.Join(dir, e.Name()), private)
	}
}

// permit opens a path to the instance. One that is gone needs no rule.
func (c *confinement) permit(path string, rights uint64) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd) //nolint:errcheck // it was only looked up
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return
	}
	rule := unix.LandlockPathBeneathAttr{Allowed_access: rights & landlockFiles, Parent_fd: int32(fd)}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		rule.Allowed_access = rights
	}
	_, _, _ = unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, uintptr(c.fd), unix.LANDLOCK_RULE_PATH_BENEATH, uintptr(unsafe.Pointer(&rule)), 0, 0, 0)
}

// enter binds the calling thread, and what it starts, to the rules for ever.
func (c *confinement) enter() error {
	if c == nil {
		return nil
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, uintptr(c.fd), 0, 0); errno != 0 {
		return fmt.Errorf("apply Landlock ruleset: %w", errno)
	}
	return nil
}

func (c *confinement) close() {
	if c != nil {
		_ = unix.Close(c.fd)
	}
}
