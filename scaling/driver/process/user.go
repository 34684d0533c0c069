//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

// needed are the capabilities without which a node cannot run instances as
// another user, and stop and clear up after them.
var needed = []struct {
	name string
	bit  int
}{
	{"CAP_SETUID", unix.CAP_SETUID},
	{"CAP_SETGID", unix.CAP_SETGID},
	{"CAP_CHOWN", unix.CAP_CHOWN},
	{"CAP_KILL", unix.CAP_KILL},
	{"CAP_DAC_OVERRIDE", unix.CAP_DAC_OVERRIDE},
}

// CanRunAs says what keeps this process from running instances as a user; nil
// if nothing does.
func CanRunAs(uid, gid int) error {
	if os.Geteuid() != 0 {
		return errors.New("this node does not run as root")
	}
	own, err := capabilities()
	if err != nil {
		return err
	}
	var missing []string
	for _, c := range needed {
		if own[0].Effective&(1<<c.bit) == 0 {
			missing = append(missing, c.name)
		}
	}
	if missing != nil {
		return fmt.Errorf("this node runs as root without %s", strings.Join(missing, ", "))
	}
	if err := as(uid, gid, func() error { return nil }); err != nil {
		return fmt.Errorf("this node cannot switch to uid %d: %w", uid, err) // a user namespace without it
	}
	return nil
}

// capabilities returns those of the calling thread.
func capabilities() (set [2]unix.CapUserData, err error) {
	err = unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &set[0])
	return set, err
}

// onThread runs f on a thread that ends with it. What f changes of the thread's
// rights holds for f and for the processes that f starts, not for the node.
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends
		if unix.Gettid() != os.Getpid() {
			done <- f()
			return
		}
		err := onThread(f) // the main thread does not end; another one is taken while it is locked
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}

// as runs f with the rights of another user. The thread's real and saved user stay
// the node's: whoever has those may signal the thread, and so end the node.
func as(uid, gid int, f func() error) error {
	return onThread(func() error {
		const same = ^uintptr(0)
		for _, call := range [][4]uintptr{
			{unix.SYS_SETGROUPS}, {unix.SYS_SETRESGID, same, uintptr(gid), same}, {unix.SYS_SETRESUID, same, uintptr(uid), same},
		} {
			// Not those of package syscall, which change every thread.
			if _, _, errno := unix.RawSyscall(call[0], call[1], call[2], call[3]); errno != 0 {
				return errno
			}
		}
		return f()
	})
}

// user is whom an instance runs as.
type user struct {
	uid, gid int
	// privileged is the node's user with all rights that the node has, as instances
	// of earlier versions have it.
	privileged bool
}

// user returns that of new instances.
func (c Config) user() user {
	if c.UID == 0 && c.GID == 0 {
		return user{uid: os.Geteuid(), gid: os.Getegid()}
	}
	return user{uid: c.UID, gid: c.GID}
}

// own reports whether it is the node's.
func (u user) own() bool { return u.uid == os.Geteuid() }

// userOf returns the user of an instance as the kernel knows it. An instance can
// replace its files, and so choose their owner, but not its user.
func userOf(r record) (u user, err error) {
	status, err := os.ReadFile("/proc/" + strconv.Itoa(r.PID) + "/status")
	if err != nil || !exists(r.PID, r.Start) {
		return u, errNoProc
	}
	for name, id := range map[string]*int{"Uid": &u.uid, "Gid": &u.gid} {
		_, value, _ := strings.Cut(string(status), "\n"+name+":")
		if _, err := fmt.Sscan(value, id); err != nil {
			return u, fmt.Errorf("read the %s of process %d: %w", name, r.PID, err)
		}
	}
	u.privileged = u.own() && strings.Contains(string(status), "\nNoNewPrivs:\t0\n")
	return u, nil
}

// start has f start a process as a user. Unless that is privileged, the process gets
// no capabilities but that for ports below 1024, if the attributes ask for it, and
// neither it nor its children gain any by executing a program (no_new_privs). The
// confinement holds for all of them.
func (u user) start(attr *syscall.SysProcAttr, c *confinement, f func() error) error {
	if u.privileged {
		return f()
	}
	return onThread(func() error {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return fmt.Errorf("set no_new_privs: %w", err)
		}
		all, err := capabilities()
		if err != nil {
			return err
		}
		var kept [2]unix.CapUserData
		if !u.own() {
			attr.Credential = &syscall.Credential{Uid: uint32(u.uid), Gid: uint32(u.gid)}
			kept = all // the change of the user needs these, and ends them
			kept[0].Inheritable, kept[1].Inheritable = 0, 0
		}
		if bind := all[0].Permitted & (1 << unix.CAP_NET_BIND_SERVICE); bind == 0 {
			attr.AmbientCaps = nil // this machine gives such ports to everybody, or the launch was refused
		} else if attr.AmbientCaps != nil {
			kept[0].Permitted |= bind
		}
		if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &kept[0]); err != nil {
			return fmt.Errorf("drop capabilities: %w", err)
		}
		if err := c.enter(); err != nil {
			return err
		}
		return f()
	})
}

// asOwner runs f, and runs it again as the user that a process's file in /proc
// belongs to if this node is not allowed to: root in a container has few
// capabilities.
func asOwner(file string, f func() error) error {
	err := f()
	if !errors.Is(err, os.ErrPermission) || os.Geteuid() != 0 {
		return err
	}
	var st unix.Stat_t
	if unix.Stat(file, &st) != nil || st.Uid == 0 {
		return err
	}
	return as(int(st.Uid), int(st.Gid), f)
}

// barrier returns the first part of a path that keeps a user from it, "" if
// nothing does.
func (u user) barrier(path string, mode uint32) (first string) {
	if u.own() {
		return ""
	}
	err := as(u.uid, u.gid, func() error {
		for ; ; path, mode = filepath.Dir(path), unix.X_OK {
			if unix.Faccessat(unix.AT_FDCWD, path, mode, unix.AT_EACCESS) != nil {
				first = path
			}
			if path == filepath.Dir(path) {
				return nil
			}
		}
	})
	if err != nil {
		return path
	}
	return first
}

// openData lets the instances' user pass through the node's data directory, which
// earlier versions have closed, if nothing else in it is open to others. It returns
// what still keeps that user from the driver's directory, "" for nothing.
func (c Config) openData() (closed string) {
	data := filepath.Dir(c.Dir)
	closed = c.user().barrier(c.Dir, unix.X_OK)
	if closed != data {
		return closed
	}
	entries, err := os.ReadDir(data)
	if err != nil {
		return closed
	}
	for _, e := range entries {
		info, err := e.Info()
		isForInstances := slices.Contains([]string{filepath.Base(c.Dir), filepath.Base(c.Unpacked), filepath.Base(c.Volumes)}, e.Name())
		if err != nil || (info.Mode().Perm()&0o077 != 0 && !isForInstances) {
			return closed
		}
	}
	if err := os.Chmod(data, 0o711); err != nil {
		return closed
	}
	return c.user().barrier(c.Dir, unix.X_OK)
}

// checkReadable refuses a program that an instance's user cannot read and
// execute, and names what stands in the way.
func (u user) checkReadable(command, file string) error {
	at := u.barrier(file, unix.R_OK|unix.X_OK)
	if at == "" {
		return nil
	}
	if at == ownBinary {
		at, _ = os.Executable()
		file = at
	}
	wayOut := "chmod o+rx " + at
	if at != file {
		wayOut = "install the program in a world-readable directory such as /usr/local/bin, or chmod o+x " + at
	}
	// Few see the hint of a failed launch, so it stands in the message.
	return fsm.Errorf(fsm.Invalid, "command", command, "cannot be run by the instance's user (uid %d): permission denied on %s; %s", u.uid, at, wayOut)
}

// openTemp returns a directory for temporary files that a user can reach.
func (u user) openTemp() string {
	for _, dir := range []string{os.TempDir(), "/var/tmp"} {
		if u.barrier(dir, unix.X_OK) == "" {
			return dir
		}
	}
	return "/tmp"
}
