package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/scaling/instance/repair"
)

// The thresholds of an instance that fails alone.
const (
	loneSteps    = 4    // steps in which it fails outageShare of its requests
	loneErrors   = 10   // errors in those steps
	peerRequests = 10   // successes of the other instances since then, which show that they work
	peerShare    = 0.05 // the other instances fail less than this share
)

// instanceFailing reports an instance that passes its health check but fails its requests, while the others of its
// group work. The leader replaces it, so any doubt about the cause rules the finding out.
func instanceFailing(d *diagnosis) {
	for _, g := range d.groups {
		if g.Service == nil || g.Deleting || g.healthy < 2 {
			continue
		}
		if d.Reports == nil || len(d.result.Unreported) > 0 {
			d.markUnknown(g.Name)
			continue
		}

		i, run := d.loneFailure(g)
		if i == nil || d.hasNodeFinding(i.Node) || d.isInAlarm(g, i) {
			continue
		}

		if d.mayBeOneClient(i, run.from) {
			hint, doubt := oneClientHint(i), "they may all come from one client"
			if shard, isKnown := d.shardOfOnlyFailingKey(g, run.from); isKnown {
				hint, doubt = oneKeyHint(g), fmt.Sprintf("only for one key, of shard %d", shard)
			}
			d.report(g.Name, run.from.UTC(), hint, "instance %s of group %s on node %s fails requests (%d of %d %s), but %s",
				i.ID, g.Name, i.Node, run.Errors, run.Requests, run.period(d.Now), doubt)
			continue
		}

		d.result.FailingInstances[g.Name] = i.ID
		d.report(g.Name, run.from.UTC(), d.repairHint(g, i, false),
			"instance %s of group %s on node %s passes its health check, but fails its requests (%d of %d %s), while the other instances work",
			i.ID, g.Name, i.Node, run.Errors, run.Requests, run.period(d.Now))
	}
}

// loneFailure returns the healthy instance that fails while all others work, or nil.
func (d *diagnosis) loneFailure(g *group) (*fsm.Instance, failingRun) {
	for _, i := range g.instances {
		run, isFailing := d.table.instances[i.ID].failingOutright(d.steadySince(i), d.Now)
		if isFailing && i.Serves() && d.peersWork(g, i, run.from) {
			return i, run
		}
	}
	return nil, failingRun{}
}

// mayBeOneClient reports whether an instance's errors since a time may be those of a single session or key, while others
// have state there. That never holds for an instance without state, which has no clients in any report.
func (d *diagnosis) mayBeOneClient(i *fsm.Instance, from time.Time) bool {
	seen := d.clientsOf(from, i)
	verdict, _ := seen.Judge()
	return verdict == witness.Unproven
}

// clientsOf adds up the clients of some instances, with only the failures since a time.
func (d *diagnosis) clientsOf(from time.Time, instances ...*fsm.Instance) (seen witness.Seen) {
	for _, n := range d.nodes {
		r := d.Reports[n.name]
		for _, i := range instances {
			seen.Add(r.Clients[i.ID], r.At.Sub(from))
		}
	}
	return seen
}

// shardOfOnlyFailingKey returns the shard of the key to which a group has responded with all its errors since a time, while
// it has served other keys. The key is its user's data, so no finding has it.
func (d *diagnosis) shardOfOnlyFailingKey(g *group, from time.Time) (shard int, isKnown bool) {
	errors := d.table.groups[g.Name].sumSince(from)
	if g.Service.RouteByShard == nil || float64(errors.passedOn()) < nodeShare*float64(errors.failed()) {
		return 0, false
	}

	seen := d.clientsOf(from, g.instances...)
	if verdict, _ := seen.Judge(); verdict != witness.Unproven || seen.FailedShard == nil {
		return 0, false
	}
	return *seen.FailedShard, true
}

func oneKeyHint(g *group) string {
	return "any instance would fail that key, so fix the program or its data; the access log has the shard of each request: paceline logs " + g.Name + " --access"
}

func oneClientHint(i *fsm.Instance) string {
	return "other sessions or keys have their state there, so it is replaced only if it fails for a second one; " + replaceByHand(i)
}

// steadySince returns since when an instance has been healthy on a node that is up. Earlier errors have other causes.
func (d *diagnosis) steadySince(i *fsm.Instance) time.Time {
	if n, exists := d.State.Nodes.Get(i.Node); exists {
		return latest(i.HealthSince, n.Since)
	}
	return i.HealthSince
}

// failingOutright sums the steps since a time in which most requests have failed. They need not be adjacent, because
// proxies eject such an instance again and again.
func (s series) failingOutright(since, now time.Time) (run failingRun, is bool) {
	steps := 0
	for _, end := range s.newestFirst() {
		if end <= since.Unix() || !s[end].fails(outageShare) {
			continue
		}

		steps++
		run.add(s[end])
		run.from = time.Unix(end, 0).Add(-Step)
		run.until = latest(run.until, time.Unix(end, 0))
	}
	return run, steps >= loneSteps && run.Errors >= loneErrors && now.Sub(run.until) <= recentWindow
}

// peersWork reports whether the other instances have served requests since a time, and have hardly failed any. Samples have
// only instances with errors, so the others' successes are the group's successes less the suspect's.
func (d *diagnosis) peersWork(g *group, suspect *fsm.Instance, from time.Time) bool {
	own := d.table.instances[suspect.ID].sumSince(from)
	served := successes(d.table.groups[g.Name].sumSince(from)) - successes(own)

	var errors float64
	for _, i := range g.instances {
		if i != suspect && i.Serves() {
			errors += float64(d.table.instances[i.ID].sumSince(from).Errors)
		}
	}
	return served >= peerRequests && errors < peerShare*served && 2*errors < float64(own.Errors)
}

// successes returns the requests that instances have served.
func successes(f Flow) float64 {
	return float64(f.Requests) - float64(f.Errors) - float64(f.Unserved)
}

// hasNodeFinding reports whether a node has a problem or was away lately, which may be the cause of its instances' errors.
// The rules of nodes come first.
func (d *diagnosis) hasNodeFinding(node string) bool {
	if n := d.nodeNamed[node]; n != nil && d.wasRecentlyAway(n) {
		return true
	}
	return slices.ContainsFunc(d.result.Problems, func(p client.StatusProblem) bool { return p.Kind == client.ProblemNode && p.Name == node })
}

func replaceByHand(i *fsm.Instance) string {
	return fmt.Sprintf("check its log: paceline logs %s; to replace it now: paceline instance stop %[1]s", i.ID)
}

func (d *diagnosis) repairHint(g *group, i *fsm.Instance, isHung bool) string {
	byHand := replaceByHand(i)
	if obstacle := repair.Obstacle(d.State, g.Group, i, isHung, d.Now); obstacle != "" {
		return fmt.Sprintf("it is not replaced automatically, because %s; %s", obstacle, byHand)
	}

	isReplaced := slices.ContainsFunc(g.instances, func(other *fsm.Instance) bool { return other.Moves == i.ID && other.State.Active() })
	if _, at := repair.Next(d.State, g.Name, d.Now); at.After(d.Now) && !isReplaced {
		return fmt.Sprintf("another instance was replaced lately, so this one waits until %s UTC; %s", at.UTC().Format(time.TimeOnly), byHand)
	}
	return "it is replaced automatically if a node has capacity for one more instance; " + byHand
}
