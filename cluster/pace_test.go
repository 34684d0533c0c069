package cluster_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func pacerOf(t *testing.T, nodes int) *cluster.Pacer {
	p := cluster.NewPacer(t.Context(), nodes)
	p.Append(9)
	return p
}

// The times in these tests are virtual.
func TestOnlyRepeatedAppendsWait(t *testing.T) {
	idle := &raft.AppendEntriesRequest{PrevLogEntry: 9, LeaderCommitIndex: 9}
	uncommitted := &raft.AppendEntriesRequest{PrevLogEntry: 9, LeaderCommitIndex: 8}
	behind := &raft.AppendEntriesRequest{PrevLogEntry: 8, LeaderCommitIndex: 8}
	entry := &raft.AppendEntriesRequest{PrevLogEntry: 9, LeaderCommitIndex: 9, Entries: []*raft.Log{{Index: 10}}}

	for name, tt := range map[string]struct {
		nodes      int
		last, next *raft.AppendEntriesRequest
		want       time.Duration
	}{
		"a repeat":               {8, idle, idle, 200 * time.Millisecond},
		"a small cluster":        {7, idle, idle, 0},
		"the first":              {8, nil, idle, 0},
		"an entry":               {8, idle, entry, 0},
		"a new commit index":     {8, uncommitted, idle, 0},
		"a commit is awaited":    {8, uncommitted, uncommitted, 0},
		"an entry has just come": {8, behind, behind, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			isSent := pacerOf(t, tt.nodes).HoldAppend(tt.last, tt.next)
			if waited := time.Since(begin); !isSent || waited != tt.want {
				t.Errorf("%s: sent: %t, after %v; want after %v", name, isSent, waited, tt.want)
			}
		})
	}

	synctest.Test(t, func(t *testing.T) {
		p, begin := pacerOf(t, 8), time.Now()
		time.AfterFunc(time.Millisecond, func() { p.Append(10) })
		if p.HoldAppend(idle, idle) || time.Since(begin) != time.Millisecond {
			t.Errorf("an entry has waited behind an empty append, for %v", time.Since(begin))
		}
	})
}

func TestHeartbeatsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expect := func(p *cluster.Pacer, node string, want time.Duration) {
			t.Helper()
			begin := time.Now()
			p.HoldHeartbeat(node)
			if waited := time.Since(begin); waited != want {
				t.Errorf("the heartbeat of %s waited %v, want %v", node, waited, want)
			}
		}
		expect(pacerOf(t, 7), "n4", 0)

		p := pacerOf(t, 8)
		expect(p, "n3", 0)
		expect(p, "n4", 800*time.Millisecond)

		time.AfterFunc(time.Millisecond, p.Settle)
		expect(p, "n4", 800*time.Millisecond)

		time.AfterFunc(time.Millisecond, p.Suspend)
		expect(p, "n4", time.Millisecond)
		expect(p, "n4", 0)

		p = pacerOf(t, 8)
		time.AfterFunc(time.Millisecond, p.Depose)
		expect(p, "n4", time.Millisecond)
	})
}

func TestNonVotersGetEntriesInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expect := func(p *cluster.Pacer, node string, entries int, want time.Duration) {
			t.Helper()
			begin := time.Now()
			p.SendEntries(node, entries)
			if waited := time.Since(begin); waited != want {
				t.Errorf("after %d entries, %s waited %v, want %v", entries, node, waited, want)
			}
		}
		expect(pacerOf(t, 7), "n4", 1, 0)

		p := pacerOf(t, 8)
		expect(p, "n3", 1, 0)
		expect(p, "n4", 0, 0)
		expect(p, "n4", cluster.MaxAppendEntries, 0)
		expect(p, "n4", 1, 100*time.Millisecond)

		time.AfterFunc(time.Millisecond, func() { p.Serve("n5") })
		time.AfterFunc(2*time.Millisecond, func() { p.Serve("n4") })
		expect(p, "n4", 1, 2*time.Millisecond)
		expect(p, "n5", 1, 0)
		expect(p, "n5", 1, 100*time.Millisecond)
	})
}

// The dead leader remains one of four voters, so the write needs the node that was promoted.
func TestLargeClusterReplacesItsVoters(t *testing.T) { virtual(t, testLargeClusterReplacesItsVoters) }

func testLargeClusterReplacesItsVoters(t *testing.T) {
	size := 9
	if tier.Includes(tier.Nightly) {
		size = 17 // gossip changes its settings, too
	}

	f := newFleet(t, 0)
	for range 3 {
		f.add(3, func(c *cluster.Config) { c.MaxVoters = 3 })
	}
	f.introduce()
	f.start(f.nodes...)
	for len(f.nodes) < size {
		f.start(f.add(3, func(c *cluster.Config) { c.MaxVoters = 3 }))
	}
	f.configured()

	dead := f.leader()
	f.kill(dead)
	f.until("three voters are alive", func() bool {
		isLost := func(m cluster.Member) bool { return m.Role == cluster.RoleNonVoter || m.Name == dead.name }
		return len(slices.DeleteFunc(f.leader().Status().Members, isLost)) >= 3
	})

	mustPut(t, f.leader().Cluster, "after")
	for _, n := range f.nodes {
		if n.up {
			sees(t, n, "after")
		}
	}
}

// A transfer of leadership waits for an empty append.
func TestASuspensionSendsAHeldAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idle := &raft.AppendEntriesRequest{PrevLogEntry: 9, LeaderCommitIndex: 9}
		p, begin := pacerOf(t, 8), time.Now()
		time.AfterFunc(time.Millisecond, p.Suspend)

		isFirstSent, isSecondSent := p.HoldAppend(idle, idle), p.HoldAppend(idle, idle)
		if !isFirstSent || !isSecondSent || time.Since(begin) != time.Millisecond {
			t.Errorf("an append was dropped, or has waited for %v", time.Since(begin))
		}
	})
}
