//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// TestMeasureDurableFailover logs how long durable keys cannot be written after the faults that need a network for each
// machine. "make bench-durable" has the other faults.
func TestMeasureDurableFailover(t *testing.T) {
	full(t)
	faults := []struct {
		name   string
		strike func(*auctionFleet, *node)
	}{
		{"cut off", (*auctionFleet).cutOff},
		{"power loss", func(a *auctionFleet, n *node) {
			a.cutOff(n) // first, so that the machine's kernel refuses no connection
			a.killMachine(n)
		}},
	}

	for _, fault := range faults {
		for _, role := range []string{"follower", "leader"} {
			t.Run(fault.name+"/"+role, func(t *testing.T) {
				a := startSteadyAuction(t)
				victim := a.leader()
				if role == "follower" {
					victim = a.others(victim)[0]
				}

				struck := time.Now()
				fault.strike(a, victim)
				a.awaitNewLots(a.others(victim))
				t.Logf("%s of Raft's %s: all keys were written after %s", fault.name, role, time.Since(struck).Round(time.Millisecond))
			})
		}
	}
}

// awaitNewLots returns when each of 24 new lots has accepted a bid. Some of them belong to each owner.
func (a *auctionFleet) awaitNewLots(through []*node) {
	var lots sync.WaitGroup
	for k := range 24 {
		lots.Go(func() {
			name := fmt.Sprint("new-", k)
			if !bidUntilAccepted(a.t.Context(), through[k%len(through)], name) {
				a.t.Errorf("lot %s has accepted no bid", name)
			}
		})
	}
	lots.Wait()
}

// bidUntilAccepted does not wait for a bid before it sends the next: one that hangs at the lost owner must not hide that
// the key is served again.
func bidUntilAccepted(ctx context.Context, n *node, lot string) bool {
	var bids sync.WaitGroup
	defer bids.Wait()
	ctx, cancel := context.WithTimeout(ctx, settleDeadline)
	defer cancel()

	var isAccepted atomic.Bool
	for amount := 1; async.Sleep(ctx, 100*time.Millisecond); amount++ {
		bids.Go(func() {
			status, _, err := askLot(ctx, n, http.MethodPost, lot, fmt.Sprint(amount))
			if err == nil && status == http.StatusOK {
				isAccepted.Store(true)
				cancel()
			}
		})
	}
	return isAccepted.Load()
}
