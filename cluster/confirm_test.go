package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
)

// TestNodeStartsWithWhatItHad stops a whole cluster and starts one node alone:
// it has all but the newest write, and does not take that for everything.
func TestNodeStartsWithWhatItHad(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 3, store)
		lone := f.followers()[0]
		const writes = 10
		putMany(t, lone.Cluster, "t", writes)
		f.killAll()
		down := time.Now()
		f.start(lone)
		for i := range writes - 1 {
			if name := fmt.Sprint("t", i); !lone.State().Templates.Has(name) {
				t.Errorf("%s is not there without a quorum", name)
			}
		}
		if lone.Confirmed() || lone.Ready() == nil {
			t.Error("a node without a quorum takes its state for confirmed")
		}
		if age, least := lone.Stale(), time.Since(down); age < least {
			t.Errorf("its state is said to be %s old, and is at least %s", age, least)
		}
		for _, n := range f.nodes {
			if n != lone {
				f.start(n)
			}
		}
		f.eventually("the state is confirmed", lone.Ready)
		if !lone.State().Templates.Has(fmt.Sprint("t", writes-1)) {
			t.Error("a confirmed state lacks the newest write")
		}
		same(t, f)
	})
}

// TestRestartAppliesNothingUncommitted leaves a leader with an entry that never
// was committed, and later has it replaced: at no start may it be applied.
func TestRestartAppliesNothingUncommitted(t *testing.T) {
	// A leader that goes on for a while without the others.
	slow := func(c *cluster.Config) {
		c.Timing.Heartbeat, c.Timing.Election, c.Timing.Lease = time.Second, time.Second, time.Second
	}
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 3, store, slow)
		old := f.leader()
		mustPut(t, old.Cluster, "before")
		for _, n := range f.followers() {
			f.kill(n)
		}
		had := old.Status().Last
		for i := range 5 {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
			if _, err := old.Propose(ctx, put(fmt.Sprint("ghost", i))); err == nil {
				t.Fatal("a write was acknowledged without a quorum")
			}
			cancel()
		}
		f.eventually("the leader appends an entry", func() error {
			if old.Status().Last == had {
				return fmt.Errorf("its log still ends at %d", had)
			}
			return nil
		})
		f.kill(old)
		f.start(old)
		noGhosts(t, old)
		f.kill(old)
		for _, n := range f.nodes {
			if n != old {
				f.start(n)
			}
		}
		putMany(t, f.leader().Cluster, "after", 3)
		f.start(old)
		sees(t, old, "after2")
		f.killAll()
		f.start(old)
		noGhosts(t, old)
		for _, name := range []string{"before", "after0", "after1"} {
			if !old.State().Templates.Has(name) {
				t.Errorf("%s is not there after the start", name)
			}
		}
	})
}

func noGhosts(t *testing.T, n *node) {
	t.Helper()
	for i := range 5 {
		if n.State().Templates.Has(fmt.Sprint("ghost", i)) {
			t.Errorf("%s has applied ghost%d, which was never committed", n.name, i)
		}
	}
}

// TestStaleMeasuresWhatIsApplied stalls a follower's disk: it hears the leader
// all the time, and its state grows old.
func TestStaleMeasuresWhatIsApplied(t *testing.T) { virtual(t, testStaleMeasuresWhatIsApplied) }

func testStaleMeasuresWhatIsApplied(t *testing.T) {
	f := running(t, 3, mayFail)
	l, n := f.leader(), f.followers()[0]
	f.eventually("the follower is up to date", func() error {
		if age := n.Stale(); age > 500*time.Millisecond {
			return fmt.Errorf("its state is %s old", age)
		}
		return nil
	})
	release := f.stall(n)
	mustPut(t, l.Cluster, "t")
	f.eventually("the age of its state grows", func() error {
		if age := n.Stale(); age < time.Second {
			return fmt.Errorf("it is %s", age)
		}
		return nil
	})
	release()
	f.until("it has caught up", func() bool { return n.State().Templates.Has("t") && n.Stale() <= time.Second })
}
