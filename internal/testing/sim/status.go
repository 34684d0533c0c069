package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// What status promises, and how it is checked.
const (
	// nameWithin is how long a trouble may last unnamed.
	nameWithin = 30 * time.Second
	// clearWithin is how long a problem may outlast the last fault.
	clearWithin = 2 * time.Minute
	// settleTime is how long a node may need for a diagnosis after it has started or found its leader.
	settleTime = 20 * time.Second
	// statusEvery is the pause between two checks.
	statusEvery = time.Second
	// steadyLoad is a value of the load at which no policy acts.
	steadyLoad = 40
)

// onsets records since when each of a set of things has been observed without a break.
type onsets[T comparable] map[T]time.Time

// next returns the onsets after an observation, which began at a time.
func (o onsets[T]) next(observed []T, at time.Time) onsets[T] {
	next := onsets[T]{}
	for _, x := range observed {
		since, isKnown := o[x]
		if !isKnown {
			since = at
		}
		next[x] = since
	}
	return next
}

// lasted reports whether something had been observed for a while at a time, and still is.
func (o onsets[T]) lasted(x T, while time.Duration, at time.Time) bool {
	since, isKnown := o[x]
	return isKnown && at.Sub(since) >= while
}

// watchStatus checks, until ctx ends, that every lasting trouble is named. Each round first asks the
// nodes and then observes, so it judges only troubles that were there before and after the diagnosis.
// observe returns the troubles beside the errors of clients.
func (w *World) watchStatus(ctx context.Context, observe func(members []*machine) []Trouble) {
	troubles := onsets[Trouble]{}
	// The majority is the nodes that accept writes.
	majority := onsets[*machine]{}
	processes := map[*machine]*cluster.Cluster{}

	for pause(ctx, statusEvery) == nil {
		members := w.members()
		askedAt := time.Now()
		results := w.diagnoseAll(ctx, members)
		for m, result := range results {
			w.checkLinkFindings(m, result)
		}

		observedAt := time.Now()
		observed := observe(members)
		probes := w.probeNodes(members)
		if ctx.Err() != nil {
			return
		}

		var writable []*machine
		for _, p := range probes {
			if p.wrote {
				writable = append(writable, p.m)
			}
			if processes[p.m] != p.process { // a new process has seen none of the errors of the last one
				delete(troubles, Trouble{WritesFail, p.m.name})
				delete(troubles, Trouble{KeysFail, p.m.name})
			}
			processes[p.m] = p.process
		}
		majority = majority.next(writable, observedAt)
		troubles = troubles.next(append(observed, w.clientTroubles(probes)...), observedAt)

		for t := range troubles {
			if !troubles.lasted(t, nameWithin, askedAt) {
				continue
			}

			for m, result := range results {
				// A node at which writes fail has to say so, also outside the majority.
				if majority.lasted(m, settleTime, askedAt) || t == (Trouble{WritesFail, m.name}) {
					w.checkNamed(t, askedAt.Sub(troubles[t]), m, result)
				}
			}
		}
	}
}

// checkNamed checks that a node's diagnosis names a trouble.
func (w *World) checkNamed(t Trouble, age time.Duration, m *machine, r diagnosis.Result) {
	w.mu.Lock()
	w.stats.countNamed(t.Kind, 1)
	w.mu.Unlock()

	if !t.IsNamedIn(r, m.name) && !t.isExplainedBy(w.linkFault.Load(), r) {
		w.violate("status names trouble", "node %s is silent about %q after %s; it reports %q",
			m.name, t, age.Round(time.Second), describeFindings(slices.Concat(r.Problems, r.Warnings)))
	}
}

// checkStatusClears checks that no node of a converged cluster reports a problem clearWithin after the last fault.
func (w *World) checkStatusClears(ctx context.Context, healedAt time.Time) {
	// A rollout may converge later than that. Its end, and the two steps below, need a moment to show.
	wait, cancel := context.WithTimeout(ctx, max(clearWithin-time.Since(healedAt), settleTime))
	defer cancel()

	w.deleteRegisterGroups(wait)
	for pause(wait, evaluationInterval) == nil {
		w.pushSteadyLoad()
	}

	for m, r := range w.diagnoseAll(ctx, w.remaining()) {
		w.mu.Lock()
		w.stats.Cleared++
		w.mu.Unlock()

		if len(r.Problems) > 0 {
			w.violate("status clears", "node %s reports %q %s after the last fault",
				m.name, describeFindings(r.Problems), time.Since(healedAt).Round(time.Second))
		}
	}
}

// deleteRegisterGroups deletes the groups that serve as registers, which rightly have a problem: no node has their driver.
func (w *World) deleteRegisterGroups(ctx context.Context) {
	for name, g := range w.checker.state().Groups.All() {
		if g.Template != registerTemplate {
			continue
		}

		err := w.proposeUntilApplied(ctx, "delete-"+name, fsm.DeleteGroup{Group: name})
		if err != nil {
			w.violate("liveness", "group %s could not be deleted: %v", name, err)
		}
	}
}

// pushSteadyLoad sends the metric that the policies need, because its absence is a problem.
func (w *World) pushSteadyLoad() {
	for _, p := range autoPolicies() {
		w.remaining()[0].push(p.Group, steadyLoad)
	}
}

// diagnoseAll returns the diagnosis of each machine whose process runs.
func (w *World) diagnoseAll(ctx context.Context, machines []*machine) map[*machine]diagnosis.Result {
	results := map[*machine]diagnosis.Result{}
	var mu sync.Mutex
	var wg sync.WaitGroup

	for _, m := range machines {
		m.mu.Lock()
		n := m.proc
		m.mu.Unlock()
		if n == nil {
			continue
		}

		wg.Go(func() {
			result := m.plantInDiagnosis(n.Diagnose(ctx))

			mu.Lock()
			defer mu.Unlock()
			results[m] = result
		})
	}

	wg.Wait()
	return results
}

func describeFindings(findings []client.StatusProblem) (lines []string) {
	for _, p := range findings {
		line := fmt.Sprintf("%s: %s", p.Code, p.Message)
		if p.Cause.Code != "" {
			line += " (caused by " + p.Cause.Code + ")"
		}
		lines = append(lines, line)
	}
	return lines
}
