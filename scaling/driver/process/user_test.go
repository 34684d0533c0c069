//go:build linux

package process_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

const nobody = 65534

func needRoot(t *testing.T) {
	t.Helper()
	if err := process.CanRunAs(nobody, nobody); err != nil {
		t.Skipf("instances cannot have another user here: %v", err)
	}
}

// withoutCapabilities runs f with those only that a root node must have.
func withoutCapabilities(t *testing.T, f func()) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var all [2]unix.CapUserData
	must(t, unix.Capget(&header, &all[0]))
	fewer := all
	fewer[0].Effective = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID | 1<<unix.CAP_CHOWN | 1<<unix.CAP_KILL | 1<<unix.CAP_DAC_OVERRIDE
	fewer[1].Effective = 0
	must(t, unix.Capset(&header, &fewer[0]))
	defer func() {
		if err := unix.Capset(&header, &all[0]); err != nil {
			t.Error(err)
		}
	}()
	f()
}

func asNobody(c *process.Config) { c.UID, c.GID = nobody, nobody }

// showRights prints what an instance is, and uses what it should be able to.
func showRights() {
	b, _ := os.ReadFile("/proc/self/status")
	fmt.Print(string(b))
	fmt.Println("home:", os.WriteFile(filepath.Join(os.Getenv("HOME"), "file"), nil, 0o600))
	f, err := os.OpenFile("/dev/stdout", os.O_WRONLY|os.O_APPEND, 0)
	fmt.Println("stdout:", err)
	_ = f.Close()
}

// TestInstancesHaveNoPrivileges starts them from a directory that only this
// user may enter, as that of this test binary is as well.
func TestInstancesHaveNoPrivileges(t *testing.T) {
	before := privileges(t)
	for _, c := range []struct {
		name   string
		change func(*process.Config)
		id     int
	}{
		{"own user", func(*process.Config) {}, os.Getuid()},
		{"another user", asNobody, nobody},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.id == nobody {
				needRoot(t)
			}
			n := open(t, c.change)
			n.run(t, sample("a", "rights"))
			out := n.output(t, "a", "hello")
			got := strings.Split(strings.ReplaceAll(out, " \n", "\n"), "\n")
			want := []string{
				"CapInh:\t0000000000000000", "CapPrm:\t0000000000000000", "CapEff:\t0000000000000000", "CapAmb:\t0000000000000000",
				"NoNewPrivs:\t1", fmt.Sprintf("Uid:\t%[1]d\t%[1]d\t%[1]d\t%[1]d", c.id), "home: <nil>", "stdout: <nil>",
			}
			if c.id == nobody {
				want = append(want, "Gid:\t65534\t65534\t65534\t65534", "Groups:\t")
			}
			for _, line := range want {
				if !slices.Contains(got, line) {
					t.Errorf("lacks %q in\n%s", line, out)
				}
			}
		})
	}
	if after := privileges(t); !slices.Equal(after, before) {
		t.Errorf("the node had %q itself, and has %q", before, after)
	}
}

// privileges lists those of all threads of this process, each once.
func privileges(t *testing.T) []string {
	t.Helper()
	var list []string
	threads, _ := filepath.Glob("/proc/self/task/*/status")
	for _, file := range threads {
		b, _ := os.ReadFile(file) // a thread may have ended
		for line := range strings.Lines(string(b)) {
			if strings.HasPrefix(line, "Cap") || strings.HasPrefix(line, "NoNewPrivs") || strings.HasPrefix(line, "Uid") {
				list = append(list, line)
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// TestInstancesCannotSignalTheNode tries it on the thread that has the rights of
// their user for a moment.
func TestInstancesCannotSignalTheNode(t *testing.T) {
	needRoot(t)
	signal := func(tid int) error {
		cmd := exec.Command("/bin/sh", "-c", fmt.Sprintf("kill -0 %d", tid))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		return spawn.Run(cmd)
	}
	closed := t.TempDir()
	err := process.As(nobody, nobody, func() error {
		if _, err := os.ReadDir(closed); !errors.Is(err, os.ErrPermission) {
			t.Errorf("the thread has the rights of root: %v", err)
		}
		tid, done := unix.Gettid(), make(chan error)
		go func() { done <- signal(tid) }()
		return <-done
	})
	if _, ok := errors.AsType[*exec.ExitError](err); !ok {
		t.Errorf("uid %d may signal the node: %v", nobody, err)
	}
}

func TestPortsBelow1024(t *testing.T) {
	needRoot(t)
	n := open(t, asNobody)
	s := sample("a", "listen")
	for s.Port = 1023; s.Port > 0; s.Port-- {
		if l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", s.Port)); err == nil {
			_ = l.Close()
			break
		}
	}
	withoutCapabilities(t, func() {
		if b, _ := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start"); string(b) != "1024\n" {
			return
		}
		if _, err := n.Start(t.Context(), s); fsm.KindOf(err) != fsm.Forbidden || !strings.Contains(err.Error(), "requires CAP_NET_BIND_SERVICE") {
			t.Errorf("a node that may not use the port says %v", err)
		}
	})
	st := n.run(t, s)
	n.output(t, "a", "hello")
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", st.PID))
	if err != nil || !strings.Contains(string(status), "CapPrm:\t0000000000000400\n") {
		t.Errorf("it has other capabilities: %v\n%s", err, status)
	}
}

// outerDir returns the directory for temporary files that an instance works in.
func (n *node) outerDir(t *testing.T, id string) string {
	t.Helper()
	home, err := os.Readlink(filepath.Join(n.cfg.Dir, id, "work"))
	must(t, err)
	return filepath.Dir(home)
}

func TestAWorkingDirectoryElsewhereEndsWithItsInstance(t *testing.T) {
	needRoot(t)
	n := open(t, asNobody)
	first := n.run(t, sample("a", "serve"))
	outer := n.outerDir(t, "a")
	must(t, n.Close())
	n.intentOnly(t, "a")
	n.reopen(t)
	if st := n.run(t, sample("a", "serve")); st.PID != first.PID {
		t.Errorf("got %+v, want the process %d", st, first.PID)
	}
	n.stop(t, "a")
	if _, err := os.Stat(outer); !os.IsNotExist(err) {
		t.Errorf("%s is left: %v", outer, err)
	}
}

// publicDir makes a directory that every user may enter.
func publicDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "paceline-public")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	return dir
}

// failingCheck writes a check that says something and fails.
func failingCheck(t *testing.T, says string) string {
	t.Helper()
	file := filepath.Join(publicDir(t), "check")
	must(t, os.WriteFile(file, []byte("#!/bin/sh\n"+says+"\nexit 1\n"), 0o755))
	return file
}

// replaceHome puts a link to a directory of root in the place of an instance's own.
func replaceHome() {
	home := os.Getenv("HOME")
	fmt.Println("replaced:", os.Rename(home, home+"-old"), os.Symlink("/", home))
}

func TestChecksHaveTheUserOfTheProcess(t *testing.T) {
	needRoot(t)
	check := failingCheck(t, "id -u")
	n := open(t, asNobody, func(c *process.Config) { c.Allow = []string{check} })
	n.run(t, sample("a", "replace-home"))
	if out := n.output(t, "a", "hello"); strings.Contains(out, "<nil>") {
		t.Errorf("an instance can replace its working directory: %s", out)
	}
	if err := n.Exec(t.Context(), "a", []string{check}); err == nil || !strings.HasSuffix(err.Error(), ": 65534") {
		t.Errorf("a check of uid 65534 says: %v", err)
	}
}

// TestChecksOfEarlierVersionsKeepTheirRights adopts a process with those of the node.
func TestChecksOfEarlierVersionsKeepTheirRights(t *testing.T) {
	needRoot(t)
	check := failingCheck(t, "grep -E '^(Uid|Cap|NoNewPrivs)' /proc/self/status")
	must(t, os.Chmod(check, 0o700))
	n := open(t, func(c *process.Config) { c.Allow = []string{check} })
	n.run(t, sample("a", "exit"))
	n.wait(t, "a")
	must(t, n.Close())
	n.intentOnly(t, "a")
	old := exec.Command(os.Args[0], helperArg, "serve")
	old.Env = []string{"PACELINE_INSTANCE=a", "PACELINE_DIR=" + filepath.Join(n.cfg.Dir, "a", "work")}
	old.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	must(t, spawn.Start(old))
	asNobody(&n.cfg)
	n.reopen(t)
	want, _ := spawn.CombinedOutput(exec.Command(check))
	if err := n.Exec(t.Context(), "a", []string{check}); err == nil || !strings.HasSuffix(err.Error(), strings.TrimSpace(string(want))) {
		t.Errorf("got %v, want\n%s", err, want)
	}
}

// TestAnEmptiedDirectoryLeavesNoProcessElsewhere empties it while the working directory
// is in another one, and finds the process without the right to look at those of others.
func TestAnEmptiedDirectoryLeavesNoProcessElsewhere(t *testing.T) {
	needRoot(t)
	n := open(t, asNobody)
	st := n.run(t, sample("a", "serve"))
	outer := n.outerDir(t, "a")
	t.Cleanup(func() { _ = os.RemoveAll(outer) }) // nothing names it any more
	must(t, errors.Join(n.Close(), os.RemoveAll(n.cfg.Dir)))
	withoutCapabilities(t, func() { n.reopen(t) })
	drivertest.Eventually(t, "the end of the forgotten process", func() bool { return !lives(st.PID) })
}

func TestAWorkingDirectoryIsMadeAgain(t *testing.T) {
	needRoot(t)
	check := failingCheck(t, "test -w . && echo fine")
	n := open(t, asNobody, func(c *process.Config) { c.Allow = []string{check} })
	n.run(t, sample("a", "serve"))
	outer := n.outerDir(t, "a")
	must(t, os.RemoveAll(outer))
	if err := n.Exec(t.Context(), "a", []string{check}); err == nil || !strings.HasSuffix(err.Error(), ": fine") {
		t.Errorf("got %v", err)
	}
}

// TestTheDataDirectoryIsOpened starts a node on one that an earlier version has made.
func TestTheDataDirectoryIsOpened(t *testing.T) {
	needRoot(t)
	for _, c := range []struct {
		name string
		file os.FileMode
		mode os.FileMode
	}{
		{"closed files", 0o600, 0o711},
		{"an open file", 0o644, 0o700},
	} {
		t.Run(c.name, func(t *testing.T) {
			data := filepath.Join(publicDir(t), "data")
			must(t, os.Mkdir(data, 0o700))
			must(t, os.WriteFile(filepath.Join(data, "incarnation"), nil, c.file))
			n := open(t, asNobody, func(c *process.Config) { c.Dir = filepath.Join(data, "instances") })
			n.run(t, sample("a", "rights"))
			n.output(t, "a", "home: <nil>")
			info, err := os.Stat(data)
			if err != nil || info.Mode().Perm() != c.mode {
				t.Errorf("got %v, %v, want %v", info.Mode(), err, c.mode)
			}
			_, err = os.Readlink(filepath.Join(data, "instances", "a", "work"))
			if elsewhere := err == nil; elsewhere != (c.mode == 0o700) {
				t.Errorf("the working directory is elsewhere: %v", elsewhere)
			}
		})
	}
}

func TestAClosedProgramIsExplained(t *testing.T) {
	needRoot(t)
	base := publicDir(t)
	closed := filepath.Join(base, "closed")
	for path, mode := range map[string]os.FileMode{"closed/bin/app": 0o755, "own": 0o700} {
		path = filepath.Join(base, path)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, []byte("#!/bin/sh\n"), mode))
	}
	must(t, os.Chmod(closed, 0o700))
	n := open(t, asNobody, func(c *process.Config) { c.Allow = []string{base + "/", "/bin/true", "/usr/bin/true"} })
	n.run(t, sample("running", "serve"))
	for command, at := range map[string]string{closed + "/bin/app": closed, base + "/own": base + "/own"} {
		_, err := n.Start(t.Context(), driver.Spec{ID: "a", Term: 1, Command: command})
		for _, err := range []error{err, n.Exec(t.Context(), "running", []string{command})} {
			if fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), "permission denied on "+at+";") {
				t.Errorf("%s: got %v, want %s named", command, err, at)
			}
		}
	}
	if err := n.Exec(t.Context(), "running", []string{"/usr/bin/true"}); err != nil {
		t.Errorf("a check cannot run: %v", err)
	}
}

// TestInstancesOfTheNodesUserAreAdopted restarts a node that from now on runs
// instances as another user.
func TestInstancesOfTheNodesUserAreAdopted(t *testing.T) {
	needRoot(t)
	n := open(t, func(c *process.Config) { c.Allow = []string{"/bin/true", "/usr/bin/true"} })
	old := n.run(t, sample("old", "family"))
	family := children(n.output(t, "old", "hello"))
	asNobody(&n.cfg)
	n.reopen(t)
	if st := n.run(t, sample("old", "family")); st.PID != old.PID || !st.Adopted {
		t.Errorf("got %+v, want the process %d", st, old.PID)
	}
	if err := n.Exec(t.Context(), "old", []string{"/usr/bin/true"}); err != nil {
		t.Errorf("its check cannot run any more: %v", err)
	}
	n.serve(t, "new")
	current, next := n.OtherUsers()
	if uid, has := current["old"]; !has || uid != 0 || len(current) != 1 || next != n.cfg.UID {
		t.Errorf("other users: %v, next %d", current, next)
	}
	_, err := n.Stop(t.Context(), "old", driver.StopSpec{Term: 1}) // the children ignore SIGTERM
	must(t, err)
	for _, pid := range family {
		drivertest.Eventually(t, fmt.Sprintf("the end of child %d", pid), func() bool { return !lives(pid) })
	}
}

func TestVariablesThatLoadCode(t *testing.T) {
	var log bytes.Buffer
	n := open(t, func(c *process.Config) {
		c.AllowEnv, c.Logger = []string{"ENV"}, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
	s := sample("a", "env")
	s.Environment, s.AllowedEnv = map[string]string{"ENV": "/x", "PERL5LIB": "/x"}, []string{"ENV", "PERL5LIB"}
	if _, err := n.Start(t.Context(), s); fsm.KindOf(err) != fsm.Forbidden || !strings.Contains(err.Error(), `"PERL5LIB"`) {
		t.Errorf("another node has allowed it, and this one gives %v", err)
	}
	for _, name := range []string{"SHELLOPTS", "PS4", "LUA_INIT_5_4", "LUA_CPATH_5_3", "ERL_AFLAGS", "OPENJ9_JAVA_OPTIONS", "CORECLR_PROFILER_PATH"} {
		other := sample("b", "env")
		other.Environment, other.AllowedEnv = map[string]string{name: "/x", "LUA_OTHER": "1"}, []string{name, "LUA_OTHER"}
		if _, err := n.Start(t.Context(), other); fsm.KindOf(err) != fsm.Forbidden || !strings.Contains(err.Error(), `"`+name+`"`) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	s.AllowedEnv = nil // as in versions from before the check
	n.run(t, s)
	n.output(t, "a", "PERL5LIB=/x")
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "variable=PERL5LIB") {
		t.Errorf("got the warnings %q", got)
	}
}
