package config_test

import (
	"bytes"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func needRoot(t *testing.T) {
	t.Helper()
	if err := process.CanRunAs(65534, 65534); err != nil {
		t.Skipf("instances cannot have another user here: %v", err)
	}
}

// TestSupplementaryGroupsAreSaid gives this thread another user, who is in a group.
func TestSupplementaryGroupsAreSaid(t *testing.T) {
	needRoot(t)
	before, err := os.Getgroups()
	must(t, err)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	call := func(number, a, b, c uintptr) { // those of package unix change every thread
		if _, _, errno := unix.RawSyscall(number, a, b, c); errno != 0 {
			t.Error(errno)
		}
	}
	join := func(groups ...int) {
		list := make([]uint32, len(groups)+1)
		for k, g := range groups {
			list[k] = uint32(g)
		}
		call(unix.SYS_SETGROUPS, uintptr(len(groups)), uintptr(unsafe.Pointer(&list[0])), 0)
	}
	join(os.Getegid(), 4242)
	defer join(before...)
	const same = ^uintptr(0)
	call(unix.SYS_SETRESUID, same, 12345, same)
	defer call(unix.SYS_SETRESUID, same, 0, same)
	var log bytes.Buffer
	uid, gid, err := new(config.Config).ProcessUser(slog.New(slog.NewTextHandler(&log, nil)))
	if uid != 0 || gid != 0 || err != nil || !strings.Contains(log.String(), "uid=12345 groups=[4242]") {
		t.Errorf("got %d:%d, %v and the log %s", uid, gid, err, log.String())
	}
}

// TestRootWithoutCapabilitiesIsRefused takes them from this thread only.
func TestRootWithoutCapabilitiesIsRefused(t *testing.T) {
	needRoot(t)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var all [2]unix.CapUserData
	must(t, unix.Capget(&header, &all[0]))
	fewer := all
	fewer[0].Effective &^= 1<<unix.CAP_CHOWN | 1<<unix.CAP_KILL
	must(t, unix.Capset(&header, &fewer[0]))
	defer func() {
		if err := unix.Capset(&header, &all[0]); err != nil {
			t.Error(err)
		}
	}()
	uid, _, err := new(config.Config).ProcessUser(slog.New(slog.DiscardHandler))
	if fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), "as root without CAP_CHOWN, CAP_KILL") {
		t.Errorf("got uid %d, %v", uid, err)
	}
}
