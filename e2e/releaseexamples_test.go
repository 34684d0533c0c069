//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// latestExamples returns the latest release with the directory of its examples, which users have copied.
func latestExamples(t *testing.T) (r release.Release, examples string) {
	r = release.Latest()
	source, err := r.Source(t.Context())
	if errors.Is(err, release.ErrNoHistory) {
		t.Skip(err)
	}
	must(t, err)
	return r, filepath.Join(source, "examples")
}

// TestOlderExampleAuction runs the auction of the latest release under bids: through an upgrade in place from that
// release, with instances of the newest feature level, and as a group that is created at that level.
func TestOlderExampleAuction(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	from, examples := latestExamples(t)
	s := installBinary(t, 3, releaseBinary(t, from))
	s.reachesLevel(from.Level)

	program := s.copyFile("programs/auction.py", filepath.Join(examples, "auction/auction.py"))
	a := &auctionFleet{fleet: s.fleet, group: "auction"}
	deploy := func() {
		s.deploy("auction", "command: "+program+", environment: {DURATION: '4'}, "+patientCheck, 2, durableRoute)
		s.settled("auction-data", len(s.nodes))
		a.beginBidding(t)
	}

	deploy()
	for _, n := range s.nodes {
		a.change("the upgrade of "+n.name, func() { s.upgrade(n) })
		a.closesLots(n, "upgraded "+n.name)
	}
	s.reachesNewestLevel()
	a.change("the restart", func() { s.run("group", "restart", "auction") })
	a.closesLots(s.nodes[0], "restarted")
	a.ledger.stop()
	a.verify()

	s.run("group", "delete", "auction", "--wait=2m")
	s.run("keyspace", "delete", "auction-data", "--yes")
	deploy()
	a.change("the first bids", func() { a.closesLots(s.nodes[0], "new") })
	a.ledger.stop()
	a.verify()
}

// closesLots bids through a node for lots whose names need percent-encoding, and waits until their alarms have closed them.
func (a *auctionFleet) closesLots(n *node, prefix string) {
	a.t.Helper()
	for k, key := range overdueKeys {
		status, _, err := askLot(a.t.Context(), n, http.MethodPost, url.PathEscape(prefix+key), fmt.Sprint(k+1))
		if err != nil || status != http.StatusOK {
			a.t.Fatalf("the bid for %q has got status %d: %v", prefix+key, status, err)
		}
	}

	for k, key := range overdueKeys {
		eventually(a.t, settleDeadline, fmt.Sprintf("the close of %q", prefix+key), func() error {
			_, lot, err := askLot(a.t.Context(), n, http.MethodGet, url.PathEscape(prefix+key), "")
			if err == nil && (!lot.Closed || !slices.Equal(lot.Bids, []int{k + 1})) {
				err = fmt.Errorf("the lot is %+v", lot)
			}
			return err
		})
	}
}

// TestOlderExampleRooms is TestRoomsExample with the program of the latest release.
func TestOlderExampleRooms(t *testing.T) {
	full(t)
	_, examples := latestExamples(t)
	chatThroughScaleOut(t, deployRooms(t, filepath.Join(examples, "rooms"), patientCheck))
}

// TestOlderExampleStarters is TestStartersDeploy with the folders that `paceline new` of the latest release writes.
func TestOlderExampleStarters(t *testing.T) {
	full(t)
	from, _ := latestExamples(t)
	deployStarters(t, releaseBinary(t, from))
}

// TestOlderExampleBank runs the bank of the latest release through an upgrade in place from that release, and with
// instances of the newest feature level. At each stage it repeats all earlier payments, and makes a new one.
func TestOlderExampleBank(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	from, examples := latestExamples(t)
	s := installBinary(t, 3, releaseBinary(t, from))
	s.reachesLevel(from.Level)

	program := s.copyFile("programs/bank.py", filepath.Join(examples, "bank/bank.py"))
	s.deploy("bank", "turns: true, command: "+program+", "+patientCheck, 2, durableRoute)
	s.settled("bank-data", len(s.nodes))

	paid := 0
	pay := func(n *node) {
		paid++
		for k := range paid {
			response, err := n.takeTurn(turnRequest{key: "anna", idempotencyKey: fmt.Sprint(k), body: `{"to": "ben", "amount": 1}`})
			if err != nil || response.Status != http.StatusOK {
				t.Fatalf("payment %d at %s has got %d %s: %v", k, n.name, response.Status, response.Body, err)
			}
		}
		awaitBalance(t, n, "anna", 100-paid)
		awaitBalance(t, n, "ben", 100+paid)
	}

	pay(s.nodes[0])
	for _, n := range s.nodes {
		s.upgrade(n)
		pay(n)
	}
	s.reachesNewestLevel()
	s.run("group", "restart", "bank")
	pay(s.nodes[0])
}

func awaitBalance(t *testing.T, n *node, account string, want int) {
	t.Helper()
	eventually(t, settleDeadline, fmt.Sprintf("a balance of %d for %s", want, account), func() error {
		response, err := n.takeTurn(turnRequest{method: http.MethodGet, key: account})
		if err == nil && string(response.Body) != fmt.Sprintf(`{"balance": %d}`, want) {
			err = fmt.Errorf("got %d %s", response.Status, response.Body)
		}
		return err
	})
}
