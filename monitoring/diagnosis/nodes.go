package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// node joins what the state, the membership and the reports say about one node.
type node struct {
	name string
	// state is that of [client.NodeSummary].
	state      string
	since      time.Time
	reason     string
	isVoter    bool
	isSick     bool // it is a voter that is alive, but not healthy
	instances  int  // that have not terminated
	conditions []fsm.NodeCondition
	dropouts   Dropouts
}

func (n *node) isDown() bool { return n.state == string(fsm.NodeStateDown) }

func (n *node) isUnreachable() bool { return n.state == client.NodeUnreachable }

// row returns a row with all of the node's conditions, for the methods of fsm that judge them.
func (n *node) row() *fsm.Node { return &fsm.Node{Conditions: n.conditions} }

// condition returns the first of the node's conditions that has one of the types.
func (n *node) condition(types ...fsm.ConditionType) (fsm.NodeCondition, bool) {
	return n.row().Condition(types...)
}

// failedAt is when the node stopped appending to the log; zero if it has not, or nobody knows.
func (n *node) failedAt() time.Time {
	if n.isDown() || n.isUnreachable() {
		return n.since
	}

	c, _ := n.condition(fsm.ConditionDiskFull, fsm.ConditionDiskStalled, fsm.ConditionLogNotApplied)
	return c.Since
}

// addConditions adds those that the node does not have yet.
func (n *node) addConditions(list []fsm.NodeCondition) {
	for _, c := range list {
		if !slices.ContainsFunc(n.conditions, c.Same) {
			n.conditions = append(n.conditions, c)
		}
	}
}

// Unreachable reports whether a member has been silent for longer than a busy machine explains, and
// since when; that time is zero if the member was never heard.
func Unreachable(m client.Member, now time.Time) (since time.Time, is bool) {
	unheard := time.Duration(m.LastContactMs) * time.Millisecond
	if unheard >= 0 {
		since = now.Add(-unheard)
	}
	return since, m.Status == "dead" || (m.Status == "suspect" && (unheard < 0 || unheard >= silentAfter))
}

func (d *diagnosis) collectNodes() {
	d.nodeNamed = map[string]*node{}
	for name, row := range d.State.Nodes.All() {
		n := &node{name: name, state: string(row.State), since: row.Since, reason: row.Reason}
		n.addConditions(row.Conditions)
		d.nodeNamed[name] = n
	}

	for _, m := range d.Cluster.Members {
		n := cmp.Or(d.nodeNamed[m.Name], &node{name: m.Name, state: client.NodeJoining})
		n.isVoter = m.Role == "voter"
		d.nodeNamed[m.Name] = n

		// Between zones, gossip needs over 10 s. A silent voter lags sooner, and would pass for one with a bad disk.
		since, isUnreachable := Unreachable(m, d.Now)
		hasFailedCall := d.FailedAt[m.Name].After(since) && d.Now.Sub(d.FailedAt[m.Name]) <= reportMaxAge
		isSilent := hasFailedCall && d.Now.Sub(since) >= silentAfter
		isUnreachable = isUnreachable || (m.Problem != "" && isSilent)
		n.isSick = m.Problem != "" && m.Status == "alive" && !isUnreachable
		if isUnreachable && !n.isDown() {
			n.state, n.since = client.NodeUnreachable, since
		}
	}

	own := cmp.Or(d.nodeNamed[d.Node], &node{name: d.Node, state: client.NodeJoining})
	own.addConditions(d.Conditions)
	d.nodeNamed[d.Node] = own

	d.nodes = slices.SortedFunc(maps.Values(d.nodeNamed), func(a, b *node) int { return cmp.Compare(a.name, b.name) })
}

func restartHint(name string) string {
	return "restart it; if it is permanently gone: paceline node remove " + name
}

// absentHint is the remedy for a node that is down or unreachable. A restart alone does not always bring it back.
func (d *diagnosis) absentHint(n *node) string {
	if hint := cmp.Or(d.cutOffHint(n.name), d.unregisteredHint(n)); hint != "" {
		return hint
	}

	restart := cmp.Or(d.holderHint(n), d.discardHint(n.name), d.upgradeHint(n.name), restartHint(n.name))
	successor := d.successorOf(n)
	if held := d.State.VolumesOn(n.name); successor != "" && len(held) > 0 {
		return fmt.Sprintf("node %s now has its address; if that is the same machine under a new name, run `paceline volume adopt %s %[1]s --force`, then `paceline node remove %[3]s`", successor, held[0], n.name)
	}
	if successor != "" {
		return "node " + successor + " now has its address; if that is the same machine under a new name: paceline node remove " + n.name
	}

	_, wasFull := n.condition(fsm.ConditionDiskFull)
	if wasFull {
		return "its disk was full: free space in its data directory, then " + restart
	}
	return restart
}

// successorOf returns the live node that has an absent node's proxy address, or "". Unlike a public API
// address, that is not shared, unless it is a loopback address.
func (d *diagnosis) successorOf(n *node) string {
	own, has := d.State.Nodes.Get(n.name)
	if !has {
		return ""
	}

	address, err := netip.ParseAddrPort(own.Traffic)
	if err != nil || !address.Addr().IsGlobalUnicast() {
		return ""
	}

	for name, row := range d.State.Nodes.All() {
		other := d.nodeNamed[name]
		if row.Traffic == own.Traffic && !other.isDown() && !other.isUnreachable() {
			return name
		}
	}
	return ""
}

// quorumHint is the remedy for voters that are not healthy.
func (d *diagnosis) quorumHint() string {
	const orAdd = ", or add nodes: three voters tolerate one failure, five tolerate two"

	var unable []string
	for _, n := range d.nodes {
		if n.isSick && !n.isDown() {
			unable = append(unable, n.name)
		}
	}

	q := d.Cluster.Quorum
	repair := "repair the voters that cannot append to the log (" + listNames(unable) + ")"
	switch {
	case q.Healthy == q.Voters:
		return "add a node, because three voters tolerate one failure: paceline node invite --help"
	case len(unable) == 0:
		return "bring the missing voters back" + orAdd
	case len(unable) < q.Voters-q.Healthy:
		return "bring the missing voters back, " + repair + orAdd
	}
	return repair + orAdd
}

func nodeDown(d *diagnosis) {
	for _, n := range d.nodes {
		if n.isDown() && !d.isBeingRemoved(n.name) {
			d.report(n.name, n.since, d.absentHint(n), "node %s is down%s", n.name, because(n.reason))
		}
	}
}

func nodeUnreachable(d *diagnosis) {
	for _, n := range d.nodes {
		if !n.isUnreachable() || d.isBeingRemoved(n.name) {
			continue
		}

		verb := "are"
		if n.instances == 1 {
			verb = "is"
		}
		d.report(n.name, n.since, d.absentHint(n), "node %s is unreachable; %s %s on it", n.name, format.Count(n.instances, "instance"), verb)
	}
}

func nodeNotMember(d *diagnosis) {
	for _, name := range nonMembers(d.State, d.Cluster) {
		since, hasLasted := d.lasted(notMember, name, usualRemoval)
		if hasLasted && !d.isBeingRemoved(name) {
			d.report(name, since, restartHint(name), "node %s is not a member of the cluster, and has not been marked down yet", name)
		}
	}
}

func allNodesDrained(d *diagnosis) {
	last := &node{}
	for _, n := range d.nodes {
		if n.state == string(fsm.NodeStateReady) {
			return
		}
		if n.state == string(fsm.NodeStateDraining) && !n.since.Before(last.since) {
			last = n
		}
	}

	if last.name != "" {
		d.report(last.name, last.since, "paceline node undrain "+last.name,
			"no node accepts instances: all reachable nodes are drained, most recently %s", last.name)
	}
}

const lostWritesPage = "see docs/troubleshooting.md#a-disk-that-lost-writes"

// conditionTexts has the message and the hint for each type of condition. NODE and SUBJECT are placeholders.
var conditionTexts = map[fsm.ConditionType]struct{ message, hint string }{
	fsm.ConditionDiskLow:       {"the disk is almost full", "free space in the data directory of node NODE, or enlarge its disk"},
	fsm.ConditionDiskFull:      {"the disk is full", "free space in the data directory of node NODE, or enlarge its disk; it resumes by itself"},
	fsm.ConditionDiskStalled:   {"the disk has stalled", "check the disk and the kernel log of node NODE; to move its work away: paceline node drain NODE"},
	fsm.ConditionLogNotApplied: {"it does not apply the log", "check the disk and the log of node NODE, and the firewalls between it and the leader"},
	fsm.ConditionStoreClosed:   {"its store is closed", "check the disk and the log of node NODE; the store reopens by itself once the cause is fixed"},
	fsm.ConditionStoreDamaged:  {"its store is damaged", "the store repairs itself from the other replicas; if this lasts, see the log of node NODE"},
	fsm.ConditionStoreFull:     {"its store cannot grow", "free disk space on node NODE, or enlarge its disk; the store resumes by itself"},
	fsm.ConditionStoreSetAside: {"a damaged store was replaced", "check the disk of node NODE. If you renamed that directory yourself or accepted a loss, it may have the only copy of some keys; delete it only when no key is missing"},
	fsm.ConditionDriverDown:    {"driver SUBJECT is down", "fix the cause, such as a stopped Docker or provisioner, and check the log of node NODE"},
	fsm.ConditionPortNotOpen:   {"a service is unreachable", "on node NODE, stop the program that uses the port, or open it if the firewall closes it; or give the service another port"},
	fsm.ConditionMemoryLow:     {"memory for keys is running low", memoryRemedy},
	fsm.ConditionMemoryFull:    {"memory for keys is full, so writes that add data are refused, except in small keyspaces", memoryRemedy},

	fsm.ConditionReplicaRepaired:  {"its disk had lost acknowledged writes, which were copied back from other replicas", "check the disk of node NODE and its write cache; " + lostWritesPage},
	fsm.ConditionReplicaWaiting:   {"shards wait for a second replica after a restart", "start the other nodes that have these shards; node NODE serves alone after 20 s, or 5 min while a store is opening"},
	fsm.ConditionReplicaUnchecked: {"shards were served after a restart without a second replica to check them", "start the nodes that share these shards with node NODE; " + lostWritesPage},
	fsm.ConditionReplicaSetAside:  {"replicas that may have had acknowledged writes which the cluster lacks were set aside", "see the verdicts of the copies on node NODE with paceline set-aside list, and delete those that you no longer need with paceline set-aside delete KEYSPACE; " + lostWritesPage},
	fsm.ConditionReplicaDiffers:   {"replicas have other values than those on another node", "either node NODE or the other one may have the only copy of some writes, so keep the data of both; compare the keys, and write the right values again; " + lostWritesPage},

	fsm.ConditionResourcesExhausted: {"it cannot run its checks", "find what uses up the file descriptors, memory, processes or local ports of node NODE, or raise its limits"},
}

// diskFaults are the conditions that a node also states in Cluster.Problem.
var diskFaults = []fsm.ConditionType{fsm.ConditionDiskFull, fsm.ConditionDiskStalled}

// problemCondition returns the type of this node's condition that Cluster.Problem repeats, or "".
func (d *diagnosis) problemCondition() fsm.ConditionType {
	for _, c := range d.Conditions {
		if slices.Contains(diskFaults, c.Type) && strings.HasPrefix(d.Cluster.Problem, conditionTexts[c.Type].message) {
			return c.Type
		}
	}
	return ""
}

// nodeCondition reports the conditions whose type is the rule's code. The last conditions of a node
// that is down say nothing about the present.
func nodeCondition(d *diagnosis) {
	kind := fsm.ConditionType(d.rule.Code)
	texts := conditionTexts[kind]

	for _, n := range d.nodes {
		// What the responding node says about itself has always had the kind "state".
		d.rule.Kind = client.ProblemNode
		if n.name == d.Node && d.problemCondition() == kind {
			d.rule.Kind = client.ProblemState
		}

		var since time.Time
		var messages []string
		for _, c := range n.conditions {
			if c.Type == kind {
				since = earliest(since, c.Since)
				messages = append(messages, strings.ReplaceAll(texts.message, "SUBJECT", c.Subject)+because(c.Message))
			}
		}

		switch {
		case len(messages) == 0:
		case n.isDown() && n.name != d.Node:
			d.markUnknown(n.name)
		default:
			hint := strings.ReplaceAll(texts.hint, "NODE", n.name)
			if kind == fsm.ConditionStoreDamaged {
				hint = cmp.Or(d.damageAdvice(n), hint)
			}
			message := strings.Join(messages, "; ")
			if keys, disk, isKnown := d.keysOnDisk(n); kind == fsm.ConditionStoreFull && isKnown {
				message += fmt.Sprintf("; keys take %d of the disk's %d MiB", keys>>20, disk>>20)
				if 10*keys >= disk { // deleting fewer would not help
					hint = "delete keys or keyspaces, or " + hint
				}
			}
			isOfMemory := kind == fsm.ConditionMemoryLow || kind == fsm.ConditionMemoryFull
			if k := d.largestKeyspace(d.KeyMemory[n.name].ByKeyspace); isOfMemory && k != nil {
				message += "; keyspace " + k.Name + " takes the most"
				hint += durablekeys.MemoryHint(k.Keyspace) + k.SpreadHint()
			}
			d.report(n.name, since, hint, "node %s: %s", n.name, message)
		}
	}
}
