//go:build linux

package e2e_test

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestListenersThroughEverything has 200 listeners in 20 rooms under a ledger, on three nodes with a network each. Only the
// connections of a lost machine may close. [roomView.apply] and [checkRoomLog] have the rules.
func TestListenersThroughEverything(t *testing.T) {
	full(t)
	f := startWiredKeys(t, "chat")
	deployTurns(f.fleet, "chat", writeLedgerChat(f.fleet), "--command main.py --handles listeners --min 0 --max 20")
	c := &listenerFleet{keysFleet: f, audience: startAudience(t, f.nodes, 200, 20)}
	c.clients = c.audience

	c.change("the openings", func() {})
	c.scaleToZero()
	c.changeEverything()

	s := &installation{fleet: c.fleet, t: t, files: filepath.Join(c.dir, "files")}
	upgraded := c.nodes[0]
	upgraded.binary = filepath.Join(s.files, upgraded.name, "paceline") // from its next start
	s.reinstall(upgraded)

	c.hitEveryMachine(c.faultAlone)
	c.cutOffForLong(c.nodes[1])

	group := upgraded.process.Pid()
	t.Cleanup(func() { _ = syscall.Kill(-group, syscall.SIGKILL) }) // the successor too
	c.change("the upgrade in place", func() { s.upgrade(upgraded) })
	c.change("a deploy after the upgrade", func() { c.cli("deploy", "chat", "--env", "VERSION=3") })

	c.audience.audit(c.fleet)
	s.awaitExit(group)
}

// listenerFleet runs testdata/ledgerchat as the group "chat".
type listenerFleet struct {
	keysFleet
	audience *audience
}

func (c *listenerFleet) scaleToZero() {
	c.audience.fallSilent()
	c.cli("group", "scale", "chat", "0", "--wait")
	c.awaitNoInstance()
	c.audience.isSilent.Store(false)
}

// faultAlone is a fault that may close only the connections of its machine.
func (c *listenerFleet) faultAlone(what string, n *node, begin, repair func()) {
	c.t.Helper()
	c.fault(what, n, func() {
		c.audience.faulty.Store(n)
		c.audience.takeSlowest()
		begin()
	}, func() {
		c.t.Logf("%s is %s: the slowest post between the other nodes has taken %s", n.name, what, c.audience.takeSlowest())
		repair()

		repaired := time.Now()
		c.audience.awaitResponses(everyClient)
		c.t.Logf("its own clients get new posts %s after the repair", time.Since(repaired).Round(time.Millisecond))
	})

	c.audience.faulty.Store(nil)
	if elsewhere := c.audience.takeUnexpected(); len(elsewhere) > 0 {
		c.t.Errorf("%s was %s, and %d connections failed at healthy nodes: %v", n.name, what, len(elsewhere), errors.Join(elsewhere[:min(5, len(elsewhere))]...))
	}
}

// cutOffForLong lasts until the node has closed its connections, and the others have seen its listeners leave.
func (c *listenerFleet) cutOffForLong(n *node) {
	c.faultAlone("cut off for long", n, func() { c.cutOff(n) }, func() {
		c.audience.awaitPresence(n)
		c.network.join(c.nodes...)
	})
}
