package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// trouble is a group whose requests are slow, wait or fail.
type trouble struct {
	*group
	since    time.Time
	hasQueue bool
	errors   failingRun // zero unless they fail
}

// isRefusing reports whether most errors are the instances' own responses.
func (t trouble) isRefusing() bool { return 2*t.errors.passedOn() > t.errors.failed() }

// verdict names the smallest part that explains a trouble. Its fields are those of [client.Verdict].
type verdict struct {
	place, cause, hint string
	instances          string // IDs, with spaces between them
	helps              bool
	follows            identity // the finding that may stand for that part
}

// reportTrouble reports a finding about requests, with the cause and the hint of its verdict. hint stands in for a missing one.
func (d *diagnosis) reportTrouble(t trouble, hint, format string, args ...any) {
	v := d.judge(t)
	if t.judgedBy == "" || (t.verdict == verdict{} && v != verdict{}) {
		t.verdict, t.judgedBy = v, d.rule.Code
	}

	message := fmt.Sprintf(format, args...)
	if v.cause != "" {
		message += "; " + v.cause
	}
	d.report(t.Name, t.since.UTC(), cmp.Or(v.hint, hint), "%s", message)
}

// judge returns the verdict on a trouble, or zero if nothing explains it. Error responses are often fast, so times do not explain them.
func (d *diagnosis) judge(t trouble) verdict {
	timeouts := t.errors.Causes["timeout"] + t.errors.Causes[causeUnanswered]
	switch failed := t.errors.failed(); {
	case failed == 0:
		return cmp.Or(d.slowPart(t), d.wholeGroup(t))
	case t.isRefusing():
		return cmp.Or(d.failingPart(t), d.wholeGroup(t))
	case 2*(timeouts+t.errors.passedOn()) > failed:
		return cmp.Or(d.failingPart(t), d.slowPart(t), d.wholeGroup(t))
	}
	return d.failingPart(t)
}

// failingPart returns the part at which nearly all errors arise. It also covers causes that have no finding yet, or none any more.
func (d *diagnosis) failingPart(t trouble) verdict {
	otherwise := "; if requests go on failing, check the logs: paceline logs " + t.Name
	isMost := func(cause string) bool { return 2*t.errors.Causes[cause] > t.errors.failed() }

	if shard, isKnown := d.shardOfOnlyFailingKey(t.group, t.errors.from); isKnown {
		return verdict{place: client.PlaceKey, cause: fmt.Sprintf("they fail only for one key, of shard %d", shard), hint: oneKeyHint(t.group)}
	}
	if isMost(causeStorageFull) {
		return verdict{place: client.PlaceStorage, hint: "delete keys, raise the quota or the nodes' --store-memory, or enlarge their disks; " +
			"`paceline keyspace list` shows the usage, and `paceline durable list " + t.Name + " --biggest 10` its keys"}
	}
	for _, n := range t.failingAt {
		if d.Now.Sub(d.Reports[n.name].At) > overdueReport {
			return verdict{place: client.PlaceNode, hint: "the requests fail at node " + n.name + ", which does not respond; check that node first"}
		}
		if d.wasRecentlyAway(n) {
			return verdict{place: client.PlaceNode, hint: "the requests have failed at node " + n.name + ", which was away for a moment" + otherwise}
		}
	}

	switch other, i := d.recoveredDependency(t.group, t.errors), d.worstInstance(t); {
	case other != nil:
		return verdict{place: client.PlaceDependency, hint: "group " + other.Name + ", on which it depends, has only just become healthy" + otherwise}
	case isMost(causeNoAnswer):
		unknownGroup := verdict{place: client.PlaceDependency, hint: "`paceline durable turns " + t.Name + "` names the asked group, and says why its answers are missing"}
		return cmp.Or(d.missingAnswers(t.Name, t.errors.from), unknownGroup)
	case isMost(causeNoTurn):
		return cmp.Or(d.waitsForAnswers(t.Name), verdict{place: client.PlaceKey, hint: fmt.Sprintf("look for a busy key, a shard without a leader, or an owner that is not healthy: "+
			"%s; paceline keyspace status %s; paceline group status %s", busiestCommand(t.Name), fsm.DurableDataName(t.Name), t.Name)})
	case i != nil && d.hasNodeFinding(i.Node):
		return verdict{place: client.PlaceNode, cause: d.describe(i) + " has nearly all errors", hint: "first repair node " + i.Node, instances: i.ID}
	case i != nil && d.mayBeOneClient(i, t.errors.from):
		return verdict{place: client.PlaceInstance, cause: d.describe(i) + " has nearly all errors, but they may all come from one client", hint: oneClientHint(i), instances: i.ID}
	case i != nil:
		return verdict{place: client.PlaceInstance, cause: d.describe(i) + " has nearly all errors, while the others work", hint: replaceByHand(i), instances: i.ID}
	case len(t.failingAt) == 1 && t.isRefusing() && t.errors.failed() >= loneErrors && t.servingOn(t.failingAt[0].name) > 1 && t.runsBeside(t.failingAt[0].name):
		return verdict{place: client.PlaceNode, cause: "nearly all errors come from its instances on node " + t.failingAt[0].name, hint: slowNodeHint(t.failingAt[0].name)}
	}
	return verdict{}
}

// servingOn counts a group's healthy instances on a node.
func (g *group) servingOn(node string) (count int) {
	for _, i := range g.instances {
		if i.Serves() && i.Node == node {
			count++
		}
	}
	return count
}

func (g *group) runsBeside(node string) bool { return g.healthy > g.servingOn(node) }

// worstInstance returns the instance that has nearly all of a trouble's errors while its peers work, or nil.
func (d *diagnosis) worstInstance(t trouble) *fsm.Instance {
	enough := max(loneErrors, nodeShare*float64(t.errors.failed()))
	for _, i := range t.instances {
		if i.State.Active() && float64(d.table.instances[i.ID].sumSince(t.errors.from).Errors) >= enough && d.peersWork(t.group, i, t.errors.from) {
			return i
		}
	}
	return nil
}

// slowPart returns the instance, the node, the stage or the key at which requests spend their time.
func (d *diagnosis) slowPart(t trouble) verdict {
	if held, _ := d.shortfallOf(t.group); held.IsPinned {
		return verdict{place: client.PlaceTiedLoad, cause: held.Limits, hint: held.Remedy}
	}
	if len(t.slowOnes) > 0 {
		return d.slowInstances(t.group)
	}
	if run := d.slowStage(t.Name, durablekeys.KindRequest, "commit"); run.steps > 0 {
		return verdict{place: client.PlaceStorage, cause: "the commits of its turns " + run.String(),
			hint: "check the disks and the network of the nodes that store its keys: paceline keyspace status " + fsm.DurableDataName(t.Name)}
	}
	if v := d.slowAnswers(t.Name); v != (verdict{}) {
		return v
	}

	long := longQueues(RecentReports(d.Reports, d.Now), t.Name)
	if long.Keys > 0 && d.slowStage(t.Name, durablekeys.KindRequest, "program").steps == 0 {
		return verdict{place: client.PlaceKey, cause: "its requests wait for " + format.Count(long.Keys, "durable key"), hint: busyKeyHint(t.Name), follows: identity{"key_queue_long", t.Name}}
	}
	return verdict{}
}

func (d *diagnosis) slowInstances(g *group) verdict {
	slow, i := g.slowOnes, g.slowOnes[0]
	v := verdict{place: client.PlaceInstance, hint: replaceByHand(i.Instance), instances: i.ID}
	v.cause = fmt.Sprintf("%s is far slower than its peers, and its responses %s", d.describe(i.Instance), i.run)
	for _, other := range slow[1:] {
		v.instances += " " + other.ID
	}
	if len(slow) > 1 {
		v.cause += "; also slow: " + listNames(strings.Fields(v.instances)[1:])
	}

	sharesNode := len(slow) > 1 && !slices.ContainsFunc(slow, func(other slowInstance) bool { return other.Node != i.Node })
	switch found := d.firstFound(i.Node, nodeSlow, cpuPressure, memoryPressure); {
	case i.hasMoreLoad():
		v.place, v.hint = client.PlaceTiedLoad, tiedLoadHint(i.Instance)
		v.cause += fmt.Sprintf("; it has %.0f times their requests", i.run.Count/i.run.normal.Count)
	case g.runsBeside(i.Node) && (sharesNode || found != identity{}):
		v.place, v.hint, v.follows = client.PlaceNode, slowNodeHint(i.Node), found
	}
	return v
}

func tiedLoadHint(i *fsm.Instance) string {
	return "more instances do not help; find the sessions, keys or hashes that keep the load there: paceline logs " + i.Group + " --access"
}
