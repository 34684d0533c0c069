package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// hasty makes nodes look for absent members often, and remove them at once.
func hasty(c *cluster.Config) {
	c.DeadVoterGrace = time.Millisecond
	c.Timing.Rejoin, c.Timing.Reconcile = 100*time.Millisecond, 50*time.Millisecond
}

// grown returns a cluster that began with one node, and has grown to a size of three or four.
func grown(t *testing.T, size int, opts ...option) *fleet {
	f := running(t, 1, opts...)
	for range size - 1 {
		f.start(f.add(1, opts...))
	}

	f.until("the cluster has grown", func() bool {
		l := f.leader()
		s := l.Status()
		enrolled := !l.HasKey() || l.State().Members.Len() == size
		return len(s.Members) == size && s.Quorum.Voters == 3 && enrolled && l.State().Level() == fsm.NewestLevel
	})
	return f
}

// Of two nodes that stop, the first is removed and stays missing. The second is the third voter, and stays.
func TestGrownClusterKeepsThreeVoters(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, testGrownClusterKeepsThreeVoters)
}

func testGrownClusterKeepsThreeVoters(t *testing.T) {
	f := grown(t, 4, closed, hasty)
	first := f.followers()[0]
	f.stop(first)
	f.until("the first is missing", func() bool { return f.leader().State().NodeMissing(first.name) })

	// The leader removes nodes in the order of their names, so it has passed over the voter when n5 is gone.
	second := f.followers()[0]
	witness := f.add(1, closed, hasty, func(c *cluster.Config) { c.NonVoter, c.Join = true, []string{f.leader().cfg.GossipAddr} })
	f.start(witness)
	f.until("n5 is a member", func() bool {
		return f.leader().State().Members.Has(witness.name) && len(f.leader().Status().Members) == 4
	})
	f.stop(second)
	f.stop(witness)
	f.until("n5 is missing", func() bool { return f.leader().State().NodeMissing(witness.name) })
	if q := f.leader().Status().Quorum; q.Voters != 3 {
		t.Fatalf("the quorum is %+v", q)
	}

	l := f.leader()
	must(t, l.RemoveMember(within(t), first.name, false))
	if s := l.State(); s.NodeMissing(first.name) || s.Members.Has(first.name) || !s.NodeRemoved(first.name, first.cfg.Incarnation) {
		t.Error("after its removal by a user, the node is still missing, keeps its key, or is let in again")
	}
}

// A first node restarts on an empty disk, without join peers.
func TestSecondClusterIsReported(t *testing.T) {
	tier.Require(t, tier.CI)
	ownKey := func(c *cluster.Config) {
		closed(c)
		c.Keys.Secret = peer.NewSecret()
	}
	for name, c := range map[string]struct {
		size        int
		old, second option
	}{
		"secured, and removed as dead": {4, closed, ownKey},
		"with one key file":            {3, closed, closed},
		"unsecured":                    {3, func(*cluster.Config) {}, func(*cluster.Config) {}},
	} {
		runVirtual(t, name, func(t *testing.T) {
			f := grown(t, c.size, c.old, hasty)
			first := f.nodes[0]
			f.stop(first)
			f.until("n1 is removed if it can be", func() bool { return c.size == 3 || f.leader().State().NodeMissing(first.name) })
			for _, n := range f.nodes[1:] {
				if found := n.Status().Foreign; len(found) > 0 {
					t.Errorf("%s reports %+v before there is a second cluster", n.name, found)
				}
			}

			// It is founded elsewhere: with the same key, the old cluster could adopt it before it has an ID.
			other := running(t, 1, c.second, hasty)
			second := other.nodes[0]
			other.stop(second)
			second.cfg.PeerAddr, second.cfg.GossipAddr, second.cfg.Join = first.cfg.PeerAddr, first.cfg.GossipAddr, nil
			other.start(second)

			for _, n := range f.nodes[1:] {
				reports(t, n, cluster.ForeignPeer{Node: first.name, Address: first.cfg.PeerAddr})
			}
			reports(t, second, cluster.ForeignPeer{Address: "127.0.0.1"})

			other.until("it stops serving", func() bool { return second.SecondCluster() != nil })
			if second.Confirmed() || second.Ready() == nil || second.Status().Problem == "" {
				t.Error("the second cluster serves")
			}

			other.kill(second)
			reports(t, f.nodes[1])
		})
	}
}

// reports waits until a node reports exactly these foreign peers.
func reports(t *testing.T, n *node, want ...cluster.ForeignPeer) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s reports %+v", n.name, want), func() error {
		got := n.Status().Foreign
		if !slices.EqualFunc(got, want, func(a, b cluster.ForeignPeer) bool { return a.Node == b.Node && a.Address == b.Address }) {
			return fmt.Errorf("it reports %+v", got)
		}
		return nil
	})
}

func TestOnlyAnEmptyLoneFounderStopsServing(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, end := range map[string]func(t *testing.T, old, fresh *fleet){
		"acknowledged": func(t *testing.T, _, fresh *fleet) {
			if n := fresh.nodes[0]; !n.AcknowledgeSecondCluster() || n.AcknowledgeSecondCluster() {
				t.Error("only the first acknowledgement should change anything")
			}
		},
		"with data": func(t *testing.T, _, fresh *fleet) {
			if _, err := fresh.nodes[0].Propose(t.Context(), fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders"}}); err != nil {
				t.Fatal(err)
			}
		},
		"with a peer": func(_ *testing.T, _, fresh *fleet) {
			fresh.start(fresh.add(1, hasty, func(c *cluster.Config) { c.Join = []string{fresh.nodes[0].cfg.GossipAddr} }))
		},
		"after the old nodes have stopped": func(t *testing.T, old, _ *fleet) {
			old.kill(old.nodes[1])
			old.kill(old.nodes[2])
			async.Sleep(t.Context(), time.Minute)
		},
	} {
		runVirtual(t, name, func(t *testing.T) {
			old := grown(t, 3, hasty)
			first := old.nodes[0]
			old.stop(first)

			fresh := running(t, 1, hasty)
			second := fresh.nodes[0]
			fresh.stop(second)
			second.cfg.PeerAddr, second.cfg.Join = first.cfg.PeerAddr, []string{second.cfg.GossipAddr} // which exempts no founder
			fresh.start(second)
			fresh.until("it stops serving", func() bool { return second.SecondCluster() != nil })

			end(t, old, fresh)
			fresh.until("it serves", func() bool { return second.Ready() == nil && second.Confirmed() && second.Status().Problem == "" })
		})
	}
}

func TestFirstDataWaitsForTheOldClusterToConnect(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, c := range map[string]struct{ isAtOldAddress, isAcknowledged, isRefused bool }{
		"at the old address":   {isAtOldAddress: true, isRefused: true},
		"acknowledged at once": {isAtOldAddress: true, isAcknowledged: true},
		"elsewhere":            {},
	} {
		runVirtual(t, name, func(t *testing.T) {
			old := grown(t, 3, hasty)
			first := old.nodes[0]
			old.stop(first)

			fresh := running(t, 1, hasty)
			second := fresh.nodes[0]
			fresh.stop(second)
			second.cfg.Join, second.cfg.Timing.Rejoin = nil, 20*time.Second // no visitor lasts before that
			if c.isAtOldAddress {
				second.cfg.PeerAddr = first.cfg.PeerAddr
			}
			fresh.start(second)
			fresh.until("it serves", func() bool { return second.Ready() == nil })

			if c.isAcknowledged && !second.AcknowledgeSecondCluster() {
				t.Error("an acknowledgement before the stop is ignored")
			}
			if err := second.RuleOutSecondCluster(t.Context()); (err != nil) != c.isRefused {
				t.Errorf("the first data: %v", err)
			}

			async.Sleep(t.Context(), 30*time.Second)
			if err := second.SecondCluster(); (err != nil) != c.isRefused {
				t.Errorf("later: %v", err)
			}
		})
	}
}
