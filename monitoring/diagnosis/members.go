package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// rejoinHint is the remedy for a node that has founded a second cluster. Under another name, it would
// join as an additional voter.
func (d *diagnosis) rejoinHint(name string) string {
	flags := "--name " + name
	row, has := d.State.Nodes.Get(name)
	if has && row.Zone != "" {
		flags += " --zone " + row.Zone
	}
	return "stop it, move everything but volumes/ out of its --data-dir (keep those files, which may have the only copy of some data), " +
		"and start it with the command that paceline node invite prints on a member of the original cluster, adding " + flags
}

// nodeRemoved names the nodes that the leader removed because they were down.
func nodeRemoved(d *diagnosis) {
	for name, r := range d.State.RemovedNodes.All() {
		if d.isBeingRemoved(name) {
			continue
		}

		// Below feature level 11 the row does not say why, but only a removal by a user revokes the node's key.
		if r.Missing() || slices.Contains(d.Cluster.Away, name) {
			d.report(name, r.DownSince, cmp.Or(d.discardHint(name), restartHint(name)), "node %s was removed because it was down for too long; it rejoins when it is restarted", name)
		}
	}
}

// addressTaken is what the original cluster sees of a second one.
func addressTaken(d *diagnosis) {
	for _, f := range d.Cluster.Foreign {
		if f.Node != "" {
			d.report(f.Node, f.Since, "if that node lost its data directory and founded a second cluster: "+d.rejoinHint(f.Node),
				"another cluster responds at the address of node %s, %s", f.Node, f.Address)
		}
	}
}

// foreignNode is what a second cluster sees of the original one.
func foreignNode(d *diagnosis) {
	var hosts []string
	var since time.Time
	for _, f := range d.Cluster.Foreign {
		if f.Node == "" {
			hosts = append(hosts, f.Address)
			since = earliest(since, f.Since)
		}
	}
	if len(hosts) == 0 {
		return
	}

	// Resetting a node that has peers would be the wrong advice: an accidental cluster has one node.
	hint := "check --join and the cluster key on those machines, or, if one of their nodes had this address, remove that node there"
	if len(d.Cluster.Members) == 1 {
		hint = "if node " + d.Node + " lost its data directory and founded a second cluster: " + d.rejoinHint(d.Node) + ". Otherwise " + hint
	}
	d.report(d.Node, since, hint, "another cluster keeps connecting to node %s, from %s", d.Node, listNames(hosts))
}

// upgradeBlocked names the members that are down while the feature level waits for all of them.
func upgradeBlocked(d *diagnosis) {
	if !d.awaitsUpgrades() {
		return
	}

	for _, m := range d.Cluster.Members {
		if n := d.nodeNamed[m.Name]; n.isDown() {
			d.report(n.name, n.since, d.upgradeHint(n.name),
				"the features of this version stay off until every member has run it, and node %s is down", n.name)
		}
	}
}

// awaitsUpgrades reports whether the feature level would rise if every member ran this version.
func (d *diagnosis) awaitsUpgrades() bool {
	level := d.State.Level()
	return level > 0 && level < fsm.NewestLevel && len(d.levelHolders()) == 0
}

// upgradeHint is the remedy for an absent node during an upgrade, or "". Its old binary may not know the cluster's level.
func (d *diagnosis) upgradeHint(name string) string {
	if !d.awaitsUpgrades() {
		return ""
	}
	return "start it with the new version; if it is permanently gone: paceline node remove " + name
}

// levelHolders returns the members that hold the cluster at its feature level.
func (d *diagnosis) levelHolders() (names []string) {
	for _, m := range d.Cluster.Members {
		if m.HeldFeatureLevel != 0 && m.HeldFeatureLevel == d.State.Level() {
			names = append(names, m.Name)
		}
	}
	return names
}

// featureLevelHeld reports an upgrade that is being tried.
func featureLevelHeld(d *diagnosis) {
	holders := d.levelHolders()
	if len(holders) == 0 {
		return
	}

	d.report("", time.Time{}, "to finish the upgrade, restart each of them without PACELINE_HOLD_FEATURE_LEVEL or --hold-feature-level; that cannot be undone",
		"feature level %d is held by %s: newer features are off, and the release with that level can still read all data, so the upgrade can be rolled back",
		d.State.Level(), listNames(holders))
}

// featureLevelNotHeld names the members whose setting came after the level had risen.
func featureLevelNotHeld(d *diagnosis) {
	for _, m := range d.Cluster.Members {
		if m.HeldFeatureLevel != 0 && m.HeldFeatureLevel < d.State.Level() {
			d.report(m.Name, time.Time{}, "restart it without PACELINE_HOLD_FEATURE_LEVEL or --hold-feature-level",
				"node %s is set to hold feature level %d, but the cluster is already at %d and cannot be rolled back", m.Name, m.HeldFeatureLevel, d.State.Level())
		}
	}
}
