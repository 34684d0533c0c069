//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// releaseFleet is a fleet whose nodes each run either a release or the binary under test.
// A node keeps the command line that it had with the release.
type releaseFleet struct {
	*fleet
	from release.Release
	old  string // the release's binary
}

// building keeps parallel tests from compiling the same packages at once.
var building sync.Mutex

// releaseBinary returns a release's binary. A build takes minutes, so it skips the test before the nightly tier, and also where
// git history is missing. Call it before any costly set-up, and name the test in UPGRADES of .ci/nightly.sh.
func releaseBinary(t *testing.T, r release.Release) string {
	t.Helper()
	full(t)

	building.Lock()
	defer building.Unlock()

	bin, err := r.Binary(t.Context())
	if errors.Is(err, release.ErrNoHistory) {
		t.Skip(err)
	}
	must(t, err)
	return bin
}

// newReleaseFleet lays out n nodes with flags that the release knows. It starts none.
func newReleaseFleet(t *testing.T, from release.Release, n int, flags ...string) *releaseFleet {
	t.Helper()
	f := &releaseFleet{fleet: newFleet(t, n, flags...), from: from}
	f.layOut()
	return f
}

func (f *releaseFleet) layOut() {
	for _, n := range f.nodes {
		n.argv = append([]string{
			"agent", "--name", n.name, "--zone", n.zone, "--data-dir", n.dir, "--label", "rack=" + n.name,
			"--api-addr", n.api(), "--peer-addr", n.peer(), "--gossip-addr", n.gossip(), "--traffic-addr", n.traffic(),
			"--bootstrap-expect", fmt.Sprint(f.expect), "--join", f.joins(), "--allow", "/bin/sh",
			"--cpu", "16", "--memory", "16384", "--evaluation-interval", "1s", "--log-format", "text",
		}, f.flags...)
		if f.secured() {
			n.argv = append(n.argv, "--allow-artifacts", "--cluster-key-file", f.path("cluster.key"))
		}
		if f.hasOperations() {
			n.argv = append(n.argv, f.operationsFlags(n)...)
		}
	}
}

// secured reports whether the release has all that came with the second one: keys, tokens,
// secrets, artifacts, keyspaces, rollouts, runs, history and the audit trail.
func (f *releaseFleet) secured() bool { return f.from.Level >= fsm.LevelCanaries }

// path returns that of a file beside the nodes' directories.
func (f *fleet) path(name string) string { return filepath.Join(f.dir, name) }

func (f *fleet) writeFile(name, text string) {
	f.t.Helper()
	must(f.t, os.MkdirAll(filepath.Dir(f.path(name)), 0o755))
	must(f.t, os.WriteFile(f.path(name), []byte(text), 0o755))
}

func (f *fleet) readFile(name string) string {
	f.t.Helper()
	b, err := os.ReadFile(f.path(name))
	must(f.t, err)
	return string(b)
}

// startOld starts every node with the release's binary.
func (f *releaseFleet) startOld(bin string) {
	f.t.Helper()
	f.old = bin
	if f.secured() {
		f.mustRun(f.old, "keygen cluster.key")
	}

	for _, n := range f.nodes {
		n.binary = bin
		n.start()
	}
	f.whole()
}

// startNew starts a node with the binary under test.
func (f *releaseFleet) startNew(n *node) {
	f.t.Helper()
	n.binary = ""
	n.start()
}

// isOld reports whether a node was last started with a release's binary.
func (n *node) isOld() bool { return n.binary != "" }

// present is the binary under test.
func present() string {
	bin, _ := filepath.Abs(os.Getenv(binEnv))
	return bin
}

// invocation is one run of a command-line client, in the fleet's directory.
type invocation struct {
	bin   string
	line  string // arguments, separated by spaces
	args  []string
	input string
	env   []string
}

// invoke returns a command's standard output, and an error with all its output unless it exits with 0.
func (f *fleet) invoke(c invocation) (string, error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 4*settleDeadline)
	defer cancel()

	var endpoints []string
	for _, n := range alive(f.nodes) {
		endpoints = append(endpoints, n.api())
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, c.bin, append(strings.Fields(c.line), c.args...)...)
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = f.dir, strings.NewReader(c.input), &stdout, &stderr
	cmd.Env = append(append(environment(), "PACELINE_ENDPOINTS="+strings.Join(endpoints, ",")), c.env...)

	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("paceline %s: %w\n%s%s", c.line, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

func (f *fleet) mustInvoke(c invocation) string {
	f.t.Helper()
	out, err := f.invoke(c)
	must(f.t, err)
	return out
}

// mustRun runs a command line that has to succeed; args are further arguments with spaces in them.
func (f *fleet) mustRun(bin, line string, args ...string) string {
	f.t.Helper()
	return f.mustInvoke(invocation{bin: bin, line: line, args: args})
}

// call sends a request to the node's API, and repeats it as the Go client does.
func (n *node) call(method, path, body string, opts ...client.Option) (*client.Answer, error) {
	ctx, cancel := n.ctx(settleDeadline)
	defer cancel()
	return n.cli().Raw(ctx, method, path, []byte(body), opts...)
}

// state returns the replicated state, as a backup has it.
func (n *node) state() (*fsm.State, error) {
	answer, err := n.call(http.MethodGet, "/v1/cluster/snapshot", "")
	if err != nil {
		return nil, err
	}
	return fsm.ReadSnapshot(bytes.NewReader(answer.Body))
}

// compactLog restores the cluster's own backup, after which each node writes a Raft snapshot.
func (f *releaseFleet) compactLog() {
	f.t.Helper()
	f.mustRun(f.old, "cluster snapshot save compact.snapshot")
	f.mustRun(f.old, "cluster snapshot restore compact.snapshot --yes")
	must(f.t, os.Remove(f.path("compact.snapshot")))

	eventually(f.t, settleDeadline, "Raft snapshots", func() error {
		for _, n := range f.nodes {
			if found, _ := filepath.Glob(filepath.Join(n.dir, "raft", "snapshots", "*[0-9]")); len(found) == 0 {
				return fmt.Errorf("%s has none", n.name)
			}
		}
		return nil
	})
	f.whole()
}
