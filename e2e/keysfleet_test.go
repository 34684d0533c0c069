//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// keysFleet takes a group with durable keys through changes and faults, while clients use it.
type keysFleet struct {
	*fleet
	network *network
	group   string
	clients keyClients
}

// keyClients are the clients of a keysFleet. Client k belongs to node k modulo the number of nodes.
type keyClients interface {
	// awaitResponses waits until the chosen clients have got some more responses.
	awaitResponses(isChosen func(client int) bool)
	// takeFailures returns the requests that have failed since its last call.
	takeFailures() []error
}

func everyClient(int) bool { return true }

// startWiredKeys starts three nodes with a network each.
func startWiredKeys(t *testing.T, group string) keysFleet {
	tier.RequireProgram(t, python)
	f := keysFleet{group: group}
	f.fleet, f.network = wiredFleet(t, 3)
	f.flags = append(f.flags, "--allow-artifacts")

	f.startAll()
	f.whole()
	f.reachesNewestLevel()
	return f
}

// changeEverything wakes, scales, deploys, rolls back and reshards the group.
func (f *keysFleet) changeEverything() {
	f.change("waking from zero", func() {})
	f.change("scaling out", func() { f.cli("group", "scale", f.group, "8", "--wait") })
	f.change("scaling in", func() { f.cli("group", "scale", f.group, "2", "--wait") })
	f.change("the deploy", func() { f.cli("deploy", f.group, "--env", "VERSION=2") })
	f.change("the rollback", func() { f.cli("group", "rollback", f.group) })
	f.change("the reshard of the map", func() { f.reshard(f.group, 100) })
	f.change("the reshard of the data", func() { f.reshard(f.group+"-data", 60) })
}

// hitEveryMachine kills, freezes and cuts off each machine in turn, by a function such as [keysFleet.fault].
func (f *keysFleet) hitEveryMachine(hit func(what string, n *node, begin, repair func())) {
	for _, n := range f.nodes {
		hit("killed", n, func() { f.killMachine(n) }, n.start)
		hit("frozen", n, n.freeze, n.thaw)
		hit("cut off", n, func() { f.cutOff(n) }, func() { f.network.join(f.nodes...) })
	}
}

func (f *keysFleet) cutAllPower() {
	f.killAll()
	for _, n := range f.nodes {
		n.endInstances()
	}

	f.startAll()
	f.awaitRecovery("all lost power")
	f.change("the time after the faults", func() {})
}

// change makes a change that must cost no request.
func (f *keysFleet) change(what string, change func()) {
	f.t.Helper()
	change()
	f.clients.awaitResponses(everyClient)
	f.placed(f.group)
	f.clients.awaitResponses(everyClient)

	if failures := f.clients.takeFailures(); len(failures) > 0 {
		f.t.Errorf("%d requests failed during %s: %v", len(failures), what, errors.Join(failures[:min(5, len(failures))]...))
	}
}

func (f *keysFleet) reshard(keyspace string, shards int) {
	f.t.Helper()
	f.cli("keyspace", "reshard", keyspace, "--shards", fmt.Sprint(shards))
	eventually(f.t, 2*settleDeadline, "the new layout", func() error {
		st, err := f.any().KeyspaceStatus(f.t.Context(), keyspace)
		if err == nil && st.Shards != shards {
			err = fmt.Errorf("%+v", st)
		}
		return err
	})
}

// fault hits a machine that owns keys, and repairs it once the clients of the other nodes are served again.
func (f *keysFleet) fault(what string, n *node, begin, repair func()) {
	f.t.Helper()
	f.giveKeysTo(n)
	f.outlast(what, n, begin, repair)
}

// outlast is [keysFleet.fault] for a machine that need not own keys.
func (f *keysFleet) outlast(what string, n *node, begin, repair func()) {
	f.t.Helper()
	begin()
	f.down(n)
	f.clients.awaitResponses(func(client int) bool { return f.nodes[client%len(f.nodes)] != n })

	repair()
	f.awaitRecovery(n.name + " was " + what)
}

// giveKeysTo grows the group until a node has an instance. A new instance goes to the emptiest node.
func (f *keysFleet) giveKeysTo(n *node) {
	f.t.Helper()
	f.change("the scaling between faults", func() {
		f.cli("group", "scale", f.group, "2", "--wait")
		f.cli("group", "scale", f.group, "3", "--wait")
	})

	eventually(f.t, settleDeadline, "shards on "+n.name, func() error {
		st, err := f.any().GroupStatus(f.t.Context(), f.group)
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

func (f *keysFleet) killMachine(n *node) {
	n.kill()
	n.endInstances()
}

func (f *keysFleet) cutOff(n *node) {
	for _, other := range f.others(n) {
		f.network.cut(n, other)
	}
}

// awaitRecovery waits until all is as before a fault, and logs what the fault has cost.
func (f *keysFleet) awaitRecovery(fault string) {
	f.t.Helper()
	f.whole()
	f.converged(f.group)
	f.placed(f.group)
	f.settled(f.group+"-data", len(f.nodes))
	f.clients.awaitResponses(everyClient)
	f.t.Logf("%s: %d requests failed", fault, len(f.clients.takeFailures()))
}
