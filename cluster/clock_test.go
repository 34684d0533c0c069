package cluster_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	year  = 365 * 24 * time.Hour
	wrong = 10 * year
)

// ahead sets a machine's clock wrong.
func ahead(d time.Duration) func() time.Time {
	return func() time.Time { return time.Now().Add(d) }
}

func TestMedianClock(t *testing.T) {
	for _, c := range []struct {
		name   string
		clocks []time.Duration
		log    time.Duration
		empty  bool
		want   time.Duration
	}{
		{"one has only its own", []time.Duration{wrong}, 0, false, wrong},
		{"of two the one near the log", []time.Duration{wrong, time.Second}, 0, false, time.Second},
		{"of two the one near the log, which is ahead", []time.Duration{wrong, time.Second}, wrong, false, wrong},
		{"of two after a day without power", []time.Duration{-wrong, time.Second}, -24 * time.Hour, false, time.Second},
		{"of two the earlier for an empty log", []time.Duration{wrong, time.Second}, 0, true, time.Second},
		{"of three the median", []time.Duration{wrong, time.Second, -time.Second}, wrong, false, time.Second},
		{"of four one of the middle", []time.Duration{wrong, 2, 1, -wrong}, 5, false, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := cluster.MedianClock(slices.Clone(c.clocks), c.log, !c.empty); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// A leader whose clock is years ahead must not write its time into the log:
// the time there cannot go back, so that it would stand still for years.
func TestLeaderWithAWrongClock(t *testing.T) { virtual(t, testLeaderWithAWrongClock) }

func testLeaderWithAWrongClock(t *testing.T) {
	f := newFleet(t, 3)
	f.nodes[0].cfg.Clock = ahead(wrong)
	f.start(f.nodes...)
	f.settled()
	for range 2 { // once after a handover, once after the death of the leader
		f.transferTo("n1", f.leader)
		mustPut(t, f.nodes[0].Cluster, "t")
		f.kill(f.nodes[0])
		mustPut(t, f.nodes[1].Cluster, "u")
		f.start(f.nodes[0])
	}
	for _, n := range f.nodes {
		s, err := n.StrongState(within(t))
		must(t, err)
		if off := time.Until(s.Time()); off > year {
			t.Errorf("the log's time on %s is ahead by %v", n.name, off)
		}
		if off := time.Until(n.Now()); off.Abs() > year {
			t.Errorf("the time that %s compares with the log is off by %v", n.name, off)
		}
	}
}

// After an outage, the nodes continue from the time of their snapshots. A write that waits for the election must not get
// that time, or a lease that it creates would have expired already.
func TestFirstWritesAfterAnOutageHaveTheCurrentTime(t *testing.T) {
	virtual(t, testFirstWritesAfterAnOutageHaveTheCurrentTime)
}

func testFirstWritesAfterAnOutageHaveTheCurrentTime(t *testing.T) {
	f := running(t, 3, func(c *cluster.Config) { c.Timing.SnapshotInterval, c.Timing.SnapshotThreshold = time.Second, 20 })
	putMany(t, f.leader().Cluster, "old", 40)
	for _, n := range f.nodes {
		f.awaitSnapshot(n)
	}

	for round := range 5 {
		f.killAll()
		<-time.After(time.Hour)
		f.start(f.nodes...)

		var writers sync.WaitGroup
		for _, n := range f.nodes {
			writers.Go(func() {
				result, err := n.Propose(within(t), put(fmt.Sprint(n.name, "-", round)))
				if err != nil {
					t.Error(err)
				} else if age := time.Since(result.Value.(*fsm.Template).CreatedAt); age > time.Minute {
					t.Errorf("the write of %s is %v old", n.name, age)
				}
			})
		}
		writers.Wait()
	}
}

func TestRestartedLeaderWaitsForTheClocks(t *testing.T) {
	for name, hinder := range map[string]func(*node){
		"clocks are refused at first": func(n *node) {
			n.opened = func(c *cluster.Cluster) { c.RefuseStatusFor(10 * time.Second) }
		},
		"gossip finds nobody": func(n *node) { n.cfg.Join = []string{harness.Loopback + ":1"} },
	} {
		runVirtual(t, name, func(t *testing.T) {
			f := running(t, 3)
			f.killAll()
			<-time.After(time.Hour)
			for _, n := range f.nodes {
				hinder(n)
			}
			f.start(f.nodes...)

			leader := f.leader()
			mustPut(t, leader.Cluster, "t")
			if age := time.Since(leader.State().Time()); age > time.Minute {
				t.Errorf("the first write is %v old", age)
			}
		})
	}
}

// A log that is years ahead, as the first release could write it, still has a
// time that goes on.
func TestTimeGoesOnInALogThatIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := cluster.NewClock(nil)
		first := time.Now().Add(wrong)
		k.Applied(first)
		k.Lead()
		log := first
		for range 100 {
			for range 50 { // writes; the log's time never goes back
				<-time.After(100 * time.Millisecond)
				if now := k.Now(); now.After(log) {
					log = now
				}
				k.Applied(log)
			}
			k.Adjust(1)
		}
		if passed := k.Now().Sub(first); passed < 450*time.Second || passed >= 460*time.Second {
			t.Errorf("the cluster's time went on by %v in 500s, want a tenth less than that", passed)
		}
		if got, _ := k.Ahead(); got != time.Until(k.Now()) {
			t.Errorf("the time is said to be ahead by %v, want %v", got, time.Until(k.Now()))
		}
	})
}

func TestOldEntriesSetNoFollowerBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := cluster.NewClock(nil)
		k.Applied(time.Now())
		for _, step := range []struct {
			name                   string
			after, age, wantBehind time.Duration
		}{
			{"a late entry", time.Second, time.Second, 0},
			{"one from the start of an outage", time.Hour, time.Hour, 0},
			{"one from the middle of a long backlog", 10 * time.Second, time.Minute, 0},
			{"a new one", time.Second, time.Millisecond, time.Millisecond},
			{"the first of a leader whose time runs slower", time.Minute, 6 * time.Second, time.Millisecond},
			{"its next", 10 * time.Second, 7 * time.Second, 7 * time.Second},
		} {
			<-time.After(step.after)
			k.Applied(time.Now().Add(-step.age))
			if behind := time.Since(k.Now()); behind != step.wantBehind {
				t.Errorf("%s: the time is %v behind, want %v", step.name, behind, step.wantBehind)
			}
		}
	})
}

// A new leader may fail to read the other clocks, as it does just after a partition.
func TestOneClockAloneMovesNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := cluster.NewClock(ahead(wrong))
		k.Applied(time.Now().Add(-time.Hour))
		k.Lead()
		k.Adjust(2)
		if lead := time.Until(k.Now()); lead != -time.Hour {
			t.Fatalf("the leader's own clock has moved the time to %v from now", lead)
		}

		k.Heard("n2", time.Now())
		k.Adjust(2)
		if lead := time.Until(k.Now()); lead != 0 {
			t.Errorf("with a quorum of clocks the time is %v from now", lead)
		}
	})
}

// A leader whose clock is behind must not take it for that of the cluster either.
func TestOneClockAloneSlowsNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := cluster.NewClock(ahead(-wrong))
		k.Applied(time.Now())
		k.Lead()
		<-time.After(time.Minute)
		k.Adjust(2)

		if lead := time.Until(k.Now()); lead != 0 {
			t.Errorf("the leader's own clock has moved the time to %v from now", lead)
		}
		if got, known := k.Ahead(); known {
			t.Errorf("by one clock of three, the time is said to be ahead by %v", got)
		}
	})
}

// A new leader applies the rest of the log after it has read the clocks.
func TestAheadCountsEntriesThatAreAppliedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := cluster.NewClock(nil)
		k.Applied(time.Now())
		k.Lead()
		k.Adjust(1)
		k.Applied(time.Now().Add(year))
		if got, known := k.Ahead(); got != year || !known {
			t.Errorf("the time is said to be ahead by %v (known: %t), want a year", got, known)
		}

		k.Lead()
		if got, known := k.Ahead(); known {
			t.Errorf("by the clocks of an earlier term, the time is said to be ahead by %v", got)
		}
	})
}

// The founder's clock is two hours ahead. Every node must know calendar time, also under another leader, and the offset must end
// with the repair of clocks that were wrong.
func TestOffsetIsRecorded(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		var shift atomic.Int64
		shift.Store(int64(2 * time.Hour))
		clock := func() time.Time { return time.Now().Add(time.Duration(shift.Load())) }

		f := newFleet(t, 3)
		for _, n := range f.nodes {
			n.cfg.Clock = clock
		}
		f.start(f.nodes...)
		f.settled()

		agree := func() error {
			for _, n := range f.nodes {
				if behind := clock().Sub(clockoffset.In(n.State()).Calendar(n.Now())); behind < 0 || behind > 4*time.Second {
					return fmt.Errorf("the calendar of %s is behind by %v", n.name, behind)
				}
			}
			return nil
		}
		shift.Store(0)
		f.eventually("calendar time", agree)

		recorded := clockoffset.In(f.leader().State())
		f.transferTo(f.followers()[0].name, f.leader)
		for range 40 {
			<-time.After(1700 * time.Millisecond)
			must(t, agree())
		}
		if is := clockoffset.In(f.leader().State()); is != recorded {
			t.Errorf("the offset %+v was recorded again as %+v", recorded, is)
		}

		shift.Store(int64(2 * time.Hour))
		f.until("the end of the offset", func() bool { return clockoffset.In(f.leader().State()) == clockoffset.Offset{} })
	})
}
