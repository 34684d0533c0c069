//go:build linux

package e2e_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestCheckoutThroughEverything runs examples/checkout under a ledger of orders, on three nodes with a network each. Only requests
// that enter through a lost machine, or meet a full store, may fail. [orderFacts.check] has the rules for each order.
func TestCheckoutThroughEverything(t *testing.T) {
	full(t)
	f := startWiredKeys(t, "checkout")
	mix := append(slices.Repeat(passingTrouble(), 5), cardAlwaysFails, cardLosesAllResponses)
	c := openCheckout(f, startCardProvider(t, f.network.subnet+".254"), mix)

	c.changeEverything()
	c.billing.changeEverything()
	saved := c.saveBackup()
	c.hitEveryMachine(c.faultAlone)
	c.fillQuotas()
	c.buyers.hurryTo(5000)

	if states := c.audit(); states["paid"] == 0 || states["declined"] == 0 || states["uncertain"] == 0 {
		t.Errorf("the orders lack an outcome: %v", states)
	}
	c.shutDown()

	saved.restoreInto(backupFleet(t), "")
}

// TestCheckoutThroughARestore is the short form of TestCheckoutThroughEverything.
func TestCheckoutThroughARestore(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	f := keysFleet{fleet: backupFleet(t), group: "checkout"}
	c := openCheckout(f, startCardProvider(t, "127.0.0.1"), passingTrouble())

	c.change("waking and scaling out", func() { c.cli("group", "scale", "checkout", "2", "--wait") })
	saved := c.saveBackup()
	c.audit()

	saved.restoreInto(c.fleet, " --only keyspace/checkout-data --only keyspace/billing-data --yes")
}

// passingTrouble returns the provider's behaviors for 20 orders, none of which becomes uncertain.
func passingTrouble() []cardBehavior {
	return append([]cardBehavior{cardIsDeclined, cardIsSlow, cardFailsOnce, cardLosesAResponse}, slices.Repeat([]cardBehavior{cardIsAccepted}, 16)...)
}

// checkoutFleet runs the example's groups "checkout" and "billing".
type checkoutFleet struct {
	keysFleet
	billing  keysFleet
	provider *cardProvider
	buyers   *buyers
}

// openCheckout deploys both groups without instances, and begins to order.
func openCheckout(f keysFleet, p *cardProvider, mix []cardBehavior) *checkoutFleet {
	pythonCheckout.deploy(f.fleet, p, "--min 0 --max 20 --idempotency-ttl 3h")
	f.cli("group", "update", "checkout", "--task-concurrency", "8")
	f.cli("group", "scale", "billing", "0", "--wait")
	f.cli("group", "scale", "checkout", "0", "--wait")

	c := &checkoutFleet{keysFleet: f, provider: p, buyers: startBuyers(f.t, f.nodes, mix)}
	c.clients = c.buyers
	c.billing = c.keysFleet
	c.billing.group = "billing"
	return c
}

// faultAlone is a fault that may fail only the requests that enter through its machine.
func (c *checkoutFleet) faultAlone(what string, n *node, begin, repair func()) {
	c.t.Helper()
	c.fault(what, n, func() {
		c.buyers.toggleFault(n)
		begin()
	}, repair)

	c.billing.awaitRecovery("billing, after " + n.name + " was " + what)
	c.buyers.toggleFault(n)
}

// fillQuotas fills the quota of billing, which must cost no request, and then that of the checkout until it refuses an order.
func (c *checkoutFleet) fillQuotas() {
	c.change("the full quota of billing", func() { c.fillQuota("billing") })

	c.buyers.expectFullStore()
	c.fillQuota("checkout")
	eventually(c.t, settleDeadline, "an order that is refused", c.buyers.tryRefused)

	c.change("the end of the quotas", func() {
		c.cli("keyspace", "update", "checkout-data", "--quota", "0")
		c.cli("keyspace", "update", "billing-data", "--quota", "0")
	})
}

// fillQuota gives a group's data a quota of 1 MiB, and more data than that.
func (c *checkoutFleet) fillQuota(group string) {
	file := filepath.Join(c.dir, "large.jsonl")
	for _, key := range []string{"large1", "large2"} {
		line := `{"key": "` + key + `", "values": {"a": "` + strings.Repeat("x", 700_000) + "\"}}\n"
		must(c.t, os.WriteFile(file, []byte(line), 0o644))
		c.cli("durable", "import", group, "-f", file)
	}
	c.cli("keyspace", "update", group+"-data", "--quota", "1")
}

// audit stops the buyers, checks all their orders, and counts them by state.
func (c *checkoutFleet) audit() map[string]int {
	c.t.Helper()
	c.buyers.stop()
	if err := c.buyers.checkFailures(); err != nil {
		c.t.Error(err)
	}
	return auditOrders(c.fleet, c.provider, c.buyers.told())
}

// checkoutBackup is a backup that was saved under orders. It must have the outcomes that were told before it began.
type checkoutBackup struct {
	*drill
	provider *cardProvider
	told     map[string]string
}

func (c *checkoutFleet) saveBackup() *checkoutBackup {
	saved := &checkoutBackup{drill: newDrill(c.fleet), provider: c.provider}
	saved.run(c.fleet, nil, 0, "cluster recovery-key recovery.key")

	c.change("the backup", func() {
		saved.told = c.buyers.told()
		saved.run(c.fleet, nil, 0, "backup save backup")
	})
	return saved
}

// restoreInto restores the backup, and audits its orders. Its tasks run again at the same provider, and must charge nothing twice.
func (saved *checkoutBackup) restoreInto(f *fleet, flags string) {
	saved.run(f, nil, 0, restoreLine+"backup"+flags)
	for _, keyspace := range []string{"billing-data", "checkout-data"} {
		saved.run(f, nil, 0, "keyspace update "+keyspace+" --alarms-paused=false")
		f.settled(keyspace, len(f.nodes))
	}
	auditOrders(f, saved.provider, saved.told)
}
