//go:build linux

package e2e_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

func runTool(t testing.TB, argv ...string) string {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(argv, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// turnReadOnly makes the kernel find an error in a node's file system, which then refuses all writes.
func turnReadOnly(t testing.TB, n *node) {
	t.Helper()
	runTool(t, "mount", "-o", "remount,errors=remount-ro", n.dir)
	device := filepath.Base(runTool(t, "findmnt", "-n", "-o", "SOURCE", n.dir))
	must(t, os.WriteFile(filepath.Join("/sys/fs/ext4", device, "trigger_fs_error"), []byte("test"), 0))

	if err := os.WriteFile(filepath.Join(n.dir, "written"), nil, 0o600); !errors.Is(err, syscall.EROFS) {
		t.Fatalf("a write gives %v", err)
	}
}

// serveOnEachNode deploys the group web with a route, and three instances.
func (f *fleet) serveOnEachNode() {
	f.t.Helper()
	f.cli("deploy", "web", "--command", fsm.SampleCommand, "--route", "--min", "3", "--check", "tcp", "--check-timeout", "5s", "--watch", "0")
	f.converged("web")
}

// TestReadOnlyDisk takes a disk away under a leader and a follower. The node's proxy must serve through an election, the crash of
// its own instance, and the replacement of all others.
func TestReadOnlyDisk(t *testing.T) {
	full(t)
	needs(t, "findmnt")
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			f := loopFleet(t, 3)
			f.serveOnEachNode()
			faulty := f.leader()
			if role == "follower" {
				faulty = f.others(faulty)[0]
			}
			healthy := f.others(faulty)
			c := f.client(healthy...)

			f.withoutFailures([]*node{faulty}, getOK("/"), func() {
				turnReadOnly(t, faulty)
				mustPut(t, c, "after", "the failure")
				f.transferAmong(healthy)
				statusNames(t, f.nodes, about(faulty.name, "disk_stalled"))
			})
			must(t, faulty.complains("read-only file system"))

			before := f.active("web")
			own := before[slices.IndexFunc(before, func(i fsm.Instance) bool { return i.Node == faulty.name })]
			must(t, syscall.Kill(own.PID, syscall.SIGKILL))
			f.vacated("web", faulty)

			out, code := paceline(t.Context(), "-e", faulty.api(), "-e", healthy[0].api(), "group", "restart", "web")
			if code != 0 {
				t.Fatalf("a restart of the group, first asked of the node: exit status %d: %s", code, out)
			}
			eventually(t, settleDeadline, "a response from a new instance", func() error { return getOK("/")(t.Context(), faulty) })

			f.cli("node", "leave", faulty.name)
			if code := faulty.gone(); code != 0 {
				t.Errorf("after leaving, it has exited with %d", code)
			}
		})
	}
}

// transferAmong makes the other one of two nodes the leader.
func (f *fleet) transferAmong(two []*node) {
	f.t.Helper()
	leader := f.leaderAmong(two...)
	eventually(f.t, settleDeadline, "an election", func() error {
		if f.leaderAmong(two...) != leader {
			return nil
		}
		out, _ := paceline(f.t.Context(), "-e", leader.api(), "cluster", "transfer-leadership")
		return errors.New(out)
	})
}

// TestNodeReturnsWithItsDisk makes the file with term and vote immutable for one election. The same process must rejoin.
func TestNodeReturnsWithItsDisk(t *testing.T) {
	full(t)
	needs(t, "chattr")
	f := loopFleet(t, 3)
	faulty := f.others(f.leader())[0]
	file := filepath.Join(faulty.dir, "raft", "raft.db")

	runTool(t, "chattr", "+i", file)
	f.transferAmong(f.others(faulty))
	mustPut(t, f.client(f.others(faulty)...), "during", "the failure")
	f.awaitConditions(faulty, fsm.ConditionDiskStalled)
	time.Sleep(5 * time.Second) //archtest:ok the length of the fault, during which the other files are writable

	runTool(t, "chattr", "-i", file)
	f.whole()
	f.equalStates()
	f.awaitConditions(faulty)
}

// limitMemory makes a node start in a cgroup with a limit and without swap.
func (n *node) limitMemory(mib int) *harness.MemoryLimit {
	n.f.t.Helper()
	limit := n.f.memoryLimit(n.name, mib)
	n.under = limit.Command()
	return limit
}

// memoryLimit creates a cgroup that lasts as long as the test.
func (f *fleet) memoryLimit(name string, mib int) *harness.MemoryLimit {
	f.t.Helper()
	limit, err := harness.NewMemoryLimit(filepath.Base(f.dir)+"-"+name, mib)
	if err != nil {
		f.t.Skip(err)
	}

	f.t.Cleanup(func() {
		f.shutDown()
		must(f.t, limit.Remove())
	})
	return limit
}

// forkingHog wants 480 MiB in processes that are each smaller than an agent.
const forkingHog = `
import os, time
parent_ended, held = os.pipe()
for _ in range(80):
    if os.fork() == 0:
        os.close(held)
        block = b"x" * (6 << 20)
        os.read(parent_ended, 1)
        os._exit(0)
    time.sleep(0.05)
print("all forked", flush=True)
time.sleep(600)
`

// TestAgentOutlivesOutOfMemory runs a program without a memory limit on a machine that is too small for it.
func TestAgentOutlivesOutOfMemory(t *testing.T) {
	full(t)
	needs(t, python)
	const machineMiB = 256

	f := newFleet(t, 1, "--allow", python, "--pressure-after", "1s")
	n := f.nodes[0]
	n.limitMemory(machineMiB)
	f.startAll()
	f.whole()

	declare(t, f, "hog", 1, 1, fsm.Template{Driver: "process", Command: python, Args: []string{"-c", forkingHog}})
	eventually(t, settleDeadline, "the end of the forks", func() error {
		if !n.runs() {
			t.Fatal("the agent was killed")
		}
		if out, _ := paceline(t.Context(), "-e", n.api(), "logs", "hog"); !strings.Contains(out, "all forked") {
			return errors.New(out)
		}
		return nil
	})

	awaitStatus(t, "named", settleDeadline, f.nodes, about(n.name, "memory_pressure").named)
	usage, err := n.cli().ListNodeUsage(t.Context())
	must(t, err)
	if total := usage.Items[0].Measured.MemoryTotalBytes; total != machineMiB<<20 {
		t.Errorf("the machine has %d bytes", total)
	}
}

// TestUsageIsShown asks one node for what another one and its instance use.
func TestUsageIsShown(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 2)
	reserving := steady()
	reserving.Resources.MemoryMiB = 300
	reserving.Name = "web"
	define(t, f, reserving, fsm.Group{Name: "web", Template: "web", EveryNode: true})

	cells := regexp.MustCompile(`300\.0 MiB +[\d.]+ CPU, [1-9][\d.]* [MG]iB`)
	for _, command := range []string{"node list", "instance list -o wide"} {
		eventually(t, settleDeadline, "two measured rows in "+command, func() error {
			out, _ := paceline(t.Context(), append(strings.Fields(command), "-e", f.nodes[0].api())...)
			if len(cells.FindAllString(out, -1)) != 2 {
				return errors.New(out)
			}
			t.Log("\n" + out)
			return nil
		})
	}

	one := f.active("web")[0]
	page, err := f.any().ListInstanceUsage(t.Context(), client.WithFilter("id", one.ID))
	must(t, err)
	if len(page.Items) != 1 || page.Items[0].Node != one.Node {
		t.Errorf("got %+v", page.Items)
	}
}
