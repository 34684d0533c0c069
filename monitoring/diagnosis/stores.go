package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// damageAdvice says what to do about a node's damaged store; "" if it can repair itself.
func (d *diagnosis) damageAdvice(n *node) string {
	r := d.Reports[n.name]
	if r.IsRecent(d.Now) && r.StoreAdvice != "" {
		return r.StoreAdvice
	}

	last := d.State.LastCopiesOn(n.name, func(store *fsm.Store) bool {
		other, known := d.nodeNamed[store.Node]
		return known && newReplicaHost(other, &fsm.Keyspace{}).canServe
	})
	if last.None() {
		return ""
	}

	if r.IsRecent(d.Now) { // the node would report any obstacle
		return "it is checking its files, or has just opened; keep its store directory, and check again in a few seconds"
	}

	data := "some data"
	if keyspaces := slices.Concat(last.Keyspaces, last.Multi); len(keyspaces) > 0 {
		data = "data of keyspace " + listNames(keyspaces)
	}
	return "it may hold the only copy of " + data + ", so keep its store directory; start the nodes that are down, and see docs/troubleshooting.md#a-damaged-store"
}

// unavailableHint advises a recovery if no node has the stores that had some shard.
func (d *diagnosis) unavailableHint(k *keyspace) string {
	isAttached := func(store uint64) bool { return d.State.NodeWith(store) != "" }
	isLost := func(r fsm.Replicas) bool { return len(r.InSync) > 0 && !slices.ContainsFunc(r.InSync, isAttached) }
	if !slices.ContainsFunc(d.State.ReplicasOf(k.Name), isLost) {
		return k.statusHint()
	}
	return "the stores that had them are gone. If a node has its old files, such as store.damaged-*, stop it and put them back as store. " +
		"Only otherwise, go on without their data: paceline keyspace recover " + k.Name + " --accept-loss"
}

// keysFailFor is how long key requests must keep failing to be a problem. A failover takes less.
const keysFailFor = 10 * time.Second

// keysRecoverWithin is how long after a node's return its shards may take to respond, and the reports to show that.
const keysRecoverWithin = 20 * time.Second

// hasNodeJustReturned reports whether a node has registered so lately that its absence explains failing key requests.
func (d *diagnosis) hasNodeJustReturned() bool {
	for _, n := range d.State.Nodes.All() {
		if n.State == fsm.NodeStateReady && d.Now.Sub(n.Since) < keysRecoverWithin {
			return true
		}
	}
	return false
}

// keyRequestsFailing names what clients see, where no earlier rule has found a cause.
func keyRequestsFailing(d *diagnosis) {
	for _, n := range d.nodes {
		r := d.Reports[n.name]
		if !r.IsRecent(d.Now) || r.KeysFailingFor.Std() < keysFailFor {
			continue
		}

		isCause := func(p client.StatusProblem) bool {
			isAboutTheNode := p.Kind == client.ProblemNode && p.Name == n.name
			return isAboutTheNode || p.Kind == client.ProblemKeyspace || p.Kind == client.ProblemNoLeader
		}
		if slices.ContainsFunc(d.result.Problems, isCause) || d.hasNodeJustReturned() {
			d.markUnknown(n.name)
			continue
		}

		hint := "check the load and the disk of node " + n.name + ", and its network to the other nodes"
		d.report(n.name, r.At.Add(-r.KeysFailingFor.Std()), hint, "key requests at node %s get no response from their shards in time", n.name)
	}
}
