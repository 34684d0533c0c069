package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/bbolt"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

// faultyStorage is a node's directory whose appends can be made to hang, or to be
// refused as by a log that lacks what they follow.
type faultyStorage struct {
	cluster.Storage
	gate   atomic.Pointer[chan struct{}]
	broken atomic.Bool
	full   atomic.Bool
}

func (s *faultyStorage) Open() (cluster.Stores, error) {
	stores, err := s.Storage.Open()
	stores.Log = &faultyLog{stores.Log, s}
	return stores, err
}

// SetAside mends the log: the next one is another.
func (s *faultyStorage) SetAside() error {
	s.broken.Store(false)
	return s.Storage.SetAside()
}

// mayFail gives a node a faultyStorage.
func mayFail(c *cluster.Config) {
	c.Storage = &faultyStorage{Storage: cluster.NewDirStorage(c.DataDir, c.LogStore, c.Logger)}
}

// stall makes a node's appends hang until the returned function is called, or the test ends.
func (f *fleet) stall(n *node) (release func()) {
	s, gate := n.cfg.Storage.(*faultyStorage), make(chan struct{})
	s.gate.Store(&gate)
	release = sync.OnceFunc(func() {
		s.gate.Store(nil)
		close(gate)
	})
	f.t.Cleanup(release)
	return release
}

type faultyLog struct {
	raft.LogStore
	s *faultyStorage
}

func (l *faultyLog) StoreLogs(logs []*raft.Log) error {
	if gate := l.s.gate.Load(); gate != nil {
		<-*gate
	}
	if l.s.full.Load() {
		return syscall.ENOSPC
	}
	if l.s.broken.Load() {
		return errors.New("an entry is missing")
	}
	return l.LogStore.StoreLogs(logs)
}

func TestStalledDiskOfTheLeader(t *testing.T) { virtual(t, testStalledDiskOfTheLeader) }

func testStalledDiskOfTheLeader(t *testing.T) {
	f := running(t, 3, mayFail)
	l := f.leader()
	// Writers on all nodes, the stalled one too: none may see an error.
	w := write(t, 4, f.nodes...)
	w.progress(t, 100)
	release := f.stall(l)
	w.progress(t, 300)
	f.eventually("another node leads", func() error {
		for _, n := range f.nodes {
			// The stalled node may not learn who leads as long as its disk hangs.
			if name, _, _ := n.Leader(); name == l.name || (name == "" && n != l) {
				return fmt.Errorf("%s sees %q", n.name, name)
			}
		}
		return nil
	})
	if p := l.Status().Problem; p == "" {
		t.Error("the stalled node names no problem")
	}
	release()
	w.progress(t, 100)
	f.eventually("the stalled node catches up", func() error {
		if p := l.Status().Problem; p != "" {
			return fmt.Errorf("its problem is %s", p)
		}
		return nil
	})
	w.end(t, f.leader())
}

// The followers' own timers outlast the test, so only the stalled leader's order can start the election.
func TestStalledLeaderHandsOver(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := running(t, 3, mayFail, func(c *cluster.Config) {
			c.Timing.Heartbeat, c.Timing.Election, c.Timing.Patience = 2*patience, 2*patience, 2*patience
		})
		leader, followers := f.leader(), f.followers()
		synctest.Sleep(patience) // heartbeats leave idle streams
		f.stall(leader)

		mustPut(t, followers[0].Cluster, "written")
		if name, _, _ := followers[0].Leader(); name == leader.name {
			t.Errorf("%s still leads", name)
		}
	})
}

func TestStalledDiskOfASingleNodeIsWaitedFor(t *testing.T) {
	virtual(t, testStalledDiskOfASingleNodeIsWaitedFor)
}

func testStalledDiskOfASingleNodeIsWaitedFor(t *testing.T) {
	f := running(t, 1, mayFail)
	n := f.nodes[0]
	release := f.stall(n)
	done := make(chan error, 1)
	ctx := within(t)
	go func() {
		_, err := n.Propose(ctx, put("t"))
		done <- err
	}()
	<-time.After(3 * cluster.LAN().DiskStall) // longer than the watch bears of a leader with followers
	if name, _, _ := n.Leader(); name != n.name {
		t.Error("the only node gave leadership up, to nobody")
	}
	release()
	if err := <-done; err != nil {
		t.Errorf("the write failed: %v", err)
	}
}

// damage flips a bit in the last command entry of a stopped node's log, in boltdb. The
// wal store finds such damage by itself.
func damage(t *testing.T, n *node, mark string) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(n.cfg.DataDir, "raft.db"), 0o600, nil)
	must(t, err)
	found := false
	err = db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("logs"))
		c := b.Cursor()
		for k, v := c.First(); k != nil; k, v = c.Next() {
			at := bytes.Index(v, []byte(mark))
			if at < 0 {
				continue
			}
			bad := bytes.Clone(v)
			bad[at] ^= 1
			found = true
			return b.Put(bytes.Clone(k), bad)
		}
		return nil
	})
	if err == nil {
		err = db.Close()
	}
	if err != nil || !found {
		t.Fatalf("no entry was damaged: %v", err)
	}
}

func TestDamagedEntryHeals(t *testing.T) { virtual(t, testDamagedEntryHeals) }

func testDamagedEntryHeals(t *testing.T) {
	f := running(t, 3, inBolt)
	mustPut(t, f.leader().Cluster, "victim")
	n := f.followers()[0]
	sees(t, n, "victim")
	f.stop(n)
	putMany(t, f.leader().Cluster, "t-", 5)
	damage(t, n, "victim")
	f.start(n)
	sees(t, n, "victim", "t-4")
	mustPut(t, n.Cluster, "after")
	same(t, f)
	// The damaged entry must not be met again.
	f.awaitSnapshot(n)
	f.stop(n)
	f.start(n)
	sees(t, n, "after")
	if p := n.Status().Problem; p != "" && p != "no leader" {
		t.Errorf("after another start: %s", p)
	}
}

// awaitSnapshot waits for the snapshot that a node takes a moment after it has healed.
func (f *fleet) awaitSnapshot(n *node) {
	f.until(n.name+" has taken a snapshot", func() bool {
		files, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "snapshots", "*[0-9]", "meta.json")) // not one that ends in .tmp
		return len(files) > 0
	})
}

// TestDamagedEntryIsNotSent makes a node leader that has a damaged entry in its
// log, which a node with an empty one needs.
func TestDamagedEntryIsNotSent(t *testing.T) { virtual(t, testDamagedEntryIsNotSent) }

func testDamagedEntryIsNotSent(t *testing.T) {
	f := running(t, 3, inBolt)
	mustPut(t, f.leader().Cluster, "victim")
	n := f.followers()[0]
	sees(t, n, "victim")
	f.stop(n)
	damage(t, n, "victim")
	f.start(n)
	sees(t, n, "victim")
	f.awaitSnapshot(n)
	f.transferTo(n.name, f.leader)
	extra := f.add(3)
	f.start(extra)
	sees(t, extra, "victim")
	same(t, f)
}

// same waits until all running nodes have equal states.
func same(t *testing.T, f *fleet) {
	t.Helper()
	f.eventually("all states are equal", func() error {
		running := slices.DeleteFunc(slices.Clone(f.nodes), func(n *node) bool { return !n.up })
		for _, n := range running {
			applied, digest := n.Status().Index, n.State().Digest()
			for _, other := range running {
				// Equal states can differ in their index: one from a snapshot may have that of a change of voters.
				if s := other.State(); applied < s.Index() || digest != s.Digest() {
					return fmt.Errorf("%s is at index %d with digest %x, %s at %d with %x", n.name, applied, digest, other.name, s.Index(), s.Digest())
				}
			}
		}
		return nil
	})
}

// withTemplate returns a change of a state that adds a template at the same
// index.
func withTemplate(name string) func(*fsm.State) *fsm.State {
	return func(s *fsm.State) *fsm.State {
		m := fsm.NewMachine()
		m.Replace(s.At(s.Index()-1, s.Term()))
		env, err := fsm.Seal(put(name), "", "")
		if err != nil {
			panic(err)
		}
		e := fsm.Entry{Time: s.Time(), Commands: []fsm.Envelope{env}}
		if _, err := m.Apply([]fsm.LogEntry{{Index: s.Index(), Term: s.Term(), Data: e.Encode()}}); err != nil {
			panic(err)
		}
		return m.State()
	}
}

func TestDivergedNodeHeals(t *testing.T) { virtual(t, testDivergedNodeHeals) }

func testDivergedNodeHeals(t *testing.T) {
	f := running(t, 3, func(c *cluster.Config) { c.Timing.Digest = c.Timing.Heartbeat })
	for _, victim := range []*node{f.followers()[0], f.leader()} {
		mustPut(t, victim.Cluster, "t-"+victim.name)
		f.allSee("t-" + victim.name)
		victim.Diverge(withTemplate("wrong"))
		if !victim.State().Templates.Has("wrong") {
			t.Fatal("the state was not changed")
		}
		f.until(victim.name+" heals", func() bool { return !victim.State().Templates.Has("wrong") })
		f.eventually("the node serves", victim.Ready)
		mustPut(t, victim.Cluster, "after-"+victim.name)
		same(t, f)
	}
}

func TestHealingReplacesADivergedSnapshot(t *testing.T) {
	virtual(t, testHealingReplacesADivergedSnapshot)
}

func testHealingReplacesADivergedSnapshot(t *testing.T) {
	f := running(t, 3)
	victim := f.followers()[0]
	<-time.After(5 * time.Second) // until the new cluster writes nothing more

	victim.Diverge(withTemplate("wrong"))
	must(t, victim.SnapshotNow())
	diverged, err := victim.SnapshotIndex()
	must(t, err)

	f.until(victim.name+" heals", func() bool { return !victim.State().Templates.Has("wrong") })
	<-time.After(time.Second)
	if healed := victim.State().Index(); healed > diverged {
		t.Fatalf("the snapshot at entry %d does not cover the healed state at entry %d", diverged, healed)
	}

	f.killAll()
	f.start(victim)
	if victim.State().Templates.Has("wrong") {
		t.Error("the node has started with the state from before its healing")
	}
}

func TestTwoVoicesOnlyAlarm(t *testing.T) { virtual(t, testTwoVoicesOnlyAlarm) }

func testTwoVoicesOnlyAlarm(t *testing.T) {
	regs := []*prometheus.Registry{prometheus.NewRegistry(), prometheus.NewRegistry()}
	next := 0
	f := running(t, 2, func(c *cluster.Config) {
		c.Timing.Digest = c.Timing.Heartbeat / 4
		c.Metrics = regs[next]
		next++
	})
	n := f.followers()[0]
	n.Diverge(withTemplate("wrong"))
	for i, n := range f.nodes {
		f.eventually(n.name+" has compared several times", func() error {
			if s := n.Status(); s.DigestAlarm == "" {
				return errors.New("there is no alarm")
			}
			if got := counted(t, regs[i], "paceline_cluster_digest_mismatches_total"); got < 8 {
				return fmt.Errorf("%v mismatches were counted", got)
			}
			return nil
		})
		if s := n.Status(); s.Problem != "" || counted(t, regs[i], "paceline_cluster_heals_total") > 0 {
			t.Errorf("%s took itself for the wrong one: %s", n.name, s.Problem)
		}
	}
	if !n.State().Templates.Has("wrong") {
		t.Error("a node healed without a majority to say which state is right")
	}
}

// counted is the value of a counter.
func counted(t testing.TB, reg *prometheus.Registry, name string) float64 {
	t.Helper()
	families, err := reg.Gather()
	must(t, err)
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	t.Fatalf("there is no %s", name)
	return 0
}

// TestSnapshotThatEndsInAConfiguration: the last entries are Raft's own, which
// the state's index does not count, and readers wait for them.
func TestSnapshotThatEndsInAConfiguration(t *testing.T) {
	virtual(t, testSnapshotThatEndsInAConfiguration)
}

func testSnapshotThatEndsInAConfiguration(t *testing.T) {
	f := running(t, 3)
	f.eventually("the feature level is the newest", func() error { // no entry for it comes later
		if now := f.leader().State().Level(); now != fsm.NewestLevel {
			return fmt.Errorf("it is %d", now)
		}
		return nil
	})
	mustPut(t, f.leader().Cluster, "t")
	extra := f.add(3)
	f.start(extra)
	sees(t, extra, "t")
	n := f.followers()[0]
	f.eventually("the change of members is the last entry", func() error {
		s := n.Status()
		if s.Index != f.leader().Status().Last || s.Index <= n.State().Index() {
			return fmt.Errorf("position %d, state at %d", s.Index, n.State().Index())
		}
		return nil
	})
	must(t, n.SnapshotNow())
	f.kill(n)
	f.start(n)
	f.settled()
	if _, err := n.StrongState(within(t)); err != nil {
		t.Errorf("a strong read after a start from the snapshot: %v", err)
	}
}

// TestOutcomeFromTheLeader has a node that never sees its own entries applied,
// as one that takes a snapshot in their place.
func TestOutcomeFromTheLeader(t *testing.T) {
	f := running(t, 3)
	n := f.followers()[0]
	n.ForgetBatch()
	res := mustPut(t, n.Cluster, "t")
	if !res.Replayed || res.Value != nil || !n.State().Templates.Has("t") {
		t.Errorf("the result is %+v", res)
	}
	if _, err := n.Propose(within(t), fsm.DeleteTemplate{Template: "none"}); fsm.KindOf(err) != fsm.NotFound {
		t.Errorf("the leader's error is lost: %v", err)
	}
}

func TestSnapshotAndCatchUp(t *testing.T) { virtual(t, testSnapshotAndCatchUp) }

func testSnapshotAndCatchUp(t *testing.T) {
	f := running(t, 3, func(c *cluster.Config) { c.Timing.TrailingLogs = 1 })
	n := f.followers()[0]
	f.kill(n)
	putMany(t, f.leader().Cluster, "t-", 30)
	for _, other := range f.nodes {
		if other.up {
			must(t, other.SnapshotNow())
		}
	}
	mustPut(t, f.leader().Cluster, "last")
	f.start(n)
	sees(t, n, "t-0", "last")
	if _, err := n.StrongState(within(t)); err != nil {
		t.Error(err)
	}
	same(t, f)
	// And from its own snapshot.
	must(t, n.SnapshotNow())
	f.stop(n)
	f.start(n)
	sees(t, n, "last")
	if _, err := n.StrongState(within(t)); err != nil {
		t.Error(err)
	}
	same(t, f)
}
