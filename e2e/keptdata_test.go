//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// leaveWaitingOrders places orders whose charges fail, so that their tasks wait for the next attempt.
func leaveWaitingOrders(f *fleet, p *cardProvider, orders []string) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()

	body := fmt.Sprintf(`{"customer": "test", "total": %d}`, cardAlwaysFails.total())
	for _, order := range orders {
		clients.Go(func() { _, _, _ = askNode(ctx, f.nodes[0], "/orders/"+order, body) })
	}

	eventually(f.t, settleDeadline, "an attempt to charge each order", func() error {
		for _, order := range orders {
			if p.recordOf(order).failed == 0 {
				return fmt.Errorf("order %s has had none", order)
			}
		}
		return nil
	})
}

// TestNewGroupRunsNoTaskOfADeletedOne tries a checkout with test orders, deletes it, and deploys the real one under its name.
func TestNewGroupRunsNoTaskOfADeletedOne(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	const folder = "../examples/checkout/python"
	const flags = "--command checkout.py --path-prefix /orders --handles tasks --check-http /healthz --env PAYMENTS_URL="
	f, orders := running(t, 1, "--allow-artifacts"), []string{"1", "2", "3"}
	sandbox, bank := startCardProvider(t, "127.0.0.1"), startCardProvider(t, "127.0.0.1")

	f.reachesNewestLevel()
	deployTurns(f, "checkout", folder, flags+sandbox.url)
	leaveWaitingOrders(f, sandbox, orders)
	f.cli("group", "delete", "checkout", "--wait")

	deploy := []string{"deploy", "checkout", folder, "--shard-key", "path:2", "--turns", "--endpoint", f.nodes[0].api()}
	out, code := paceline(t.Context(), append(deploy, strings.Fields(flags+bank.url)...)...)
	if code != 5 || !strings.Contains(out, "paceline keyspace delete checkout-data") {
		t.Fatalf("the deploy over kept tasks exits with %d, want 5 and the command that deletes them: %s", code, out)
	}

	f.cli("keyspace", "delete", "checkout-data", "--yes")
	deployTurns(f, "checkout", folder, flags+bank.url)
	body := fmt.Sprintf(`{"customer": "anna", "total": %d}`, cardIsAccepted.total())
	if status, text, err := askNode(t.Context(), f.nodes[0], "/orders/1", body); err != nil || !strings.Contains(text, `"paid"`) {
		t.Fatalf("the first real order got %d %s (%v)", status, text, err)
	}

	for order, charges := range map[string]int{"1": 1, "2": 0, "3": 0} {
		if got := bank.recordOf(order); len(got.charges) != charges || got.failed > 0 {
			t.Errorf("for order %s, the provider has %+v, want %d charges and no test order", order, got, charges)
		}
	}
}
