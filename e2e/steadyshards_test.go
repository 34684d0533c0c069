//go:build linux

package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// Shards fail over early, so these tests look for false alarms. Each runs for ten minutes; SEEDS sets another number.

func TestSteadyShardsBesideBusyLoops(t *testing.T) {
	full(t)
	a := startSteadyAuction(t)
	a.burn(2)
	a.wantSteadyShards(func() {})
}

func TestSteadyShardsWithPacketLoss(t *testing.T) {
	full(t)
	needs(t, "nft")
	a := startSteadyAuction(t)
	for _, n := range a.nodes {
		a.network.loseShare(n, 5)
	}

	a.wantSteadyShards(func() {
		for _, n := range a.nodes {
			a.network.do("ip", "netns", "exec", n.ns, "nft", "delete table ip loss")
		}
	})
}

// loseShare loses a percentage of the packets that a node gets from the other nodes.
func (w *network) loseShare(n *node, percent int) {
	w.t.Helper()
	rule := fmt.Sprintf("ip saddr != { %s, %s.254, 127.0.0.0/8 } numgen random mod 100 < %d drop", n.ip, w.subnet, percent)
	w.do("ip", "netns", "exec", n.ns, "nft",
		"add table ip loss; add chain ip loss input { type filter hook input priority 0; }; add rule ip loss input "+rule)
}

// startSteadyAuction has an owner on each node. Its placement ignores the load, so only a failover moves a shard.
func startSteadyAuction(t *testing.T) *auctionFleet {
	a := startAuction(t)
	a.cli("keyspace", "update", "auction", "--placement", "balanced")
	a.change("scaling out", func() { a.cli("group", "scale", "auction", "3", "--wait") })
	eventually(t, settleDeadline, "stored shards that are led by their owners' nodes", a.leadersFollowOwners)
	a.settled("auction-data", len(a.nodes))
	return a
}

// leadersFollowOwners returns an error until the planned moves have ended that come some seconds after a change of owners.
func (a *auctionFleet) leadersFollowOwners() error {
	owned, err := a.any().ListShards(a.t.Context(), "auction", client.WithLimit(1000))
	if err != nil {
		return err
	}
	stored, err := a.any().ListShards(a.t.Context(), "auction-data", client.WithLimit(1000))
	if err != nil {
		return err
	}

	for _, shard := range stored.Items {
		owner := owned.Items[shard.Shard*len(owned.Items)/len(stored.Items)]
		if shard.Node != owner.Node {
			return fmt.Errorf("%s leads shard %d, whose owner is on %s", shard.Node, shard.Shard, owner.Node)
		}
	}
	return nil
}

// wantSteadyShards counts the moves of shards under the ledger's load, then ends the disturbance and checks the ledger.
func (a *auctionFleet) wantSteadyShards(endDisturbance func()) {
	counters := []*moveCounter{{keyspace: "auction"}, {keyspace: "auction-data"}}
	span := time.Duration(trials(10)) * time.Minute
	for end := time.Now().Add(span); time.Now().Before(end) && async.Sleep(a.t.Context(), time.Second); {
		for _, c := range counters {
			before := c.moves
			c.look(a.fleet)
			if c.moves > before {
				a.t.Logf("%s: %d moves at %s", c.keyspace, c.moves-before, time.Now().Format(time.TimeOnly))
			}
		}
	}

	for _, c := range counters {
		a.t.Logf("%s: %d moves of its %d shards in %s", c.keyspace, c.moves, len(c.epochs), span)
		if c.moves > len(c.epochs)/10 {
			a.t.Errorf("more than a tenth of the shards of %s have moved", c.keyspace)
		}
	}

	endDisturbance()
	a.ledger.awaitResponses(everyClient)
	a.ledger.stop()
	a.verify()
	if failures := a.ledger.takeFailures(); len(failures) > a.ledger.amount/100 {
		a.t.Errorf("%d of %d requests failed, such as: %v", len(failures), a.ledger.amount, failures[0])
	}

	a.wantMovesAfterAKill(counters)
}

// wantMovesAfterAKill proves that the counters see a failover.
func (a *auctionFleet) wantMovesAfterAKill(counters []*moveCounter) {
	for _, c := range counters {
		c.moves = 0
	}

	a.killMachine(a.nodes[len(a.nodes)-1])
	for _, c := range counters {
		eventually(a.t, settleDeadline, "a failover in "+c.keyspace, func() error {
			if c.look(a.fleet); c.moves <= len(c.epochs)/10 {
				return fmt.Errorf("%d shards have moved", c.moves)
			}
			return nil
		})
	}
}

// moveCounter counts how often the shards of a keyspace get another owner or leader.
type moveCounter struct {
	keyspace string
	epochs   map[int]uint64
	moves    int
}

func (c *moveCounter) look(f *fleet) {
	if c.epochs == nil {
		c.epochs = map[int]uint64{}
	}

	eventually(f.t, settleDeadline, "the shards of "+c.keyspace, func() error {
		list, err := f.any().ListShards(f.t.Context(), c.keyspace, client.WithLimit(1000))
		if err != nil {
			return err
		}

		for _, shard := range list.Items {
			last, isKnown := c.epochs[shard.Shard]
			if isKnown && shard.Epoch > last {
				c.moves++
			}
			c.epochs[shard.Shard] = max(last, shard.Epoch) // the node that responds may be behind
		}
		return nil
	})
}
