//go:build linux

package e2e_test

import (
	"errors"
	"sync"
	"testing"
	"time"
)

// TestBankThroughABrokenLink drops one follower's packets to the other for two minutes. Requests for a second group make
// their proxies find each other's instances unreachable, and still no payment may fail.
func TestBankThroughABrokenLink(t *testing.T) {
	full(t)
	b := openBank(t, startWiredKeys(t, "bank"))
	b.change("scaling out", func() {
		b.cli("group", "update", "bank", "--min", "3", "--wait")
		b.cli("deploy", "site", "--command", "@sample", "--host", "site", "--min", "3", "--bake", "1s")
	})

	followers := b.others(b.leader())
	b.network.drop(followers[0], followers[1])

	var visitors sync.WaitGroup
	end := time.Now().Add(2 * time.Minute)
	for _, n := range b.nodes {
		visitors.Go(func() {
			for time.Now().Before(end) {
				_, _ = n.browse("site", "") // those that were under way on the link may fail
				<-time.After(trafficPause)
			}
		})
	}
	visitors.Wait()
	b.ledger.awaitResponses(everyClient)

	if failures := b.ledger.takeFailures(); len(failures) > 0 {
		t.Errorf("%d payments failed: %v", len(failures), errors.Join(failures[:min(5, len(failures))]...))
	}
	b.network.join(b.nodes...)
	b.ledger.audit()
}
