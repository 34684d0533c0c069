package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// causeTexts describes the causes that a proxy counts.
var causeTexts = map[string]string{
	"instance_5xx":     "its instances respond with 5xx",
	"grpc_error":       "its instances end gRPC calls with server errors",
	"timeout":          "they time out",
	"no_instance":      "no instance is available",
	"no_connection":    "its instances do not accept connections",
	"broken":           "its instances break off their responses",
	"connection_limit": "the service or a node has reached its limit of connections or uploads",
	"buffer_disk":      "a node's disk is too full to buffer uploads, or fails",
	"no_passwords":     "the proxy cannot read the secret with its passwords",
	"no_quorum":        "sessions cannot be assigned without a quorum",
	causeNoTurn:        "their turns wait too long for a key's queue, storage or owner",
	causeNoAnswer:      "their turns ask other keys, and get no answer",
	causeStorageFull:   "the storage of its durable keys is full",
	causeUnanswered:    "they end without a response",
}

const (
	causeNoTurn      = "no_turn"
	causeNoAnswer    = "no_answer"
	causeStorageFull = "storage_full"
	causeUnanswered  = "unanswered"
)

// failed returns the errors that count. Some clients always disconnect early, so requests without a
// response count only when they are common.
func (f Flow) failed() uint64 {
	unanswered := min(f.Causes[causeUnanswered], f.Errors)
	if float64(unanswered) < partShare*float64(f.Requests) {
		return f.Errors - unanswered
	}
	return f.Errors
}

func (f Flow) fails(share float64) bool {
	return f.failed() > 0 && float64(f.failed()) >= share*float64(f.Requests)
}

// hasQueue reports whether requests wait for a second or more, by Little's law.
func (f Flow) hasQueue() bool {
	return f.Waiting >= minWaiting && float64(f.Waiting) >= float64(f.Requests)/Step.Seconds()
}

// failingRun is the sum of a run of steps, and the time that they cover.
type failingRun struct {
	Flow
	from, until time.Time
}

// period says how long the run was, and when it ended if that was not just now.
func (r failingRun) period(now time.Time) string {
	text := "in " + r.until.Sub(r.from).String()
	ago := now.Sub(r.until).Truncate(Step)
	if ago > Step {
		text += ", until " + ago.String() + " ago"
	}
	return text
}

// failing returns the sum of the longest run of steps, up to a recent one with errors, in which enough
// steps and a share of the requests have failed.
func (s series) failing(now time.Time, share float64) (run failingRun, is bool) {
	var sum Flow
	var until time.Time
	badSteps := 0

	for _, end := range s.newestFirst() {
		isBad := s[end].fails(share)
		if badSteps == 0 && (!isBad || now.Sub(time.Unix(end, 0)) > recentWindow) {
			continue
		}

		sum.add(s[end])
		if !isBad {
			continue
		}

		badSteps++
		until = latest(until, time.Unix(end, 0))
		sum.FailingSince = firstSet(sum.FailingSince, end)
		isOutage := badSteps > 1 && sum.failed() >= outageErrors && sum.fails(outageShare)
		if isOutage || (badSteps >= failingSteps && sum.fails(share)) {
			run, is = failingRun{Flow: sum, from: time.Unix(end, 0).Add(-Step), until: until}, true
			run.Causes = maps.Clone(sum.Causes)
		}
	}
	return run, is
}

// trafficOf returns the traffic of a group at all nodes; nil if it has none.
func (d *diagnosis) trafficOf(g *group) series {
	if g.Service == nil || g.Deleting {
		return nil
	}
	if d.Reports == nil || len(d.result.Unreported) > 0 {
		d.markUnknown(g.Name)
	}
	return d.table.groups[g.Name]
}

func requestsFailing(d *diagnosis) {
	for _, g := range d.groups {
		total := d.trafficOf(g)
		if total.sumSince(time.Time{}).Errors == 0 {
			continue
		}

		run, where, isFailing := d.findFailing(g, total)
		if !isFailing {
			continue
		}

		g.failingAt = d.nodesWithErrors(g, run)
		g.isUnreached = float64(run.passedOn()) <= (1-nodeShare)*float64(run.failed())
		later := total.sumSince(run.until)
		hasEnded := later.Requests > 0 && later.failed() == 0
		if hasEnded && (d.hasNodeReturned(g) || d.hasDependencyRecovered(g, run)) { // else the last seconds would blame the group
			continue
		}

		share := 100 * float64(run.failed()) / float64(max(run.Requests, run.failed()))
		t := trouble{group: g, since: time.Unix(run.FailingSince, 0).Add(-Step), errors: run}
		d.reportTrouble(t, "`paceline top` shows each instance's share; check the logs: paceline logs "+g.Name,
			"%.0f%% of requests to group %s%s are failing (%d of %d %s)%s",
			share, g.Name, where, run.failed(), run.Requests, run.period(d.Now), because(mainCause(run.Flow)))
	}
}

// hasNodeReturned reports whether a group's errors arose at a node that was away, and whose finding has ended.
func (d *diagnosis) hasNodeReturned(g *group) bool {
	return slices.ContainsFunc(g.failingAt, func(n *node) bool {
		return d.wasRecentlyAway(n) && d.firstFound(n.name, trafficFaults...) == (identity{})
	})
}

// hasDependencyRecovered reports whether a dependency's finding of failed requests explained a group's errors, and has ended.
func (d *diagnosis) hasDependencyRecovered(g *group, run failingRun) bool {
	return slices.ContainsFunc(d.dependenciesOf(g), func(other *group) bool {
		traffic := d.table.groups[other.Name]
		_, wasFailing := traffic.failing(run.until, groupShare)
		_, isFailing := traffic.failing(d.Now, groupShare)
		return wasFailing && !isFailing
	})
}

// nodesWithErrors returns the nodes at which nearly all of a group's errors arose during a run: at the node's
// proxy, or at its instances. An error that a proxy has only passed on says nothing about that proxy's node.
func (d *diagnosis) nodesWithErrors(g *group, run failingRun) (list []*node) {
	var total uint64
	byNode := map[string]uint64{}

	for _, proxy := range d.nodes {
		for _, s := range d.Reports[proxy.name].Samples {
			flow := s.Groups[g.Name]
			failed := flow.failed()
			if failed == 0 || s.End <= run.from.Unix() || s.End > run.until.Unix() {
				continue
			}

			total += failed
			inSample := d.failedAttempts(g, s)
			inSample[proxy.name] += failed - min(failed, flow.passedOn())
			for name, count := range inSample {
				byNode[name] += min(count, failed) // retries have hidden the rest from clients
			}
		}
	}

	for _, n := range d.nodes {
		if total > 0 && float64(byNode[n.name]) >= nodeShare*float64(total) {
			list = append(list, n)
		}
	}
	return list
}

// passedOn returns the errors with which the instances themselves have responded.
func (f Flow) passedOn() uint64 { return f.Causes["instance_5xx"] + f.Causes["grpc_error"] }

// failedAttempts counts the errors of a group's instances in a sample, by their node.
func (d *diagnosis) failedAttempts(g *group, s Sample) map[string]uint64 {
	byNode := map[string]uint64{}
	for id, f := range s.Instances {
		if i, exists := d.State.Instances.Get(id); exists && i.Group == g.Name {
			byNode[i.Node] += f.Errors
		}
	}
	return byNode
}

// findFailing looks for errors in all of a group's traffic, and then in parts that the rest would dilute.
func (d *diagnosis) findFailing(g *group, total series) (run failingRun, where string, is bool) {
	run, is = total.failing(d.Now, groupShare)
	if is {
		return run, "", true
	}

	for _, n := range d.nodes {
		run, is = d.trafficThrough(n, g).failing(d.Now, partShare)
		if is {
			return run, " through node " + n.name, true
		}
	}

	for _, i := range g.instances {
		if !i.State.Active() {
			continue
		}

		part := series{}
		for end, f := range d.table.instances[i.ID] {
			// Only proxies with errors report an instance, so assume at least an even share of the requests.
			// Errors beyond the group's were hidden from clients by retries.
			part[end] = Flow{Requests: max(f.Requests, total[end].Requests/uint64(g.active)), Errors: min(f.Errors, total[end].failed())}
		}

		run, is = part.failing(d.Now, partShare)
		if is {
			return run, fmt.Sprintf(" at instance %s on node %s", i.ID, i.Node), true
		}
	}
	return failingRun{}, "", false
}

// mainCause describes the most frequent cause of errors.
func mainCause(f Flow) string {
	if f.failed() < f.Errors {
		f.Causes = maps.Clone(f.Causes)
		delete(f.Causes, causeUnanswered)
	}

	most := ""
	for _, cause := range slices.Sorted(maps.Keys(causeTexts)) {
		if f.Causes[cause] > f.Causes[most] {
			most = cause
		}
	}
	return causeTexts[most]
}

// servingSince is when the group's longest-serving instance became healthy. Until then requests wait by
// design, as when a group scales up from zero.
func (g *group) servingSince() (since time.Time) {
	for _, i := range g.instances {
		if i.Serves() {
			since = earliest(since, latest(i.Since, i.HealthSince))
		}
	}
	return since
}

func requestsWaiting(d *diagnosis) {
	for _, g := range d.groups {
		total := d.trafficOf(g)
		if total == nil || g.healthy == 0 {
			continue
		}

		from := latest(d.Now.Add(-recentWindow), g.servingSince())
		var queues []uint64
		var since int64
		for _, end := range total.newestFirst() {
			f := total[end]
			if f.hasQueue() && time.Unix(end, 0).After(from) {
				queues = append(queues, f.Waiting)
				since = firstSet(since, firstSet(f.WaitingSince, end))
			}
		}

		hasQueue := len(queues) >= waitingSteps
		memory, isEvaluated := d.State.Memories.Get(g.Name)
		mayBeOverloaded := hasQueue || (isEvaluated && memory.Last.Overload.State != "")
		if mayBeOverloaded && !d.arePeersAsUsual(g) {
			delete(d.result.SlowInstances, g.Name)
		}

		if hasQueue {
			t := trouble{group: g, since: time.Unix(since, 0), hasQueue: true}
			state := "has a queue"
			if d.judge(t).helps {
				state = "is overloaded"
			}
			d.reportTrouble(t, "see where they wait: "+whyCommand(g), "group %s %s: %d requests are waiting for %s", g.Name, state, queues[0], format.Count(g.healthy, "healthy instance"))
		}
	}
}

// requestsHanging reports a group that may have stopped responding, before its requests time out. It is
// only a warning, because a growing number of long polls looks the same until one of them ends.
func requestsHanging(d *diagnosis) {
	for _, g := range d.groups {
		total := d.trafficOf(g)
		ends := total.newestFirst()
		if len(ends) < waitingSteps || d.Now.Sub(time.Unix(ends[0], 0)) > reportMaxAge {
			continue
		}

		steps := 0
		for steps < len(ends) && total[ends[steps]].Requests == 0 && total[ends[steps]].Pending > 0 {
			steps++
		}
		if steps < waitingSteps {
			continue
		}

		first, pending := ends[steps-1], total[ends[0]].Pending
		if pending >= total[first].Pending+minWaiting {
			d.reportTrouble(trouble{group: g, since: time.Unix(first, 0)}, "look for a deadlock or a dependency that hangs: paceline logs "+g.Name,
				"group %s may have stopped responding: %d requests are pending, and more keep arriving, unless they are long polls", g.Name, pending)
		}
	}
}
