//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestAuctionThroughEverything runs examples/auction under a ledger of bids, on three nodes with a network each. Only
// the faults may cost requests.
func TestAuctionThroughEverything(t *testing.T) {
	full(t)
	a := startAuction(t)

	a.change("waking from zero", func() {})
	a.change("scaling out", func() { a.cli("group", "scale", "auction", "8", "--wait") })
	a.change("scaling in", func() { a.cli("group", "scale", "auction", "2", "--wait") })
	a.change("the deploy", func() { a.cli("deploy", "auction", "--env", "VERSION=2") })
	a.change("the rollback", func() { a.cli("group", "rollback", "auction") })
	a.change("the reshard of the map", func() { a.reshard("auction", 100) })
	a.change("the reshard of the data", func() { a.reshard("auction-data", 60) })

	for _, n := range a.nodes {
		a.fault("killed", n, func() { a.killMachine(n) }, n.start)
		a.fault("frozen", n, n.freeze, n.thaw)
		a.fault("cut off", n, func() { a.cutOff(n) }, func() { a.network.join(a.nodes...) })
	}

	a.killAll()
	for _, n := range a.nodes {
		n.endInstances()
	}
	a.startAll()
	a.awaitRecovery("all lost power")
	a.change("the time after the faults", func() {})

	a.ledger.stop()
	a.cli("group", "scale", "auction", "0") // so the last alarms must wake the group
	a.verify()
}

// auctionFleet runs examples/auction as the group "auction".
type auctionFleet struct {
	*fleet
	network *network
	ledger  *bidLedger
}

func startAuction(t *testing.T) *auctionFleet {
	tier.RequireProgram(t, python)
	a := &auctionFleet{}
	a.fleet, a.network = wiredFleet(t, 3)
	a.flags = append(a.flags, "--allow-artifacts")
	a.startAll()
	a.whole()
	a.reachesNewestLevel()

	a.cli("deploy", "auction", "../examples/auction/auction.py", "--shard-key", "path:2", "--durable", "--check-http", "/healthz", "--min", "0", "--max", "20", "--env", "DURATION=8")
	a.cli("group", "scale", "auction", "0", "--wait")
	a.settled("auction-data", len(a.nodes))
	a.ledger = beginBidding(t, a.nodes)
	return a
}

// change makes a change that must cost no request.
func (a *auctionFleet) change(what string, change func()) {
	a.t.Helper()
	change()
	a.ledger.awaitResponses(everyBidder)
	a.placed("auction")
	a.ledger.awaitResponses(everyBidder)

	if failures := a.ledger.takeFailures(); len(failures) > 0 {
		a.t.Errorf("%d requests failed during %s: %v", len(failures), what, errors.Join(failures[:min(5, len(failures))]...))
	}
}

func (a *auctionFleet) reshard(keyspace string, shards int) {
	a.t.Helper()
	a.cli("keyspace", "reshard", keyspace, "--shards", fmt.Sprint(shards))
	eventually(a.t, 2*settleDeadline, "the new layout", func() error {
		st, err := a.any().KeyspaceStatus(a.t.Context(), keyspace)
		if err == nil && st.Shards != shards {
			err = fmt.Errorf("%+v", st)
		}
		return err
	})
}

// fault hits a machine that owns keys, and repairs it once the clients of the other nodes are served again.
func (a *auctionFleet) fault(what string, n *node, begin, repair func()) {
	a.t.Helper()
	a.giveKeysTo(n)

	begin()
	a.down(n)
	a.ledger.awaitResponses(func(bidder int) bool { return a.nodes[bidder%len(a.nodes)] != n })

	repair()
	a.awaitRecovery(n.name + " was " + what)
}

// giveKeysTo grows the group until a node has an instance. A new instance goes to the emptiest node.
func (a *auctionFleet) giveKeysTo(n *node) {
	a.t.Helper()
	a.change("the scaling between faults", func() {
		a.cli("group", "scale", "auction", "2", "--wait")
		a.cli("group", "scale", "auction", "3", "--wait")
	})

	eventually(a.t, settleDeadline, "shards on "+n.name, func() error {
		st, err := a.any().GroupStatus(a.t.Context(), "auction")
		if err != nil {
			return err
		}
		for _, i := range st.Instances {
			if i.Node == n.name && i.State.Active() {
				return nil
			}
		}
		return fmt.Errorf("the instances are %+v", st.Instances)
	})
}

func (a *auctionFleet) killMachine(n *node) {
	n.kill()
	n.endInstances()
}

func (a *auctionFleet) cutOff(n *node) {
	for _, other := range a.others(n) {
		a.network.cut(n, other)
	}
}

// awaitRecovery waits until all is as before a fault, and logs what the fault has cost.
func (a *auctionFleet) awaitRecovery(fault string) {
	a.t.Helper()
	a.whole()
	a.converged("auction")
	a.placed("auction")
	a.settled("auction-data", len(a.nodes))
	a.ledger.awaitResponses(everyBidder)
	a.t.Logf("%s: %d requests failed", fault, len(a.ledger.takeFailures()))
}

// verify waits for all alarms without a request to the service, and then checks each lot.
func (a *auctionFleet) verify() {
	a.t.Helper()
	eventually(a.t, 2*settleDeadline, "the last alarms", func() error {
		for name := range a.ledger.lots {
			key, err := a.any().GetDurableKey(a.t.Context(), "auction", name, "")
			if err == nil && key.Alarm != nil {
				return fmt.Errorf("lot %s has %+v", name, key.Alarm)
			}
			if err != nil && len(a.ledger.lots[name].accepted) > 0 {
				return err
			}
		}
		return nil
	})

	accepted, refused, unknown := 0, 0, 0
	for name, record := range a.ledger.lots {
		_, final, err := askLot(a.t.Context(), a.nodes[0], http.MethodGet, name, "")
		must(a.t, err)
		if err := record.check(final); err != nil {
			a.t.Errorf("lot %s: %v", name, err)
		}
		accepted += len(record.accepted)
		refused += len(record.refused)
		unknown += len(record.unknown)
	}
	a.t.Logf("%d lots; %d bids were accepted, %d refused, and %d failed", len(a.ledger.lots), accepted, refused, unknown)
}
