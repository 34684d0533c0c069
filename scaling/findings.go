package scaling

import (
	"context"
	"maps"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// gatherFindings asks the proxies regularly while versions are compared. They keep the counts, so a new leader
// loses none. It runs beside the passes, so that a frozen node delays no repair.
func (r *Reconciler) gatherFindings(ctx context.Context, events chan<- struct{}) {
	if r.cfg.Proxies == nil {
		return
	}
	defer r.findings.Store(nil)
	defer r.outages.Store(nil)

	var tracker outage.Tracker
	var last map[string]canary.Finding
	var lastOutages map[string]outage.Outage
	for async.Sleep(ctx, judgeEvery) {
		s := r.cluster.State()
		findings, hasSilentNode := assessAll(ctx, r.cfg.Proxies, s, r.cluster.Now)

		var silent []string
		if hasSilentNode {
			silent = r.silentNodes(s)
		}
		problems, _ := r.currentProblems()
		outages := tracker.Observe(s, r.cluster.Now(), silent, symptomsOf(s, findings, problems))

		r.outages.Store(&outages)
		r.findings.Store(&findings)
		if !maps.EqualFunc(findings, last, isSameResult) || !maps.EqualFunc(outages, lastOutages, pausesAlike) {
			notify(events)
		}
		last, lastOutages = findings, outages
	}
}

// pausesAlike reports whether two outages have the same effect on a rollout.
func pausesAlike(a, b outage.Outage) bool {
	return a.FailsOld == b.FailsOld && a.LinkDownSince.Equal(b.LinkDownSince)
}

// isSameResult reports whether two findings differ only in their figures.
func isSameResult(a, b canary.Finding) bool {
	hasSameSuspicion := (a.Suspicion == "") == (b.Suspicion == "") && a.RestsOnGap == b.RestsOnGap && a.Node == b.Node
	hasSameTrial := a.Shards.IsSameResult(b.Shards) && a.Alarms.IsSameResult(b.Alarms) && a.Questions.IsSameResult(b.Questions)
	return hasSameTrial && a.Comparison == b.Comparison && a.Harm == b.Harm && a.Doubtful == b.Doubtful && hasSameSuspicion
}

// assessAll returns a finding for each group that has a comparison, and whether a node has not responded.
func assessAll(ctx context.Context, meters Proxies, s *fsm.State, now func() time.Time) (_ map[string]canary.Finding, hasSilentNode bool) {
	sums := map[string]*canary.Reading{}
	for name := range s.Groups.All() {
		if c := s.Comparison(name); !c.IsZero() {
			sums[name] = &canary.Reading{Comparison: c}
		}
	}
	if len(sums) == 0 {
		return nil, false
	}

	ctx, cancel := context.WithTimeout(ctx, tallyTimeout)
	defer cancel()
	silent := 0
	for _, n := range s.Nodes.All() {
		if n.State != fsm.NodeStateDown {
			silent++
		}
	}
	proxies := silent
	meters.Readings(ctx, func(readings map[string]*canary.Reading) {
		silent--
		if readings == nil { // the node has no proxy
			proxies--
		}
		for name, sum := range sums {
			sum.Add(readings[name])
		}
	})

	findings := map[string]canary.Finding{}
	for name, sum := range sums {
		f := canary.Assess(sum, s.LastRollout(name).FromName())
		f.Doubtful = f.Doubtful || silent > 0 // that node may have all the traffic
		f.Shards = sum.Shards.Assess(now(), proxies)
		f.Alarms = sum.Alarms.Assess(now(), proxies)
		f.Questions = sum.Questions.Assess(now(), proxies)
		findings[name] = f
	}
	return findings, silent > 0
}

// currentFindings returns the findings that are about a state's comparisons, and not about earlier ones.
func (r *Reconciler) currentFindings(s *fsm.State) map[string]canary.Finding {
	gathered := r.findings.Load()
	if gathered == nil {
		return nil
	}

	findings := maps.Clone(*gathered)
	maps.DeleteFunc(findings, func(group string, f canary.Finding) bool { return f.Comparison != s.Comparison(group) })
	return findings
}
