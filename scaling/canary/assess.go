package canary

import (
	"fmt"
	"time"
)

// threshold is by how much one error rate must exceed another: as a difference, and as a factor.
type threshold struct{ margin, factor float64 }

func (t threshold) isExceeded(rate, other fraction) bool {
	return rate.rate() >= other.rate()+t.margin && rate.rate() >= t.factor*other.rate()
}

// The degrees of harm by errors. The smaller one is, the longer it must last.
var (
	// outrightErrors need not last.
	outrightErrors = threshold{margin: 0.5, factor: 1.5}
	// grossErrors must last for the time lasting, and so must grossErrorsOnNode, whose sample is smaller.
	grossErrors       = threshold{margin: 0.05, factor: 1.5}
	grossErrorsOnNode = threshold{margin: 0.05, factor: 2}
	// slightErrors has the margin at which a status reports failing requests. It must last for slightLasting.
	slightErrors = threshold{margin: 0.01, factor: 2}
)

// The other thresholds of a plain deploy. They are looser than those of a canary.
const (
	// The new version is slow if, for some latency, the share of its responses that take slowBuckets and
	// grossLatencyMargin longer exceeds the old version's share above that latency by grossSlowMargin. Three buckets are
	// a factor of 2.83.
	slowBuckets        = 3
	grossLatencyMargin = 5 * time.Millisecond
	grossSlowMargin    = 0.2

	// lasting is how long harm must be seen before it is more than a stall or a rough start.
	lasting       = 14 * time.Second
	slightLasting = 45 * time.Second
	// minErrors is the number of errors from which they are more than an accident.
	minErrors = 5

	// The odds that prove harm, and those that make it likely.
	provenOdds     = 2000
	provenSlowOdds = 10 * provenOdds
	likelyOdds     = 10

	// minFailingCohorts replaces minCohorts for a version that fails most requests.
	minFailingCohorts = 4
	// clientErrorExcess is how much more 4xx than usual disqualify the old version: it no longer does the work.
	clientErrorExcess = 0.25
)

// Assess judges a new version by the thresholds of a plain deploy. old names the old version in the texts, as in "v7".
// It may be called as often as the caller likes.
func Assess(r *Reading, old string) Finding {
	e := &r.evidence
	f := Finding{Comparison: r.Comparison, Node: e.suspectNode(), FailedBefore: e.hasFailedBefore()}

	var suspected, concurrent *pair
	f.Suspicion, suspected = e.suspicion(old, f.Node)
	if f.Suspicion == "" {
		f.Suspicion, suspected = e.withGap().suspicion(old, "")
		f.RestsOnGap = f.Suspicion != ""
	}
	f.Harm, f.Reason, concurrent = e.harm(old, f.Node, f.Suspicion != "")
	f.Doubtful = f.Suspicion != "" || f.Harm == HarmLikely || f.Harm == HarmProven || e.looksWorse()

	switch {
	case concurrent != nil:
		f.New, f.Old = concurrent.New.measurement(), concurrent.Old.measurement()
	case suspected != nil:
		f.New, f.Old = suspected.New.measurement(), suspected.Old.measurement()
	}
	return f
}

// harm judges concurrent traffic. It returns the counts that its reason rests on, if any.
func (e *evidence) harm(old, suspectNode string, isSuspected bool) (Harm, string, *pair) {
	if reason, by := e.provenHarm(old); by != nil {
		if e.hasOldStoppedWorking(by) {
			return HarmShared, fmt.Sprintf("%s does no better: %s of its responses are 4xx", old, percent(by.Old.clientErrors())), by
		}
		return HarmProven, reason, by
	}
	if !e.hasBoth() {
		return HarmUnknown, "", nil
	}

	if n := e.node(suspectNode); n.failsAlike() {
		return HarmShared, describeRates("fails on node "+suspectNode+", but so does "+old, &n.Paired), &n.Paired.Raw
	}

	for k := range long {
		if s := &e.Concurrent[k]; s.leansToErrors() {
			return HarmLikely, describeErrors("may fail more than "+old, &s.Raw), &s.Raw
		}
	}
	if s := &e.Concurrent[short]; s.isSlow(likelyOdds) {
		return HarmLikely, describeLatency("may be slower than "+old, &s.Raw), &s.Raw
	}

	now := &e.Present
	switch reversed := now.swapped(); {
	case now.Span >= lasting && reversed.provesErrors(grossErrors, minCohorts):
		return HarmOld, describeRates("fails less than "+old, now), &now.Raw
	case now.Span < lasting || now.mayHideErrors() || e.mayHidePartialHarm(suspectNode):
		return HarmUnknown, "", nil
	case !isSuspected:
		return HarmNone, describeRates("does as well as "+old, now), &now.Raw
	case e.IsOldCold || e.looksWorseNow():
		return HarmUnknown, "", nil
	case now.Raw.New.errors().rate() >= slightErrors.margin:
		return HarmShared, describeRates("fails, but so does "+old, now), &now.Raw
	}
	return HarmShared, describeLatency("does no worse than "+old, &now.Raw), &now.Raw
}

// provenHarm returns the reason for a verdict and its counts, or nil.
func (e *evidence) provenHarm(old string) (string, *pair) {
	for k := range numWindows {
		s, established := &e.Concurrent[k], &e.Established[k]
		switch {
		case e.blamesNew(s, outrightErrors, minFailingCohorts),
			s.Span >= lasting && e.blamesNew(s, grossErrors, minCohorts) && e.stillFails(grossErrors):
			return describeErrors("fails more than "+old, &s.Raw), &s.Raw
		case e.blamesNew(established, outrightErrors, minFailingCohorts):
			return describeErrors("fails more than "+old, &established.Raw), &established.Raw
		case s.TimedSpan >= lasting && s.isSlow(provenSlowOdds) && e.isStillSlow() && e.isLoadEven():
			return describeLatency("is slower than "+old, &s.Raw), &s.Raw
		}
	}

	if s := &e.Warm; s.Span >= slightLasting && e.blamesNew(s, slightErrors, minCohorts) && e.stillFails(slightErrors) {
		return describeErrors("fails more than "+old, &s.Raw), &s.Raw
	}
	if node := e.harmOnNode(); node != "" {
		// The measurements are those of all nodes, because they decide how fast the version is stopped.
		there := e.node(node).Paired.Raw
		return describeErrors("fails more than "+old+" on node "+node, &there), &e.Completed[long]
	}
	return "", nil
}

// mayHidePartialHarm reports whether the new version has errors that the old one has not shown yet, on one node or in
// a few requests. Proof of those takes a longer sample, so the comparison must go on.
func (e *evidence) mayHidePartialHarm(suspectNode string) bool {
	hasErrors := e.Completed[medium].New.errors().rate() >= slightErrors.margin
	return suspectNode != "" || (hasErrors && !e.Present.sharesErrors())
}

// stillFails reports whether the new version's errors go on, as far as the short window shows.
func (e *evidence) stillFails(t threshold) bool {
	p := &e.Completed[short]
	return p.New.Attempts == 0 || p.New.errors().rate()-p.Old.errors().rate() >= t.margin
}

// isStillSlow is stillFails for latency.
func (e *evidence) isStillSlow() bool {
	p := &e.Completed[short]
	if p.New.Timed == 0 || p.Old.Timed == 0 {
		return true
	}

	_, gap := p.widestLatencyGap()
	return gap >= grossSlowMargin
}

// looksWorseNow compares the attempts that have just ended. They include the timeouts that concurrent traffic shows late.
func (e *evidence) looksWorseNow() bool {
	return e.stillFails(grossErrors) || (e.Completed[short].New.Timed > 0 && e.isStillSlow())
}

// isLoadEven reports whether an old instance gets at least half the requests of a new one. Sessions can leave it so
// idle that it beats an equal version that is overloaded.
func (e *evidence) isLoadEven() bool {
	p := &e.Completed[short]
	if len(p.New.Sessions) == 0 || !e.hasBoth() {
		return true
	}
	return 2*p.Old.Attempts/float64(e.OldInstances) >= p.New.Attempts/float64(e.NewInstances)
}

// hasOldStoppedWorking reports whether the old version looks good only because it refuses requests, as after a migration.
func (e *evidence) hasOldStoppedWorking(p *pair) bool {
	usual, isKnown := e.usual((*counts).clientErrors)
	return isKnown && p.Old.clientErrors().rate() > max(usual.rate(), p.New.clientErrors().rate())+clientErrorExcess
}

func errorsOf(c *counts) fraction { return c.errors() }

// blamesNew reports whether some traffic proves that the new version fails more, and no sick node explains that.
func (e *evidence) blamesNew(s *strata, t threshold, cohorts int) bool {
	return s.provesErrors(t, cohorts) && !e.restsOnSickNode(s)
}

// provesErrors reports whether the new version fails more, and no luck of requests, sessions or nodes explains that.
func (s *strata) provesErrors(t threshold, cohorts int) bool {
	return s.failsMore(t) && s.errorsHoldAcrossNodes(min(t.margin, grossErrors.margin)/2) && s.Weighted.holdsAcrossSessions(part.errors, t.margin, cohorts)
}

// failsMore reports whether the new version fails more, and no luck of requests explains that.
func (s *strata) failsMore(t threshold) bool {
	return t.isExceeded(s.Weighted.New.errors(), s.Weighted.Old.errors()) && s.odds(errorsOf, errorsOf) >= provenOdds
}

// sharesErrors reports whether the old version has had errors, at a rate that is not far below the new version's.
func (s *strata) sharesErrors() bool {
	return s.Raw.Old.Errors >= minErrors && !slightErrors.isExceeded(s.Weighted.New.errors(), s.Weighted.Old.errors())
}

func (s *strata) leansToErrors() bool {
	w := &s.Weighted
	return grossErrors.isExceeded(w.New.errors(), w.Old.errors()) && s.odds(errorsOf, errorsOf) >= likelyOdds
}

// mayHideErrors reports whether the counts are still compatible with a grossly higher error rate.
func (s *strata) mayHideErrors() bool {
	w := &s.Weighted
	c := comparison{
		canary:   sample{fraction: atFullSize(w.New.errors(), &s.Raw.New, &w.New)},
		baseline: sample{fraction: atFullSize(w.Old.errors(), &s.Raw.Old, &w.Old)},
	}
	return c.mayHideHarm()
}

// isSlow reports whether the new version is about three times as slow or worse, at the given odds.
func (s *strata) isSlow(odds float64) bool {
	w := &s.Weighted
	bucket, gap := w.widestLatencyGap()
	if gap < grossSlowMargin {
		return false
	}

	slowNew := func(c *counts) fraction { return c.slowerThan(grosslySlower(bucket)) }
	slowOld := func(c *counts) fraction { return c.slowerThan(bucket) }
	return s.odds(slowNew, slowOld) >= odds &&
		w.latencyHoldsAcrossNodes() &&
		w.holdsAcrossSessions(part.meanBucket, 1, minCohorts)
}

// grosslySlower returns the bucket above which a response is grossly slower than one of a bucket.
func grosslySlower(bucket int) int {
	return max(bucket+slowBuckets, LatencyBucket(upperBound(bucket)+grossLatencyMargin))
}

// widestLatencyGap finds the bucket at which the new version's share of grossly slower responses exceeds the old
// version's share of slower ones most. Requests that only the new version serves do not count: they may be the heavy ones.
func (p *pair) widestLatencyGap() (bucket int, gap float64) {
	for k, n := range p.Old.Latency {
		if n == 0 {
			continue
		}
		if here := p.New.slowerThan(grosslySlower(k)).rate() - p.Old.slowerThan(k).rate(); here > gap {
			bucket, gap = k, here
		}
	}

	refused := func(c *counts) float64 { return c.errors().rate() + c.clientErrors().rate() }
	return bucket, gap - max(0, refused(&p.Old)-refused(&p.New))
}

// latencyHoldsAcrossNodes reports whether the new version is a bucket slower without its worst node, if it runs on several.
func (p *pair) latencyHoldsAcrossNodes() bool {
	rest := sampleOf(p.New.Nodes, part.meanBucket)
	return rest.cohorts < 2 || rest.rate()-p.Old.meanBucket().rate() >= 1
}

// holdsAcrossSessions reports whether the difference stands out from that between sessions, if requests are pinned.
func (p *pair) holdsAcrossSessions(rate func(part) fraction, margin float64, cohorts int) bool {
	if len(p.New.Sessions) == 0 {
		return true
	}

	c := comparison{sampleOf(p.New.Sessions, rate), sampleOf(p.Old.Sessions, rate)}
	return c.cohorts() >= cohorts && c.exceeds(margin, c.deviations())
}

func percent(f fraction) string { return fmt.Sprintf("%.0f%%", 100*min(f.rate(), 1)) }

func describeErrors(claim string, p *pair) string {
	return fmt.Sprintf("the new version %s: %.0f of %.0f requests failed, against %.0f of %.0f at the same time",
		claim, p.New.Errors, p.New.Attempts, p.Old.Errors, p.Old.Attempts)
}

// describeRates names the weighted error rates. Plain counts can make equal versions look different.
func describeRates(claim string, s *strata) string {
	return fmt.Sprintf("the new version %s: %s of its requests failed, against %s at the same time",
		claim, percent(s.Weighted.New.errors()), percent(s.Weighted.Old.errors()))
}

func describeLatency(claim string, p *pair) string {
	return fmt.Sprintf("the new version %s: %s at the same time", claim, compareQuantiles(p))
}

// compareQuantiles names the medians, or the 90th percentiles if these differ more.
func compareQuantiles(p *pair) string {
	ratio := func(share float64) float64 {
		return float64(p.New.quantile(share)) / float64(max(p.Old.quantile(share), 1))
	}
	name, share := "median", 0.5
	if ratio(0.5) < 2 && ratio(0.9) > ratio(0.5) {
		name, share = "p90", 0.9
	}
	return fmt.Sprintf("%s latency about %s, against %s", name, roughly(p.New.quantile(share)), roughly(p.Old.quantile(share)))
}

// roughly drops the digits that a bucket's bound only pretends to have.
func roughly(d time.Duration) time.Duration {
	unit := time.Microsecond
	for d >= 100*unit {
		unit *= 10
	}
	return d.Round(unit)
}
