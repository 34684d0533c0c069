//go:build linux

package process_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// refuse makes a system call fail in this process and its children, as systemd does it.
func refuse(call, errno uint32) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | errno},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}

	_, _, failure := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	if failure != 0 {
		return failure
	}
	return nil
}

// launchUnderFilter is a node that runs one instance to its end while a system call is
// refused. Its arguments are the call, the error, its directory and its cgroup.
func launchUnderFilter(args []string) int {
	call, _ := strconv.Atoi(args[0])
	errno, _ := strconv.Atoi(args[1])
	if err := refuse(uint32(call), uint32(errno)); err != nil {
		fmt.Println("no seccomp:", err)
		return 0
	}

	d, err := process.New(process.Config{Dir: args[2], Cgroup: args[3], SelfArgs: []string{helperArg}, PortMin: 21000, PortMax: 25999})
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer d.Close() //nolint:errcheck // the process ends

	ctx := context.Background()
	s := sample("a", "exit")
	s.Resources.MemoryMiB = 512
	if _, err := d.Start(ctx, s); err != nil {
		fmt.Printf("kind=%s unknown=%t: %v\n", fsm.KindOf(err), errors.Is(err, driver.ErrUnknownLaunch), err)
		return 0
	}

	end, _ := d.Wait(ctx, "a")
	log, _ := d.Logs(ctx, "a", driver.LogQuery{})
	fmt.Printf("%s, %s: %s", end.Limits, end.Reason(), log.Data)
	return 0
}

// underFilter returns what launchUnderFilter prints.
func underFilter(t *testing.T, call int, errno unix.Errno, cgroup string) string {
	t.Helper()
	self, err := os.Executable()
	must(t, err)

	out, err := spawn.CombinedOutput(exec.Command(self, helperArg, "seccomp", strconv.Itoa(call), strconv.Itoa(int(errno)), t.TempDir(), cgroup))
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if bytes.HasPrefix(out, []byte("no seccomp")) {
		t.Skipf("%s", out)
	}
	return string(out)
}

// The filter is real. A directory stands in for the delegated cgroup, which few machines that run tests have.
func TestALaunchSurvivesARefusedClone3(t *testing.T) {
	cgroup := t.TempDir()
	must(t, os.WriteFile(filepath.Join(cgroup, "cgroup.controllers"), []byte("cpu memory\n"), 0o644))
	out := underFilter(t, unix.SYS_CLONE3, unix.ENOSYS, cgroup)
	if !strings.HasPrefix(out, "cgroup v2, exit status 3") || !strings.HasSuffix(out, "bye\n") {
		t.Errorf("got %q", out)
	}

	joined, err := os.ReadFile(filepath.Join(cgroup, "paceline", "paceline-a", "cgroup.procs"))
	if err != nil || len(joined) == 0 {
		t.Errorf("the process was not moved into its cgroup: %q, %v", joined, err)
	}
}

func TestAnUnknownLaunchErrorBlamesTheNode(t *testing.T) {
	out := underFilter(t, unix.SYS_SETSID, unix.EPERM, "off")
	if want := fmt.Sprintf("kind=%s unknown=true", fsm.Unavailable); !strings.HasPrefix(out, want) {
		t.Errorf("got %q, want %q", out, want)
	}
}

func TestANULByteBlamesTheTemplate(t *testing.T) {
	s := sample("a", "exit")
	s.Environment = map[string]string{"KEY": "a\x00b"}
	_, err := open(t).Start(t.Context(), s)
	if fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), "--secret-file") {
		t.Errorf("got %v", err)
	}
}

func TestEachInstanceHasALastingTMPDIR(t *testing.T) {
	n := open(t, allowShell, func(c *process.Config) { c.Dir = filepath.Join(c.Dir, strings.Repeat("long", 30)) })
	n.run(t, shell("a", `echo kept > "$TMPDIR/file"; echo "$TMPDIR"; exec sleep 120`))
	temp := strings.TrimSpace(n.output(t, "a", "\n"))
	n.reopen(t)

	if _, err := os.Stat(filepath.Join(n.cfg.Dir, "a", "tmp", "file")); err != nil {
		t.Fatalf("TMPDIR is %q, and not in the instance's directory: %v", temp, err)
	}
	socket, err := net.Listen("unix", filepath.Join(temp, strings.Repeat("s", 46)))
	must(t, err)
	must(t, socket.Close())

	n.stop(t, "a")
	for _, path := range []string{temp, filepath.Join(n.cfg.Dir, "a", "tmp")} {
		if _, err := os.Lstat(path); err == nil {
			t.Errorf("%s outlives the instance", path)
		}
	}
}
