package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestStrongReadsSeeAcknowledgedWrites(t *testing.T) {
	virtual(t, testStrongReadsSeeAcknowledgedWrites)
}

func testStrongReadsSeeAcknowledgedWrites(t *testing.T) {
	f := running(t, 3)
	var wg sync.WaitGroup
	for k, from := range f.nodes {
		to := f.nodes[(k+1)%3]
		wg.Go(func() {
			for i := range 60 {
				name := fmt.Sprintf("t-%d-%d", k, i)
				if _, err := from.Propose(context.Background(), put(name)); err != nil {
					t.Error(err)
					return
				}
				s, err := to.StrongState(context.Background())
				if err != nil {
					t.Error(err)
				} else if !s.Templates.Has(name) {
					t.Errorf("a strong read on %s at index %d lacks %s", to.name, s.Index(), name)
				}
			}
		})
	}
	wg.Wait()
}

func TestLeaderReadIsAsNewAsTheLeader(t *testing.T) {
	f := running(t, 3)
	for i := range 20 {
		name := fmt.Sprintf("t-%d", i)
		mustPut(t, f.leader().Cluster, name)
		for _, n := range f.nodes {
			s, err := n.LeaderState(within(t))
			must(t, err)
			if !s.Templates.Has(name) {
				t.Errorf("a leader read on %s lacks %s", n.name, name)
			}
		}
	}
}

func TestWithoutQuorumReadsAndWritesFailInTime(t *testing.T) {
	virtual(t, testWithoutQuorumReadsAndWritesFailInTime)
}

func testWithoutQuorumReadsAndWritesFailInTime(t *testing.T) {
	f := running(t, 3)
	l := f.leader()
	mustPut(t, l.Cluster, "before")
	for _, n := range f.followers() {
		f.kill(n)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if _, err := l.StrongState(ctx); fsm.KindOf(err) != fsm.NoLeader {
		t.Errorf("a strong read without quorum: %v", err)
	}
	if !l.State().Templates.Has("before") {
		t.Error("the local state is gone")
	}
	f.until("the leader steps down", func() bool {
		_, _, known := l.Leader()
		return !known
	})
	ctx2, cancel2 := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel2()
	_, err := l.Propose(ctx2, put("t"))
	if fsm.KindOf(err) != fsm.NoLeader {
		t.Errorf("a write without quorum: %v", err)
	}
	var e *fsm.Error
	if errors.As(err, &e) && e.Hint == "" {
		t.Error("the error has no hint")
	}
}

func TestWatchYieldsEveryChangeOnce(t *testing.T) { virtual(t, testWatchYieldsEveryChangeOnce) }

func testWatchYieldsEveryChangeOnce(t *testing.T) {
	f := running(t, 3)
	n := f.followers()[0]
	s := n.State()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	seen := make(chan string, 1000)
	done := make(chan error, 1)
	go func() {
		for set, err := range n.Watch(ctx, s.Index()) {
			if err != nil {
				done <- err
				return
			}
			for _, c := range set.Changes {
				if c.Table == "templates" {
					seen <- c.Key
				}
			}
		}
		done <- nil
	}()
	for i := range 50 {
		mustPut(t, f.nodes[i%3].Cluster, fmt.Sprintf("t-%d", i))
	}
	for i := range 50 {
		select {
		case got := <-seen:
			if want := fmt.Sprintf("t-%d", i); got != want {
				t.Fatalf("change %d is %s", i, got)
			}
		case <-within(t).Done():
			t.Fatalf("only %d changes came", i)
		}
	}
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("the watch ended with %v", err)
	}
}

func TestChangesKeepTheirTimesOverARestart(t *testing.T) {
	virtual(t, testChangesKeepTheirTimesOverARestart)
}

func testChangesKeepTheirTimesOverARestart(t *testing.T) {
	f := running(t, 1)
	n := f.nodes[0]
	last := uint64(0)
	for i := range 5 {
		last = mustPut(t, n.Cluster, fmt.Sprintf("t%d", i)).Index
	}
	before := timesUpTo(t, n.Cluster, last)
	f.kill(n)
	f.start(n)
	f.settled()
	if after := timesUpTo(t, n.Cluster, last); !maps.Equal(before, after) {
		t.Errorf("the changes had the times\n%v\nand after a restart\n%v", before, after)
	}
}

// timesUpTo returns the time of each change set that a node has up to an index.
func timesUpTo(t *testing.T, c *cluster.Cluster, last uint64) map[uint64]time.Time {
	t.Helper()
	times := map[uint64]time.Time{}
	for set, err := range c.Watch(within(t), 0) {
		must(t, err)
		if times[set.Index] = set.Time; set.Index >= last {
			break
		}
	}
	return times
}

func TestWatchReplaysAndLags(t *testing.T) {
	tier.Require(t, tier.CI)
	f := running(t, 1)
	n := f.nodes[0]
	first := mustPut(t, n.Cluster, "first")
	putMany(t, n.Cluster, "t-", 20)
	count := 0
	for set, err := range n.Watch(within(t), first.Index) {
		must(t, err)
		if set.Index <= first.Index {
			t.Errorf("a set from index %d was replayed", set.Index)
		}
		if count++; count == 20 {
			break
		}
	}
	// More rows than are kept.
	var wg sync.WaitGroup
	for k := range 64 {
		wg.Go(func() {
			for i := range 300 {
				mustPut(t, n.Cluster, fmt.Sprintf("x-%d-%d", k, i))
			}
		})
	}
	wg.Wait()
	for _, err := range n.Watch(within(t), first.Index) {
		if !errors.Is(err, cluster.ErrLagged) {
			t.Errorf("an old watch got %v", err)
		}
		break
	}
}

func TestWatchEndsWithTheNode(t *testing.T) {
	f := running(t, 1)
	n := f.nodes[0]
	done := make(chan error, 1)
	go func() {
		for _, err := range n.Watch(context.Background(), n.State().Index()) {
			if err != nil {
				done <- err
			}
		}
	}()
	f.kill(n)
	select {
	case err := <-done:
		if fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("the watch ended with %v", err)
		}
	case <-within(t).Done():
		t.Fatal("the watch goes on")
	}
}

func TestWaitIndex(t *testing.T) { virtual(t, testWaitIndex) }

func testWaitIndex(t *testing.T) {
	f := running(t, 3)
	res := mustPut(t, f.leader().Cluster, "t")
	for _, n := range f.nodes {
		s, err := n.WaitIndex(within(t), res.Index)
		must(t, err)
		if !s.Templates.Has("t") {
			t.Errorf("%s at index %d lacks the row", n.name, s.Index())
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if _, err := f.nodes[0].WaitIndex(ctx, res.Index+1000); err == nil {
		t.Error("waiting for an index that does not exist returned")
	}
}

func TestStaleAge(t *testing.T) { virtual(t, testStaleAge) }

func testStaleAge(t *testing.T) {
	f := running(t, 3)
	if d := f.leader().Stale(); d != 0 {
		t.Errorf("the leader's age is %s", d)
	}
	n := f.followers()[0]
	for _, o := range f.nodes {
		if o != n {
			f.kill(o)
		}
	}
	eventually(t, "the age grows", func() error {
		if d := n.Stale(); d < 300*time.Millisecond {
			return fmt.Errorf("it is %s", d)
		}
		return nil
	})
}

// TestCommitsAreAnnounced: a follower that did not accept a write hears of its
// commit although the leader has no reason of its own to send anything.
func TestCommitsAreAnnounced(t *testing.T) { virtual(t, testCommitsAreAnnounced) }

func testCommitsAreAnnounced(t *testing.T) {
	f := running(t, 3, func(c *cluster.Config) {
		c.Timing.Heartbeat, c.Timing.Election, c.Timing.Lease, c.Timing.Commit = time.Minute, time.Minute, time.Minute, time.Minute-1
	})
	for k, from := range []*node{f.leader(), f.followers()[0]} {
		name := fmt.Sprint("t", k)
		mustPut(t, from.Cluster, name)
		f.allSee(name)
	}
}
