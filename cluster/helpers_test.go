package cluster_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "4") // the parallel tests mostly wait, so they need not be as few as the cores
	debug.SetGCPercent(400)            // the tests make much garbage beside a small heap

	// memberlist's probe under way outlives its Shutdown by up to a probe's time.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probe"),
		// TestLeaderThatRefusesEntriesRestarts blocks these two for good: that is the library's bug.
		goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*Raft).leadershipTransfer"),
		goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*Raft).leaderLoop.func2"),
	)
}

// patience is how long a test waits for something that must happen.
const patience = 20 * time.Second

// incarnations counts up from the time of the start, as real ones do.
var incarnations = func() *atomic.Uint64 {
	n := &atomic.Uint64{}
	n.Store(uint64(time.Now().UnixNano()))
	return n
}()

// node is one node of a fleet, through its restarts.
type node struct {
	name string
	cfg  cluster.Config
	*cluster.Cluster
	up bool
	// opened, when set, changes the node before it starts.
	opened func(*cluster.Cluster)
}

// fleet is a cluster of nodes in this process.
type fleet struct {
	t     testing.TB
	nodes []*node
}

type option func(*cluster.Config)

func logger(t testing.TB, name string) *slog.Logger {
	if os.Getenv("CLUSTER_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	level := slog.LevelInfo
	if os.Getenv("CLUSTER_LOG") == "debug" {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
}

// founders have the same key, as in real clusters.
var founders = peer.NewSecret()

// kept has the newest cluster key that was saved for each [cluster.Keys]: the disk.
var kept sync.Map

// closed gives a node its keys. Most tests do without: they are about something else, and
// TLS under the race detector takes the time of both processors. The simulation and the
// tests with real processes have closed clusters.
func closed(c *cluster.Config) {
	k := &cluster.Keys{Own: peer.NewSecret(), Secret: founders, Shared: true}
	k.Save = func(newest cluster.ClusterKey) error {
		kept.Store(k, newest)
		return nil
	}
	c.Keys = k
}

// savedKey returns what a node has saved.
func savedKey(k *cluster.Keys) (cluster.ClusterKey, bool) {
	newest, ok := kept.Load(k)
	if !ok {
		return cluster.ClusterKey{}, false
	}
	return newest.(cluster.ClusterKey), true
}

// newFleet makes the nodes n1 to nN of one cluster, without starting them.
func newFleet(t testing.TB, n int, opts ...option) *fleet {
	t.Helper()
	f := &fleet{t: t}
	for range n {
		f.add(n, opts...)
	}
	f.introduce()
	t.Cleanup(f.killAll)
	return f
}

// introduce has every node join the addresses of all.
func (f *fleet) introduce() {
	var join []string
	for _, n := range f.nodes {
		join = append(join, n.cfg.GossipAddr)
	}
	for _, n := range f.nodes {
		n.cfg.Join = join
	}
}

func (f *fleet) add(expect int, opts ...option) *node {
	name := fmt.Sprintf("n%d", len(f.nodes)+1)
	n := &node{name: name, cfg: cluster.Config{
		Name: name, DataDir: f.t.TempDir(), PeerAddr: harness.FreeAddr(f.t), GossipAddr: harness.FreeAddr(f.t),
		APIAddr: "127.0.0.1:1" + name[1:], BootstrapExpect: expect, Timing: cluster.LAN(), Logger: logger(f.t, name), Network: networkOf(f.t),
	}}
	if len(f.nodes) > 0 {
		n.cfg.Join = f.nodes[0].cfg.Join
	}
	for _, o := range opts {
		o(&n.cfg)
	}
	n.name = n.cfg.Name
	f.nodes = append(f.nodes, n)
	return n
}

// start starts nodes side by side.
func (f *fleet) start(nodes ...*node) {
	f.t.Helper()
	var wg sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, n := range nodes {
		wg.Go(func() { errs[i] = f.tryStart(n) })
	}
	wg.Wait()
	must(f.t, errors.Join(errs...))
}

func (f *fleet) tryStart(n *node) error {
	n.cfg.Incarnation = incarnations.Add(1)
	if key, saved := savedKey(n.cfg.Keys); saved {
		n.cfg.Keys.ClusterKey = key
	}
	c, err := cluster.Open(n.cfg)
	if err != nil {
		return err
	}
	if n.opened != nil {
		n.opened(c)
	}
	if err := c.Start(context.Background()); err != nil {
		return err
	}
	n.Cluster, n.up = c, true
	return nil
}

// running starts a fleet of n nodes and waits until it has a leader.
func running(t testing.TB, n int, opts ...option) *fleet {
	t.Helper()
	f := newFleet(t, n, opts...)
	f.start(f.nodes...)
	f.settled()
	return f
}

// settled waits until every running node is in the configuration and knows one
// leader, which has the feature level that it needs.
func (f *fleet) settled() *node {
	f.t.Helper()
	var leader *node
	f.eventually("all nodes know one leader", func() error {
		leader = nil
		want := ""
		for _, n := range f.nodes {
			if !n.up {
				continue
			}
			s := n.Status()
			if s.Leader == "" || s.ClusterID == "" || (want != "" && s.Leader != want) {
				return fmt.Errorf("%s sees leader %q (%s)", n.name, s.Leader, s.Problem)
			}
			want = s.Leader
			if n.name == want {
				leader = n
			}
		}
		if leader == nil {
			return fmt.Errorf("the leader %s is not running", want)
		}
		if !leader.HasLevel() {
			return fmt.Errorf("the leader %s is at level %d", want, leader.State().Level())
		}
		return nil
	})
	return leader
}

func (f *fleet) leader() *node { return f.settled() }

func (f *fleet) followers() []*node {
	l := f.leader()
	var list []*node
	for _, n := range f.nodes {
		if n.up && n != l {
			list = append(list, n)
		}
	}
	return list
}

// transferTo asks a node to transfer leadership until the target leads. Like a client it retries,
// because Raft gives a transfer only one election timeout, which a busy machine can exceed.
func (f *fleet) transferTo(target string, asked func() *node) {
	f.t.Helper()
	f.eventually(target+" leads", func() error {
		if f.leader().name == target {
			return nil
		}
		return errors.Join(errors.New("another node leads"), asked().TransferLeadership(within(f.t), target))
	})
}

func (f *fleet) kill(n *node) {
	n.Kill()
	n.up = false
}

func (f *fleet) stop(n *node) {
	f.t.Helper()
	must(f.t, n.Stop(within(f.t)))
	n.up = false
}

func (f *fleet) killAll() {
	var wg sync.WaitGroup
	for _, n := range f.nodes {
		if n.up {
			wg.Go(func() { f.kill(n) })
		}
	}
	wg.Wait()
}

// eventually waits until check returns nil.
func (f *fleet) eventually(what string, check func() error) {
	f.t.Helper()
	eventually(f.t, what, check)
}

// until waits for a condition that has nothing more to say when it fails.
func (f *fleet) until(what string, holds func() bool) {
	f.t.Helper()
	f.eventually(what, func() error {
		if !holds() {
			return errors.New("it did not happen")
		}
		return nil
	})
}

func eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	deadline := time.NewTimer(patience)
	defer deadline.Stop()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-deadline.C:
			t.Fatalf("%s: %v", what, err)
		case <-tick.C:
		}
	}
}

// put is the write that the tests use: a template.
func put(name string) fsm.Command {
	return fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: "@sample"}}
}

func mustPut(t testing.TB, c *cluster.Cluster, name string) fsm.Result {
	t.Helper()
	return mustPropose(t, c, put(name))
}

// putMany writes n templates, one after the other, with a prefix and a number from 0 on.
func putMany(t testing.TB, c *cluster.Cluster, prefix string, n int) {
	t.Helper()
	for i := range n {
		mustPut(t, c, fmt.Sprint(prefix, i))
	}
}

func mustPropose(t testing.TB, c *cluster.Cluster, cmd fsm.Command) fsm.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	res, err := c.Propose(ctx, cmd)
	if err != nil {
		t.Fatalf("%s: %v", cmd.Name(), err)
	}
	return res
}

// sees waits until a node's own state has some templates.
func sees(t testing.TB, n *node, names ...string) {
	t.Helper()
	for _, name := range names {
		eventually(t, n.name+" has "+name, func() error {
			if !n.State().Templates.Has(name) {
				return fmt.Errorf("its state is at index %d", n.State().Index())
			}
			return nil
		})
	}
}

// allSee waits until every node has some templates.
func (f *fleet) allSee(names ...string) {
	f.t.Helper()
	for _, n := range f.nodes {
		sees(f.t, n, names...)
	}
}

// ends waits until a node has stopped by itself, and returns why it did.
func (f *fleet) ends(n *node) error {
	f.t.Helper()
	select {
	case <-n.Done():
	case <-within(f.t).Done():
		f.t.Fatalf("%s runs on: %s", n.name, n.Status().Problem)
	}
	n.up = false
	return n.Err()
}

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

// form returns what a test usually works with, or what it does in `make nightly`.
func form[T any](short, long T) T {
	if tier.Includes(tier.Nightly) {
		return long
	}
	return short
}

// must ends the test on an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
