package diagnosis

import (
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// nodeFaults are the problems that take a node's vote, replicas or instances away, the most direct first.
var nodeFaults = []string{
	"node_down", "node_unreachable",
	string(fsm.ConditionDiskFull), string(fsm.ConditionDiskStalled), string(fsm.ConditionLogNotApplied),
	string(fsm.ConditionStoreDamaged), string(fsm.ConditionStoreClosed), string(fsm.ConditionStoreFull),
}

// launchFaults are the problems that keep a group's instances from starting or from staying up.
var launchFaults = []string{"artifact_lost", "link_missing", "group_unlaunchable", "out_of_memory_loop", "crash_loop"}

// outages are the problems that can leave a group without a healthy instance.
var outages = []string{
	"volume_missing", "group_waits_for_node", "dump_awaited", "group_held", "volume_mounts_differ", "no_private_node", "no_capacity", "too_few_healthy",
}

// linkCauses sets the Cause of each finding that follows from a problem. Of a chain, it names the beginning.
func (d *diagnosis) linkCauses() {
	for _, list := range [][]client.StatusProblem{d.result.Problems, d.result.Warnings} {
		for k := range list {
			p := &list[k]
			for cause := d.causeOf(identity{p.Code, p.Name}); cause != (identity{}); cause = d.causeOf(cause) {
				p.Cause = client.ProblemRef{Code: cause.code, Name: cause.name}
			}
		}
	}
}

// causeOf returns the reported problem from which a finding follows directly, or zero. Causes lead from
// groups and keyspaces to nodes, and from there to links, so they form no cycle.
func (d *diagnosis) causeOf(id identity) identity {
	switch id.code {
	case "stale_state":
		return d.firstFound("", "no_leader")
	case "quorum_at_risk":
		return d.faultOf(d.failedVoters())
	case "node_down", "node_unreachable":
		return d.firstFound(id.name, string(PeerPortBlocked), string(LargePacketsLost))
	case "upgrade_blocked":
		return d.faultOf([]string{id.name})
	case "last_copy_damaged", "shards_unavailable", "writes_refused", "replicas_missing":
		k := slices.IndexFunc(d.keyspaces, func(k *keyspace) bool { return k.Name == id.name })
		return d.faultOf(slices.Sorted(maps.Keys(d.keyspaces[k].faulty)))
	case "group_waits_for_node", "too_few_healthy", "group_degraded", "requests_failing":
		return d.causeInGroup(id.code, d.groupNamed[id.name])
	case "backup_failed":
		return d.firstFound(id.name, "backup_key_missing")
	}
	return identity{}
}

func (d *diagnosis) causeInGroup(code string, g *group) identity {
	if code == "group_waits_for_node" {
		holder, _ := d.holderOf(g)
		if holder.isDown() {
			return d.faultOf([]string{holder.name})
		}
		return d.faultOf([]string{g.stranded.Node})
	}

	if code == "requests_failing" {
		if g.healthy > 0 { // the program may have errors of its own
			return identity{}
		}
		return d.firstFound(g.Name, outages...)
	}

	if fault := d.firstFound(g.Name, launchFaults...); fault != (identity{}) {
		return fault
	}
	return d.faultOf(d.absentNodesOf(g, code == "group_degraded"))
}

// absentNodesOf lists the nodes whose absence has cost a group instances; none if an instance has a fault of its own.
// Instances that still count as healthy are a loss only if withUnreachable is set.
func (d *diagnosis) absentNodesOf(g *group, withUnreachable bool) (names []string) {
	if g.unhealthy > 0 {
		return nil
	}

	_, failure := g.shortage(d.Now)
	if failure != "" && !g.isNodeFault(failure) {
		return nil
	}

	for _, i := range g.instances {
		n := d.nodeNamed[i.Node]
		isAffected := (withUnreachable && i.Serves()) || (i.State == fsm.Lost && failure != "")
		if isAffected && n != nil && (n.isDown() || n.isUnreachable()) {
			names = append(names, n.name)
		}
	}
	return names
}

func (d *diagnosis) failedVoters() (names []string) {
	for _, n := range d.nodes {
		if n.isVoter && (n.isDown() || n.isUnreachable() || n.row().CannotAppend()) {
			names = append(names, n.name)
		}
	}
	return names
}

// faultOf returns the fault of the first node that has one, or zero.
func (d *diagnosis) faultOf(nodes []string) identity {
	for _, name := range nodes {
		if fault := d.firstFound(name, nodeFaults...); fault != (identity{}) {
			return fault
		}
	}
	return identity{}
}

// firstFound returns the first of some codes that was reported for a name, or zero.
func (d *diagnosis) firstFound(name string, codes ...string) identity {
	for _, code := range codes {
		if id := (identity{code, name}); d.found[id] {
			return id
		}
	}
	return identity{}
}
