//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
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

// Deadlines of the harness. Reaching one is a failure; nothing waits for one.
const (
	settleDeadline = 30 * time.Second
	exitDeadline   = 30 * time.Second
	pollPause      = 15 * time.Millisecond
)

// fleet is a cluster of real agents. Each node has an address of 127.0.0.0/8
// of its own, so that all use the usual ports and none can be taken by chance.
type fleet struct {
	t     testing.TB
	dir   string
	nodes []*node
	// host has the processes and the directory; it is nil if the nodes are containers.
	host *harness.Cluster
	// flags are given to every node.
	flags []string
	// expect is --bootstrap-expect.
	expect int
}

// newFleet lays out n nodes and ends all that they ran when the test ends.
func newFleet(t testing.TB, n int, flags ...string) *fleet {
	t.Helper()
	return newFleetOn(t, harness.NewCluster(t), n, flags...)
}

func newFleetOn(t testing.TB, host *harness.Cluster, n int, flags ...string) *fleet {
	t.Helper()
	f := &fleet{t: t, dir: host.Dir, host: host, flags: flags, expect: n}
	t.Cleanup(f.shutDown)
	for i := range n {
		f.add(fmt.Sprintf("n%d", i+1), string(rune('a'+i%26)))
	}
	return f
}

// running is a fleet that has been founded and answers writes.
func running(t testing.TB, n int, flags ...string) *fleet {
	t.Helper()
	f := newFleet(t, n, flags...)
	f.startAll()
	f.whole()
	return f
}

// reachesNewestLevel waits until the leader has noticed that every node of an upgraded cluster runs the binary under test.
func (f *fleet) reachesNewestLevel() {
	f.t.Helper()
	f.reachesLevel(fsm.NewestLevel)
}

func (f *fleet) reachesLevel(level int) {
	f.t.Helper()
	eventually(f.t, settleDeadline, fmt.Sprint("feature level ", level), func() error {
		st, err := f.nodes[0].status()
		if err == nil && st.FeatureLevel != level {
			err = fmt.Errorf("the level is %d", st.FeatureLevel)
		}
		return err
	})
}

// add lays out one more node; it does not start it.
func (f *fleet) add(name, zone string) *node {
	n := &node{f: f, name: name, zone: zone, ip: harness.FreeIP(f.t), dir: filepath.Join(f.dir, name)}
	f.nodes = append(f.nodes, n)
	return n
}

func (f *fleet) joins() string {
	list := make([]string, len(f.nodes))
	for i, n := range f.nodes {
		list[i] = n.gossip()
	}
	return strings.Join(list, ",")
}

func (f *fleet) startAll() {
	f.t.Helper()
	for _, n := range f.nodes {
		n.start()
	}
}

// killAll kills every node at the same moment.
func (f *fleet) killAll() {
	f.t.Helper()
	for _, n := range f.nodes {
		n.signal(syscall.SIGKILL)
	}
	for _, n := range f.nodes {
		n.gone()
	}
}

// shutDown kills the nodes and then their instances, wherever their data directories are.
func (f *fleet) shutDown() {
	for _, n := range f.nodes {
		n.end()
	}
	for _, n := range f.nodes {
		n.endInstances()
	}
}

// others are the nodes without one.
func (f *fleet) others(not *node) []*node {
	return slices.DeleteFunc(slices.Clone(f.nodes), func(n *node) bool { return n == not })
}

func alive(nodes []*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !n.runs() })
}

// client talks to any of the given nodes.
func (f *fleet) client(nodes ...*node) *client.Client {
	f.t.Helper()
	var endpoints []string
	for _, n := range nodes {
		endpoints = append(endpoints, n.api())
	}
	c, err := client.New(client.Config{Endpoints: endpoints, UserAgent: "paceline-e2e"})
	must(f.t, err)
	f.t.Cleanup(c.Close)
	return c
}

// any talks to whichever node of the fleet answers.
func (f *fleet) any() *client.Client { return f.client(f.nodes...) }

// leader waits until the running nodes agree on a leader that is one of them.
func (f *fleet) leader() *node { return f.leaderAmong(alive(f.nodes)...) }

func (f *fleet) leaderAmong(nodes ...*node) *node {
	f.t.Helper()
	var found *node
	eventually(f.t, settleDeadline, "one leader", func() error {
		name := ""
		for _, n := range nodes {
			st, err := n.status()
			if err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
			if st.Leader == "" || (name != "" && st.Leader != name) {
				return fmt.Errorf("%s says %q leads, before it was %q", n.name, st.Leader, name)
			}
			name = st.Leader
		}
		for _, n := range nodes {
			if n.name == name {
				found = n
				return nil
			}
		}
		return fmt.Errorf("%s leads, which is not one of the nodes asked", name)
	})
	return found
}

// whole waits until every node is ready, has caught up with the others, and
// all see each other healthy.
func (f *fleet) whole() {
	f.t.Helper()
	eventually(f.t, settleDeadline, "a whole cluster", func() error {
		for _, n := range f.nodes {
			if err := n.ready(); err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
			if err := n.fresh(); err != nil {
				return fmt.Errorf("%s cannot catch up: %w", n.name, err)
			}
			st, err := n.status()
			if err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
			healthy := 0
			for _, m := range st.Members {
				if m.Status == "alive" {
					healthy++
				}
			}
			if healthy < len(f.nodes) || st.Quorum.Healthy < min(len(f.nodes), 3) || st.Problem != "" {
				return fmt.Errorf("%s sees %d of %d nodes and %d of %d voters healthy %s",
					n.name, healthy, len(f.nodes), st.Quorum.Healthy, st.Quorum.Voters, st.Problem)
			}
		}
		return nil
	})
	f.leader()
}

// equalStates waits until every node has the same state, byte for byte, at the
// same index. It is for fleets without instances, which are quiet.
func (f *fleet) equalStates() {
	f.t.Helper()
	eventually(f.t, settleDeadline, "equal states on all nodes", func() error {
		var first []byte
		for _, n := range f.nodes {
			b, err := n.snapshot()
			if err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
			if first == nil {
				first = b
			}
			if !bytes.Equal(first, b) {
				return fmt.Errorf("%s and %s differ (%d and %d bytes)", f.nodes[0].name, n.name, len(first), len(b))
			}
		}
		return nil
	})
}

// put writes a template with one label, the smallest object there is.
func put(ctx context.Context, c *client.Client, name, value string, opts ...client.Option) (*fsm.Template, error) {
	return c.PutTemplate(ctx, fsm.Template{
		Name: name, Driver: "process", Command: fsm.SampleCommand, Labels: map[string]string{"v": value},
	}, opts...)
}

// mustPut is put, and ends the test at an error.
func mustPut(t testing.TB, c *client.Client, name, value string, opts ...client.Option) {
	t.Helper()
	_, err := put(t.Context(), c, name, value, opts...)
	must(t, err)
}

// eventually polls a condition until it holds.
func eventually(t testing.TB, within time.Duration, what string, check func() error) {
	t.Helper()
	if err := harness.Poll(context.Background(), within, pollPause, check); err != nil {
		t.Fatalf("not within %s: %s: %v", within, what, err)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// problem is the problem document in an error, which must be one.
func problem(t testing.TB, err error) *client.Problem {
	t.Helper()
	var p *client.Problem
	if !errors.As(err, &p) {
		t.Fatalf("got %v, want a problem document", err)
	}
	return p
}

func readAll(r io.ReadCloser, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r)
	return b, errors.Join(err, r.Close())
}
