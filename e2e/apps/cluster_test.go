//go:build linux

package apps_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// cleanupTime bounds the graceful part of the cleanup.
const cleanupTime = 45 * time.Second

// prelude starts every script. It fits deploys to a busy machine, and to a test's patience.
const prelude = `set -eu -o pipefail
paceline() {
  if [[ $1 == deploy ]]; then set -- "$@" --check-timeout 30s --check-grace 3m --bake 1s; fi
  "$BINARY" "$@"
}
`

// cluster is three real nodes, and a directory with a copy of the examples.
type cluster struct {
	t      *testing.T
	ctx    context.Context
	dir    string
	binary string
	nodes  []*node
	api    *client.Client
	host   *harness.Cluster // has the processes and the directory
}

type node struct {
	name    string
	ip      string
	flags   []string // in addition to those of all nodes
	gid     uint32   // its process's group, by which a packet filter can tell its connections; 0 for the test's own
	process *harness.Process
}

func (n *node) api() string     { return harness.OnIP(n.ip).API() }
func (n *node) gossip() string  { return harness.OnIP(n.ip).Gossip() }
func (n *node) traffic() string { return harness.OnIP(n.ip).Traffic() }

func startCluster(ctx context.Context, t *testing.T) *cluster {
	c := newCluster(ctx, t)
	c.startNodes()
	return c
}

// newCluster prepares a cluster whose nodes do not run yet.
func newCluster(ctx context.Context, t *testing.T) *cluster {
	// Nodes isolate their instances only if the data directory is outside /tmp, which takes root.
	dir, err := os.MkdirTemp("/var/lib", "paceline-apps-")
	if err != nil {
		dir, err = os.MkdirTemp("", "paceline-apps-")
	}
	must(t, err)
	c := &cluster{t: t, ctx: ctx, dir: dir, host: harness.NewClusterIn(t, dir)}
	c.host.LogLines = 150

	must(t, os.CopyFS(filepath.Join(dir, "examples"), os.DirFS("../../examples")))
	c.binary, err = harness.Binary(dir)
	must(t, err)

	must(t, harness.AdoptOrphans())
	t.Cleanup(func() { must(t, harness.KillDescendants()) })

	for _, name := range []string{"n1", "n2", "n3"} {
		c.nodes = append(c.nodes, &node{name: name, ip: harness.FreeIP(t)})
	}
	c.api, err = client.New(client.Config{Endpoints: c.addresses((*node).api)})
	must(t, err)
	return c
}

func (c *cluster) startNodes() {
	for _, n := range c.nodes {
		c.startNode(n)
	}
	c.t.Cleanup(c.deleteGroups)

	for _, n := range c.nodes {
		c.awaitNode(n, 0)
	}
}

func (c *cluster) addresses(of func(*node) string) []string {
	var list []string
	for _, n := range c.nodes {
		list = append(list, of(n))
	}
	return list
}

// environment has nothing of the user's, such as a login, an HTTP proxy or another Python.
func (c *cluster) environment() []string {
	return append(c.host.Outside.Environment(), "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME="+filepath.Join(c.dir, "home"))
}

func (c *cluster) dataDir(n *node) string { return filepath.Join(c.dir, n.name) }

func (c *cluster) startNode(n *node) {
	args := harness.AgentArgs(n.name, c.dataDir(n), harness.OnIP(n.ip),
		"--bootstrap-expect", "3", "--join", strings.Join(c.addresses((*node).gossip), ","),
		"--open-api", "--profile", "wan", "--shutdown-delay", "3s", "--log-format", "text", "--access-log", "0.0001",
		"--allow-artifacts", "--allow", "/usr/bin/python3", "--allow", "/usr/bin/node",
	)

	cmd := exec.Command(c.binary, append(args, n.flags...)...)
	if n.gid != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Gid: n.gid}}
	}
	n.process = c.start(n.name, cmd)
}

// start runs a program until the test ends, and appends its output to NAME.log.
func (c *cluster) start(name string, cmd *exec.Cmd) *harness.Process {
	cmd.Env = append(c.environment(), cmd.Env...)
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Setsid = true // so that Ctrl-C reaches only the test
	return c.host.Start(name, cmd)
}

// awaitNode waits until a node has registered with a new incarnation, and has caught up.
func (c *cluster) awaitNode(n *node, previous uint64) {
	own, err := client.New(client.Config{Endpoints: []string{n.api()}})
	must(c.t, err)

	c.eventually(n.name+" to be ready", func() error {
		if !n.process.Running() {
			c.t.Fatalf("%s has exited", n.name)
		}

		row, err := own.GetNode(c.ctx, n.name, client.Once(), client.WithConsistency(client.Strong))
		if err == nil && (row.Incarnation == previous || row.State != fsm.NodeStateReady) {
			return fmt.Errorf("it is %s, in incarnation %d", row.State, row.Incarnation)
		}
		return errors.Join(err, harness.Ready(c.ctx, n.api()))
	})
}

// restartNode restarts a node as a service manager does. Its instances keep running.
func (c *cluster) restartNode(n *node) {
	var before *fsm.Node
	c.eventually("the state of "+n.name, func() (err error) {
		before, err = c.api.GetNode(c.ctx, n.name, client.WithConsistency(client.Strong))
		return err
	})

	must(c.t, n.process.Signal(syscall.SIGTERM))
	select {
	case <-n.process.Exited():
	case <-c.ctx.Done():
		c.t.Fatal(context.Cause(c.ctx))
	case <-time.After(patience):
		c.t.Fatalf("%s does not stop", n.name)
	}
	if code := n.process.ExitCode(); code != 0 {
		c.t.Errorf("%s stopped with status %d", n.name, code)
	}

	c.startNode(n)
	c.awaitNode(n, before.Incarnation)
}

func (c *cluster) leader() *node {
	var leader *node
	c.eventually("a leader", func() error {
		status, err := c.api.Cluster(c.ctx)
		if err != nil {
			return err
		}

		i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == status.Leader && n.process.Running() })
		if i < 0 {
			return fmt.Errorf("the leader is %q", status.Leader)
		}
		leader = c.nodes[i]
		return nil
	})
	return leader
}

func (c *cluster) nodesBut(not *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == not })
}

func (c *cluster) incarnation(n *node) uint64 {
	var row *fsm.Node
	c.eventually("the state of "+n.name, func() (err error) {
		row, err = c.api.GetNode(c.ctx, n.name, client.WithConsistency(client.Strong))
		return err
	})
	return row.Incarnation
}

// crash kills a node with SIGKILL. Its instances keep running.
func (c *cluster) crash(n *node) {
	must(c.t, n.process.Signal(syscall.SIGKILL))
	must(c.t, n.process.Wait(patience))
}

// shell runs commands as a user would in the root of the repository, and returns their standard output.
func (c *cluster) shell(script string) (string, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 2*patience)
	defer cancel()

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "bash", "-c", prelude+script)
	cmd.Dir = c.dir
	cmd.Env = append(c.environment(), "BINARY="+c.binary, "PACELINE_ENDPOINTS="+strings.Join(c.addresses((*node).api), ","))
	cmd.Stderr = &stderr
	cmd.WaitDelay = cleanupTime / 2

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s\n%w\n%s%s", script, err, out, &stderr)
	}
	return string(out), nil
}

func (c *cluster) paceline(args string) {
	c.t.Helper()
	_, err := c.shell("paceline " + args)
	must(c.t, err)
}

// deleteGroups lets the nodes remove what killing them would leave: cgroups and temporary files.
func (c *cluster) deleteGroups() {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTime)
	defer cancel()

	err := poll(ctx, cleanupTime, func() error {
		groups, err := c.api.ListGroups(ctx)
		if err != nil || len(groups.Items) == 0 {
			return err
		}

		for _, g := range groups.Items {
			_, _ = c.api.DeleteGroup(ctx, g.Name) // the next round tries again
		}
		return errors.New("groups remain")
	})
	if err != nil {
		c.t.Logf("cannot delete the groups, so their processes are killed: %v", err)
	}
}

func (c *cluster) eventually(what string, try func() error) {
	c.t.Helper()
	err := poll(c.ctx, patience, try)
	if err != nil {
		c.t.Fatalf("waiting for %s: %v", what, err)
	}
}

// poll calls try until it succeeds or the time is up, and returns its last result.
func poll(ctx context.Context, limit time.Duration, try func() error) error {
	return harness.Poll(ctx, limit, 200*time.Millisecond, try)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
