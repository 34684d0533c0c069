package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// nodeFaults are the problems that take a node's vote, replicas or instances away, the most direct first.
var nodeFaults = []string{
	"node_down", "node_unreachable",
	string(fsm.ConditionDiskFull), string(fsm.ConditionDiskStalled), string(fsm.ConditionLogNotApplied),
	string(fsm.ConditionStoreDamaged), string(fsm.ConditionStoreClosed), string(fsm.ConditionStoreFull),
}

// absences are the findings of a node that is away, now or again and again.
var absences = []string{"node_down", "node_unreachable", nodeRestarting, nodeFlapping}

// instanceFaults are the findings of a node that cost groups their instances there.
var instanceFaults = slices.Concat(absences, []string{"instance_address_missing"})

// trafficFaults are the findings of a node that make requests fail at its proxy or at its instances.
var trafficFaults = slices.Concat(absences, []string{
	string(InstancePortBlocked), string(fsm.ConditionResourcesExhausted), trafficRefused,
})

// loops are the problems of a group whose instances do not stay up.
var loops = []string{"out_of_memory_loop", "crash_loop"}

// launchFaults are the problems that keep a group's instances from starting or from staying up.
var launchFaults = slices.Concat([]string{"artifact_lost", "link_missing", "group_unlaunchable"}, loops)

// outages are the problems that can leave a group without a healthy instance.
var outages = []string{
	"volume_missing", "group_waits_for_node", "dump_awaited", "group_held", "volume_mounts_differ", "no_private_node", "no_capacity", "too_few_healthy",
}

// requestFaults are the findings about a group's requests.
var requestFaults = []string{"requests_failing", "requests_waiting", "requests_hanging", "trial_undone"}

// linkCauses sets the Cause of each finding that follows from another one. Of a chain, it names the beginning.
func (d *diagnosis) linkCauses() {
	var findings []*client.StatusProblem
	for _, list := range [][]client.StatusProblem{d.result.Problems, d.result.Warnings} {
		for k := range list {
			findings = append(findings, &list[k])
		}
	}

	causes := map[identity]identity{}
	firstCause := func(id identity) identity {
		for causes[id] != (identity{}) {
			id = causes[id]
		}
		return id
	}

	// Groups may depend on each other. The oldest finding comes last, so it is the one that a cycle leaves without a cause.
	slices.SortStableFunc(findings, func(a, b *client.StatusProblem) int {
		return d.beginning(identityOf(b)).Compare(d.beginning(identityOf(a)))
	})
	for _, p := range findings {
		id := identityOf(p)
		if cause := d.causeOf(id); firstCause(cause) != id {
			causes[id] = cause
		}
	}

	for _, p := range findings {
		id := identityOf(p)
		first := firstCause(id)
		if first == id {
			continue
		}

		p.Cause = client.ProblemRef{Code: first.code, Name: first.name}
		if hint := d.redirectingHint(id, causes); hint != "" {
			p.Hint = hint
		}
	}
}

func identityOf(p *client.StatusProblem) identity { return identity{p.Code, p.Name} }

// redirectingHint returns the hint for a finding that would send users to a group's logs or to a voter although its cause lies
// elsewhere; "" for other findings.
func (d *diagnosis) redirectingHint(id identity, causes map[identity]identity) string {
	if cause := causes[id]; id.code == "quorum_at_risk" && (cause.code == string(LargePacketsLost) || cause.code == string(PeerPortBlocked)) {
		return d.linksTo(cause.name, LinkFault(cause.code)).hint()
	}

	isAboutRequests := slices.Contains(requestFaults, id.code)
	if !isAboutRequests && !slices.Contains([]string{"crash_loop", "too_few_healthy", "group_degraded"}, id.code) {
		return ""
	}

	if causes[id] == d.partOfVerdict(id) { // the verdict's hint already leads there
		return ""
	}

	for cause := causes[id]; cause != (identity{}); cause = causes[cause] {
		switch kind := d.found[cause].kind; {
		case kind == client.ProblemGroup && cause.name != id.name:
			return "first repair group " + cause.name + ", on which it depends: paceline group status " + cause.name
		case kind == client.ProblemNode && isAboutRequests:
			return "first repair node " + cause.name + ": the requests fail because of it"
		}
	}
	return ""
}

// causeOf returns the finding from which another one follows directly, or zero.
func (d *diagnosis) causeOf(id identity) identity {
	switch id.code {
	case "stale_state":
		return d.firstFound("", "no_leader")
	case "quorum_at_risk":
		return cmp.Or(d.faultOf(d.failedVoters(), nodeFaults), d.lostPacketsFrom(d.failedVoters()), d.blockedOf(d.failedVoters()))
	case "node_down", "node_unreachable":
		return d.firstFound(id.name, string(PeerPortBlocked), string(LargePacketsLost))
	case string(fsm.ConditionLogNotApplied):
		return cmp.Or(d.firstFound(id.name, diskSlow), d.blockedLeaderOf(id.name))
	case string(fsm.ConditionStoreFull):
		return d.firstFound(id.name, string(fsm.ConditionDiskFull))
	case "key_requests_failing":
		return d.firstFound(id.name, nodeFlapping, diskSlow)
	case "upgrade_blocked":
		return d.firstFound(id.name, nodeFaults...)
	case "shards_unavailable":
		k := d.keyspaceNamed(id.name)
		return cmp.Or(d.faultOf(slices.Sorted(maps.Keys(k.faulty)), nodeFaults), d.firstFound(k.Owners, groupNotServing))
	case "last_copy_damaged", "writes_refused", "replicas_missing":
		faulty := slices.Sorted(maps.Keys(d.keyspaceNamed(id.name).faulty))
		return cmp.Or(d.faultOf(faulty, nodeFaults), d.blockedOf(faulty))
	case "replicas_catching_up":
		return d.faultOf(d.laggingNodesOf(id.name), []string{diskSlow, replicaSlow, nodeFlapping, nodeRestarting})
	case durableKeysDown:
		return d.storageFault(id.name)
	case "group_waits_for_node":
		return d.causeOfWait(d.groupNamed[id.name])
	case "too_few_healthy", "group_degraded":
		return d.causeOfShortage(id)
	case "requests_failing":
		return cmp.Or(d.causeOfErrors(id), d.partOfVerdict(id))
	case "requests_waiting", "requests_hanging":
		return cmp.Or(d.firstFound(id.name, groupNotServing), d.failingDependency(id), d.absentHost(id), d.partOfVerdict(id))
	case requestsSlow:
		return cmp.Or(d.firstFound(id.name, requestFaults...), d.partOfVerdict(id), d.failingDependency(id))
	case nodeSlow:
		return d.firstFound(id.name, cpuPressure, memoryPressure, nodeFlapping, diskSlow)
	case nodeLimitNear:
		return d.firstFound(id.name, string(fsm.ConditionDiskFull), string(fsm.ConditionDiskLow), memoryPressure, descriptorPressure)
	case groupNotServing:
		return cmp.Or(d.firstFound(id.name, "set_not_serving", "set_flapping"), d.failingDependency(id))
	case "crash_loop", "trial_undone":
		return d.failingDependency(id)
	case "tasks_late":
		return d.firstFound(id.name, codeTasksFailing)
	case "metric_missing":
		return d.firstWithServerFault(d.groupNamed[id.name])
	case "instances_concentrated":
		return d.firstFound(id.name, nodeCannotRun)
	case "backup_failed":
		return d.firstFound(id.name, "backup_key_missing")
	}
	return identity{}
}

// partOfVerdict returns the finding of the node, key or dependency that the verdict of a group's finding names, or zero.
func (d *diagnosis) partOfVerdict(id identity) identity {
	if g := d.groupNamed[id.name]; g.judgedBy == id.code {
		return d.firstFound(g.verdict.follows.name, g.verdict.follows.code)
	}
	return identity{}
}

func (d *diagnosis) keyspaceNamed(name string) *keyspace {
	return d.keyspaces[slices.IndexFunc(d.keyspaces, func(k *keyspace) bool { return k.Name == name })]
}

// laggingNodesOf lists the nodes that should have a replica of one of a keyspace's shards, but are not in sync.
func (d *diagnosis) laggingNodesOf(keyspace string) []string {
	lagging := map[string]bool{}
	for _, shard := range d.State.ReplicasOf(keyspace) {
		for _, name := range shard.Target {
			isInSync := slices.ContainsFunc(shard.InSync, func(store uint64) bool { return d.State.NodeWith(store) == name })
			if !isInSync {
				lagging[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(lagging))
}

func (d *diagnosis) causeOfWait(g *group) identity {
	holder, _ := d.holderOf(g)
	if holder.isDown() {
		return d.firstFound(holder.name, nodeFaults...)
	}
	return d.firstFound(g.stranded.Node, nodeFaults...)
}

func (d *diagnosis) causeOfShortage(id identity) identity {
	g := d.groupNamed[id.name]
	if fault := d.firstFound(g.Name, launchFaults...); fault != (identity{}) {
		return fault
	}

	_, failure := g.shortage(d.Now)
	isOfUnfitNode := slices.ContainsFunc(g.failuresOfUnfitNodes(), func(i *fsm.Instance) bool { return i.Reason == failure })
	if isOfUnfitNode {
		return d.firstFound(g.Name, nodeCannotRun)
	}

	if fault := d.faultOf(d.nodesThatCost(g, id.code == "group_degraded"), instanceFaults); fault != (identity{}) {
		return fault
	}
	return d.failingDependency(id)
}

func (d *diagnosis) causeOfErrors(id identity) identity {
	g := d.groupNamed[id.name]
	if outage := d.firstFound(g.Name, outages...); outage != (identity{}) && g.healthy == 0 {
		return outage
	}
	if fault := d.firstFound(g.Name, groupNotServing, durableKeysDown); d.mayExplain(fault, id) {
		return fault
	}

	for _, n := range g.failingAt {
		if fault := d.firstFound(n.name, trafficFaults...); d.mayExplain(fault, id) {
			return fault
		}
	}

	if i, exists := d.State.Instances.Get(d.result.FailingInstances[g.Name]); exists && slices.Contains(g.failingAt, d.nodeNamed[i.Node]) {
		return d.firstFound(g.Name, "instance_failing")
	}

	if fault := d.firstFound(g.Name, ownerNotResponding); d.result.HungOwners[g.Name] != "" && d.mayExplain(fault, id) {
		return fault
	}

	if g.isUnreached {
		return cmp.Or(d.failingDependency(id), d.absentHost(id))
	}
	return d.failingDependency(id)
}

// absentHost returns the finding of a node that is away, while its instance of a group still counts as healthy. That lasts
// while the cluster has no quorum. If several nodes are away, none of them has most of the errors.
func (d *diagnosis) absentHost(effect identity) identity {
	for _, i := range d.groupNamed[effect.name].instances {
		if fault := d.firstFound(i.Node, "node_down", "node_unreachable"); i.Serves() && d.mayExplain(fault, effect) {
			return fault
		}
	}
	return identity{}
}

// nodesThatCost lists the nodes that have cost a group instances; none if an instance has a fault of its own.
// Instances on unreachable nodes, which still count as healthy, are a loss only if withUnreachable is set.
func (d *diagnosis) nodesThatCost(g *group, withUnreachable bool) (names []string) {
	if g.unhealthy > 0 {
		return nil
	}

	_, failure := g.shortage(d.Now)
	if failure != "" && !g.isNodeFault(failure) {
		return nil
	}

	for _, i := range g.instances {
		n := d.nodeNamed[i.Node]
		if n == nil {
			continue
		}

		isOutOfReach := withUnreachable && i.Serves() && (n.isDown() || n.isUnreachable())
		wasTaken := failure != "" && (i.State == fsm.Lost || i.NodeFault)
		if isOutOfReach || wasTaken {
			names = append(names, n.name)
		}
	}
	return names
}

func (d *diagnosis) failedVoters() (names []string) {
	for _, n := range d.nodes {
		if n.isVoter && (n.isDown() || n.isUnreachable() || n.isSick) {
			names = append(names, n.name)
		}
	}
	return names
}

// mayExplain reports whether a finding exists, and began early enough to be the cause of another one. A fault is dated
// from its detection, so it may seem a little younger than its effect.
func (d *diagnosis) mayExplain(cause, effect identity) bool {
	if cause == (identity{}) {
		return false
	}

	began := d.beginning(effect)
	return began.IsZero() || d.beginning(cause).Sub(began) <= detectionLag
}

// beginning returns when a finding began, or zero.
func (d *diagnosis) beginning(id identity) time.Time {
	if id.code == "group_degraded" && d.found[id].since.IsZero() { // it is too brief to show an age
		since, _ := d.groupNamed[id.name].shortage(d.Now)
		return since
	}
	return d.found[id].since
}

// faultOf returns the first of some codes for the first node that has one, or zero.
func (d *diagnosis) faultOf(nodes, codes []string) identity {
	for _, name := range nodes {
		if fault := d.firstFound(name, codes...); fault != (identity{}) {
			return fault
		}
	}
	return identity{}
}

// blockedOf returns the finding of the first of some nodes whose peer port is blocked, or zero.
func (d *diagnosis) blockedOf(nodes []string) identity {
	return d.faultOf(nodes, []string{string(PeerPortBlocked)})
}

// firstFound returns the first of some codes that was reported for a name, or zero.
func (d *diagnosis) firstFound(name string, codes ...string) identity {
	for _, code := range codes {
		id := identity{code, name}
		if _, isFound := d.found[id]; isFound {
			return id
		}
	}
	return identity{}
}
