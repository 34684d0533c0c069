//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"testing"
)

// TestAuctionThroughEverything runs examples/auction under a ledger of bids, on three nodes with a network each. Only
// the faults may cost requests.
func TestAuctionThroughEverything(t *testing.T) {
	full(t)
	a := startAuction(t)

	a.changeEverything()
	a.hitEveryMachine(a.fault)
	a.cutAllPower()

	a.ledger.stop()
	a.cli("group", "scale", "auction", "0") // so the last alarms must wake the group
	a.verify()
}

// auctionFleet runs examples/auction as the group "auction".
type auctionFleet struct {
	keysFleet
	ledger *bidLedger
}

func startAuction(t *testing.T) *auctionFleet {
	a := &auctionFleet{keysFleet: startWiredKeys(t, "auction")}
	a.cli("deploy", "auction", "../examples/auction/auction.py", "--shard-key", "path:2", "--durable", "--check-http", "/healthz", "--min", "0", "--max", "20", "--env", "DURATION=8")
	a.cli("group", "scale", "auction", "0", "--wait")
	a.settled("auction-data", len(a.nodes))
	a.beginBidding(t)
	return a
}

func (a *auctionFleet) beginBidding(t *testing.T) {
	a.ledger = beginBidding(t, a.nodes)
	a.clients = a.ledger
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
