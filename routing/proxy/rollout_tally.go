package proxy

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// tally counts the attempts at canaries and their baseline. It lives as long as its split.
// A nil tally counts nothing.
type tally struct {
	plans       *planner
	mu          sync.Mutex
	counts      canary.Tally
	unconfirmed []unconfirmedEjection
}

// unconfirmedEjection is an ejection that counts if the instance's node turns out to be alive.
type unconfirmedEjection struct {
	u        *upstream
	isOutage bool
}

// Tallies returns, for each group whose canaries are judged, what this proxy has measured
// since the group's split last changed. The tallies are copies.
func (p *Proxy) Tallies() map[string]*canary.Tally {
	out := map[string]*canary.Tally{}
	for group, t := range p.plans.targets() {
		if t.tally != nil {
			t.tally.mu.Lock()
			counts := t.tally.counts
			t.tally.mu.Unlock()
			out[group] = &counts
		}
	}
	return out
}

// tallyFor returns the tally of a split, which may be that of the last target; nil if it is not judged.
func tallyFor(plans *planner, split fsm.TrafficSplit, before *target) *tally {
	switch {
	case !split.IsJudged():
		return nil
	case before != nil && before.split == split:
		return before.tally
	}
	return &tally{plans: plans, counts: canary.Tally{Split: split}}
}

// record changes the counts of an instance's side under the tally's lock, if the instance is measured.
func (t *tally) record(u *upstream, change func(*canary.Side)) {
	if t == nil || u.pool == fsm.PoolStable || u.Draining {
		return
	}
	if now := t.plans.targets()[u.group]; now != nil && now.all[u.id] != nil && now.all[u.id].Draining {
		return // it began to drain during the attempt
	}
	side := &t.counts.Canary
	if u.pool == fsm.PoolBaseline {
		side = &t.counts.Baseline
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	change(side)
}

// recordAttempt counts an attempt when the head of its answer arrives: a stream may outlast the split.
// Status 0 is for an attempt without an answer, which does not count on a dead node.
func (t *tally) recordAttempt(u *upstream, point uint64, status int, took time.Duration) {
	if status == 0 && u.ejection.IsNodeDead() {
		return
	}
	t.record(u, func(s *canary.Side) {
		c := &s.Cohorts[point%canary.Cohorts]
		c.Attempts++
		if status != 0 {
			c.Latency[canary.LatencyBucket(took)]++
		}
		switch {
		case status == 0 || status >= http.StatusInternalServerError:
			c.Errors++
		case status >= http.StatusBadRequest:
			c.ClientErrors++
		}
	})
}

// recordBrokenBody turns an answer that was counted as good into an error: its body broke off, or its trailers say so.
func (t *tally) recordBrokenBody(u *upstream, point uint64) {
	t.record(u, func(s *canary.Side) { s.Cohorts[point%canary.Cohorts].Errors++ })
}

// recordRefusal makes a response that was counted as good count like a 4xx.
func (t *tally) recordRefusal(u *upstream, point uint64) {
	t.record(u, func(s *canary.Side) { s.Cohorts[point%canary.Cohorts].ClientErrors++ })
}

// recordEjection leaves an ejection to confirmEjections.
func (t *tally) recordEjection(u *upstream, isOutage bool) {
	if u != nil {
		t.record(u, func(*canary.Side) { t.unconfirmed = append(t.unconfirmed, unconfirmedEjection{u, isOutage}) })
	}
}

// confirmEjections counts the ejections of instances whose node answers. A node that
// dies also makes connections fail, and that says nothing about a version.
func (t *tally) confirmEjections(p *prober, pl *plan) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unconfirmed = slices.DeleteFunc(t.unconfirmed, func(e unconfirmedEjection) bool {
		return p.spawn(p.slots, func() {
			switch {
			case p.probeProcess(pl.nodes[e.u.Node].check) != probeOpen:
			case e.isOutage:
				t.record(e.u, func(s *canary.Side) { s.Outages++ })
			default:
				t.record(e.u, func(s *canary.Side) { s.Ejections++ })
			}
		})
	})
}
