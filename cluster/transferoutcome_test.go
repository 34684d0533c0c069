package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// Raft reports success when n1 steps down. It does so in its old term, which the other voters still confirm.
func TestTransferSucceedsOnlyIfItsTargetLeads(t *testing.T) {
	for name, tt := range map[string]struct {
		to string
		// winners has the outcome of each attempt's election; "" for none.
		winners []string
		wantErr string
	}{
		"the target wins":             {to: "n2", winners: []string{"n2"}},
		"any other node may win":      {to: "", winners: []string{"n3"}},
		"the second attempt succeeds": {to: "n2", winners: []string{"n1", "n2"}},
		"another node wins":           {to: "n2", winners: []string{"n3"}, wantErr: "node n3 has won the election"},
		"the old leader always wins":  {to: "", winners: []string{"n1", "n1", "n1"}, wantErr: "node n1 was elected again"},
		"nobody wins":                 {to: "n2", winners: []string{""}, wantErr: "no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
				transfer := f.RunTransfers()
				stepDown := make(chan struct{})
				f.Set(func(w *cluster.World) {
					w.Leader = "n1"
					w.Transfer = func() error {
						<-stepDown
						return nil
					}
				})
				f.Orders(time.Minute) // a steady term, after which a leader would stand again

				result := make(chan error, 1)
				go func() { result <- transfer(tt.to) }()
				for _, winner := range tt.winners {
					wantOrders(t, f, "an attempt", time.Millisecond, "transfer")
					f.Set(func(w *cluster.World) { w.Leader = "" })
					stepDown <- struct{}{}
					wantOrders(t, f, "the target's election", 100*time.Millisecond, "")
					if len(result) > 0 {
						t.Fatalf("the transfer has returned %v before the election has ended", <-result)
					}
					f.Set(func(w *cluster.World) { w.Leader, w.Term = winner, w.Term+1 })
				}

				err := <-result
				isAsWanted := err == nil && tt.wantErr == ""
				if tt.wantErr != "" {
					isAsWanted = fsm.KindOf(err) == fsm.Unavailable && strings.Contains(err.Error(), tt.wantErr)
				}
				if !isAsWanted {
					t.Errorf("got %v, want %q", err, tt.wantErr)
				}
			})
		})
	}
}

// Each transfer waits for a steady term, so several clusters share the 500 of the nightly run.
func TestTransfersUnderWritesEndAtTheirTarget(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	var clusters sync.WaitGroup
	for n := range tier.Pick(1, 1, 5) {
		clusters.Go(func() {
			t.Run(fmt.Sprint(n), func(t *testing.T) { transferUnderWrites(t, tier.Pick(4, 4, 100)) })
		})
	}
	clusters.Wait()
}

func transferUnderWrites(t *testing.T, rounds int) {
	f := running(t, 3, func(c *cluster.Config) { // no election may have another cause than a transfer
		const long = 5 * time.Second
		c.Timing.Heartbeat, c.Timing.Election, c.Timing.Lease, c.Timing.Patience, c.Timing.DiskStall = long, long, long, long, long
	})

	ctx, stopWrites := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stopWrites()
	for _, n := range f.nodes {
		writers.Go(func() {
			for async.Sleep(ctx, 5*time.Millisecond) {
				_, _ = n.Propose(ctx, put(n.name)) // only the appends matter
			}
		})
	}

	failures := 0
	for round := range rounds {
		old, target := f.settled(), f.followers()[round%2]
		term := old.Status().Term
		if err := old.TransferLeadership(within(t), target.name); err != nil {
			t.Logf("round %d: %v", round, err)
			failures++
			continue
		}

		first := old.Status().Leader
		async.Sleep(ctx, cluster.SteadyTerm)
		if later := old.Status().Leader; first != target.name || later != target.name {
			t.Errorf("round %d: after a transfer from %s to %s, %q has led, and then %q", round, old.name, target.name, first, later)
		}
		if !old.HasYielded(term) {
			t.Errorf("round %d: %s could have stood again in term %d", round, old.name, term)
		}
	}

	t.Logf("%d of %d transfers have reported a failure", failures, rounds)
	if failures == rounds {
		t.Error("no transfer has succeeded")
	}
}
