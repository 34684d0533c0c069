package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Input is what one node knows at one moment.
type Input struct {
	// Node is the node that diagnoses.
	Node  string
	State *fsm.State
	// Now is the cluster time.
	Now time.Time
	// Age is how old the state is.
	Age     time.Duration
	Cluster client.ClusterStatus
	// IsForAdmin lets messages name what only admins may list.
	IsForAdmin bool
	// MayNameKeys lets messages name durable keys. It is only for a response to an admin: those names must reach no log or notifier.
	MayNameKeys bool
	Evidence
}

// Evidence is what a node knows besides the replicated state. Every field is optional: a rule that
// lacks its evidence reports nothing.
type Evidence struct {
	// Conditions are this node's own, which a full disk may have kept out of the state.
	Conditions []fsm.NodeCondition
	// Reports has the latest report of each node that has responded; nil if none was asked.
	Reports map[string]Report
	// FailedAt has the nodes whose last request for a report has failed, with the time of that.
	FailedAt map[string]time.Time
	// History is what this node has observed over time.
	History History
	// Unreached has the instances that a state from before the node's start calls healthy, and that the node cannot reach.
	Unreached map[string]bool
	// TransferredTerms are the recent terms that ended with a requested transfer of leadership.
	TransferredTerms []uint64
	// LoglessVoters are the running voters without a usable Raft log, if no leader can be elected without them.
	// NewestLog is then the running voter with the newest log; "" if none has one.
	LoglessVoters []string
	NewestLog     string
	// AwaitedVoters are the voters that do not respond, if this node has neither a log nor a leader.
	AwaitedVoters []string
	// GossipedLinks has, by node, broken links from it that gossip has brought. They stand in for a report that cannot arrive.
	GossipedLinks map[string][]BrokenLink
	// KeyspaceBytes has the size of one copy of each keyspace, without the keys that it may evict.
	KeyspaceBytes map[string]int64
	// KeyMemory has what the keyspaces take on each node, by its name.
	KeyMemory map[string]KeyMemory
	// KeyDisks has the same for their disks.
	KeyDisks map[string]KeyDisk
	// IsSecured is true if the cluster has a key, and this node has no --open-api, unlike those of `paceline dev` and the demo.
	IsSecured bool
	// PeerAddrs has the address of each member's peer port, by its name.
	PeerAddrs map[string]string
	// Unregistered names the nodes that run a newer process than the state has registered.
	Unregistered []string
	// Explain plans a group, which is expensive, and says what it waits for.
	Explain func(group string) Explanation
}

// Explanation says what a group waits for.
type Explanation struct {
	Sentence string
	// Unplaced is the number of instances for which no node has capacity.
	Unplaced int
	// Concentration says that one node has most of the instances, although another could take some; otherwise it is empty.
	Concentration string
}

// Result is the outcome of a diagnosis.
type Result struct {
	// Problems and Warnings are sorted by kind, the most severe first.
	Problems, Warnings []client.StatusProblem
	// Keyspaces has the statistics of all keyspaces, sorted by name.
	Keyspaces []client.KeyspaceSummary
	// ShardsByNode counts the shards that each node serves, by keyspace.
	ShardsByNode map[string]map[string]int
	// Explanations says what groups wait for; it has only some groups with problems.
	Explanations map[string]string
	// Unreported lists the nodes that are not down, but whose recent traffic is missing.
	Unreported []string
	// FailingInstances has, by group, the ID of the instance that instance_failing names.
	FailingInstances map[string]string
	// HungOwners has, by group, the ID of the instance that owner_not_responding names, if it should be replaced.
	HungOwners map[string]string
	// SlowInstances has, by group, the IDs of the instances that are far slower than their peers without more load, the slowest
	// first. It omits a group that may be overloaded, unless the other instances are as fast as usual.
	SlowInstances map[string][]string
	// SlowSince has the slow groups by name, and the slow instances by ID.
	SlowSince map[string]time.Time

	unknown map[identity]bool
}

type identity struct{ code, name string }

// finding is what the search for causes needs to know of a reported finding.
type finding struct {
	kind  string
	since time.Time
}

// Unknown reports whether a finding is absent only because samples are missing, or another one stands for it. It may not have ended.
func (r Result) Unknown(code, name string) bool { return r.unknown[identity{code, name}] }

// kinds is the order of findings, the most severe first.
var kinds = []string{
	client.ProblemNoLeader, client.ProblemQuorum, client.ProblemState, client.ProblemNode, client.ProblemKeyspace, client.ProblemGroup,
	client.ProblemPool, client.ProblemVolume, client.ProblemCron, client.ProblemBackup, client.ProblemCertificate, client.ProblemQuarantined, client.ProblemOldAnswer,
}

// Diagnose applies all rules.
func Diagnose(in Input) Result { return diagnose(in).result }

func diagnose(in Input) *diagnosis {
	// Without a leader since its start, a node's clock goes on from the newest entry.
	in.Now = latest(in.Now, in.State.Time().Add(in.Age))

	in.State = in.State.WithoutCopies() // nothing depends on them, and a drill reports its own failures

	d := &diagnosis{Input: in, found: map[identity]finding{}}
	d.result = Result{Explanations: map[string]string{}, FailingInstances: map[string]string{}, HungOwners: map[string]string{}, unknown: map[identity]bool{}}
	d.result.SlowInstances, d.result.SlowSince = map[string][]string{}, map[string]time.Time{}
	d.collectNodes()
	d.collectReports()
	d.collectDropouts()
	d.collectGroups()
	d.compareTimes()
	d.collectKeyspaces()
	d.collectTLSHosts()

	for _, d.rule = range rules {
		d.rule.check(d)
	}

	for id := range d.found {
		delete(d.result.unknown, id)
	}
	d.linkCauses()
	slices.SortStableFunc(d.result.Problems, byKind)
	slices.SortStableFunc(d.result.Warnings, byKind)
	return d
}

func byKind(a, b client.StatusProblem) int {
	rank := func(kind string) uint { return uint(slices.Index(kinds, kind)) } // an unlisted kind comes last
	return cmp.Compare(rank(a.Kind), rank(b.Kind))
}

// diagnosis is one run of the rules, with the summaries that they share.
type diagnosis struct {
	Input
	nodes      []*node
	nodeNamed  map[string]*node
	groups     []*group
	groupNamed map[string]*group
	keyspaces  []*keyspace
	tlsHosts   []*tlsHost
	explained  int // calls of Explain
	table      table
	wasSlow    map[string]time.Time // by the nodes' last diagnoses

	nodesWithBrokenLinks []string

	rule   Rule // the one that is being checked
	found  map[identity]finding
	result Result
}

// report records a finding of the current rule. Only the first one for a name counts. The message
// ends where instance output would begin.
func (d *diagnosis) report(name string, since time.Time, hint, format string, args ...any) {
	id := identity{d.rule.Code, name}
	if _, isFound := d.found[id]; isFound {
		return
	}
	d.found[id] = finding{kind: d.rule.Kind, since: since}

	if d.mayBeCutOff() && isDestructive(hint) {
		hint = fmt.Sprintf("node %s may be the one that is cut off, so first run paceline status on the other nodes. If they agree: %s", d.Node, hint)
	}

	p := client.StatusProblem{
		Code: d.rule.Code, Severity: d.rule.Severity, Kind: d.rule.Kind, Name: name, Since: since, Hint: oneLine(hint),
		Message: oneLine(fsm.WithoutOutput(fmt.Sprintf(format, args...))),
	}
	p.Summary, p.Detail = splitMessage(p.Message, name)

	if p.Severity == client.SeverityWarning {
		d.result.Warnings = append(d.result.Warnings, p)
	} else {
		d.result.Problems = append(d.result.Problems, p)
	}
}

// isDestructive reports whether a hint advises a command that gives up on other nodes.
func isDestructive(hint string) bool {
	return slices.ContainsFunc([]string{"paceline recover", "keyspace recover", "keyspace salvage", "node remove", "volume abandon", "volume adopt", "pool discard"}, func(command string) bool {
		return strings.Contains(hint, command)
	})
}

// markUnknown records that the current rule lacks the evidence to judge a name.
func (d *diagnosis) markUnknown(name string) { d.result.unknown[identity{d.rule.Code, name}] = true }

// mayBeCutOff reports whether this node may be on the minority side of a partition.
func (in *Input) mayBeCutOff() bool {
	return in.Cluster.Leader == "" || in.Cluster.Quorum.CanLose < 0 || in.Age >= staleAfter
}
