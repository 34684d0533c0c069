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

// firstDurableRelease returns release 0.6.0 with the directory of its examples, which users have copied.
func firstDurableRelease(t *testing.T) (r release.Release, examples string) {
	r, err := release.Find("0.6.0")
	must(t, err)

	source, err := r.Source(t.Context())
	if errors.Is(err, release.ErrNoHistory) {
		t.Skip(err)
	}
	must(t, err)
	return r, filepath.Join(source, "examples")
}

// TestOlderExampleAuction runs the auction of 0.6.0 under bids: through an upgrade in place from that release, with
// instances of the newest feature level, and as a group that is created at that level.
func TestOlderExampleAuction(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	from, examples := firstDurableRelease(t)
	s := installBinary(t, 3, releaseBinary(t, from))
	s.reachesLevel(from.Level)

	program := s.copyFile("programs/auction.py", filepath.Join(examples, "auction/auction.py"))
	a := &auctionFleet{keysFleet: keysFleet{fleet: s.fleet, group: "auction"}}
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

// TestOlderExampleRooms is TestRoomsExample with the program of 0.6.0, which passes only a TCP check.
func TestOlderExampleRooms(t *testing.T) {
	full(t)
	_, examples := firstDurableRelease(t)
	chatThroughScaleOut(t, deployRooms(t, filepath.Join(examples, "rooms"), patientCheck))
}
