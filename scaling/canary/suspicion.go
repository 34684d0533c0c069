package canary

import (
	"fmt"
	"math"
)

const (
	// minPast is the number of attempts from which the old version's past counts as known.
	minPast = 20
	// unknownPastErrors is the error rate that is assumed of an unknown past.
	unknownPastErrors = 0.05
	// suspiciousDeviations is how many standard deviations a difference from the past must have.
	suspiciousDeviations = 3
)

// suspicion says how the new version's recent traffic is worse than the old version's past, or "". It also returns
// the counts of both. suspectNode is the node on which its errors concentrate, or "".
func (e *evidence) suspicion(old, suspectNode string) (string, *pair) {
	for k := range numWindows {
		recent := &e.Completed[k].New
		if text, past := e.suspectErrors(recent, k == short, old); text != "" {
			return text, &pair{New: *recent, Old: *past}
		}

		p := &pair{New: *recent, Old: *e.pastLatency()}
		if k != short && e.suspectsLatency(p) {
			return fmt.Sprintf("the new version has a %s for %s before", compareQuantiles(p), old), p
		}
	}
	return e.suspectPartialHarm(old, suspectNode)
}

// suspectPartialHarm compares the past with errors that the group's whole traffic dilutes: few but steady ones, and
// those on one node.
func (e *evidence) suspectPartialHarm(old, node string) (string, *pair) {
	usual, isKnown := e.usual(errorsOf)
	if !isKnown {
		return "", nil
	}

	recent, where := e.Completed[long].New.part, ""
	switch there := e.node(node).New[long]; {
	case grossErrorsOnNode.isExceeded(there.errors(), usual) && standsOut(there.errors(), usual):
		recent, where = there, " on node "+node
	case !e.failsSteadily(usual):
		return "", nil
	}

	text := fmt.Sprintf("the new version failed %.0f of its last %.0f requests%s (%s), against %s for %s before",
		recent.Errors, recent.Attempts, where, percent(recent.errors()), percent(usual), old)
	return text, &pair{New: e.Completed[long].New, Old: *e.pastWith(usual)}
}

// failsSteadily reports whether the new version has failed slightly more than usual in every part of the long window.
// A single burst of errors cannot do that.
func (e *evidence) failsSteadily(usual fraction) bool {
	var later fraction
	for k := range numWindows {
		window := withoutWorstSession(&e.Completed[k].New)
		if !slightErrors.isExceeded(window.without(later), usual) {
			return false
		}
		later = window
	}
	return standsOut(later, usual)
}

// hasFailedBefore reports whether the old version's errors alone could make a status report failing requests.
func (e *evidence) hasFailedBefore() bool {
	usual, isKnown := e.usual(errorsOf)
	return isKnown && usual.rate() >= slightErrors.margin/slightErrors.factor
}

// pastWith returns the counts of the old version that have its usual errors.
func (e *evidence) pastWith(usual fraction) *counts {
	if usual == e.Past.errors() {
		return &e.Past
	}
	return &e.Lifetime
}

// withGap returns a copy in which the requests of a gap are errors of the new version.
func (e *evidence) withGap() *evidence {
	blamed := *e
	for k, n := range e.Gap {
		blamed.Completed[k].New.part.add(part{Attempts: n, Errors: n}, unweighted())
	}
	return &blamed
}

// suspectErrors compares the errors of a window with the past. The short window counts only if most requests fail,
// and a longer one only while the short one agrees.
func (e *evidence) suspectErrors(recent *counts, isShort bool, old string) (text string, past *counts) {
	usual, isKnown := e.usual(errorsOf)
	if !isKnown {
		usual = fraction{unknownPastErrors * minRequests, minRequests}
	}

	harm := grossErrors
	if isShort {
		harm = outrightErrors
	}
	errs, latest := withoutWorstSession(recent), e.Completed[short].New.errors()
	hasEnded := latest.all >= minPast && !grossErrors.isExceeded(latest, usual)
	if hasEnded || !harm.isExceeded(errs, usual) || !standsOut(errs, usual) {
		return "", nil
	}

	text = fmt.Sprintf("the new version failed %.0f of its last %.0f requests (%s)", recent.Errors, recent.Attempts, percent(recent.errors()))
	if !isKnown {
		return text, &counts{}
	}

	text = fmt.Sprintf("%s, against %s for %s before", text, percent(usual), old)

	during := e.Past.errors()
	if during.all >= minPast && !grossErrors.isExceeded(errs, during) {
		text += fmt.Sprintf(", but %s during the rollout: the cause may be a dependency", percent(during))
	}
	return text, e.pastWith(usual)
}

// withoutWorstSession returns the errors but for those of the worst cohort, so that one broken client raises no suspicion.
func withoutWorstSession(c *counts) fraction {
	rest := sampleOf(c.Sessions, part.errors)
	if rest.cohorts < 2 {
		return c.errors()
	}
	return c.errors().without(rest.worst)
}

// suspectsLatency compares the latency of a window with the past, while the short window agrees.
func (e *evidence) suspectsLatency(p *pair) bool {
	bucket, gap := p.widestLatencyGap()
	if p.Old.Timed < minPast || gap < grossSlowMargin {
		return false
	}

	usual := p.Old.slowerThan(bucket)
	latest := e.Completed[short].New.slowerThan(grosslySlower(bucket))
	hasEnded := latest.all >= minPast && latest.rate()-usual.rate() < grossSlowMargin
	return !hasEnded && standsOut(p.New.slowerThan(grosslySlower(bucket)), usual)
}

// usual returns a rate of the old version's past. Of the time during the rollout and that before it, it takes the
// better one: an outage in either must not excuse the new version.
func (e *evidence) usual(rate func(*counts) fraction) (usual fraction, isKnown bool) {
	for _, past := range []*counts{&e.Past, &e.Lifetime} {
		if f := rate(past); f.all >= minPast && (!isKnown || f.rate() < usual.rate()) {
			usual, isKnown = f, true
		}
	}
	return usual, isKnown
}

// pastLatency returns the counts with the old version's latency, the more recent ones if they are enough.
func (e *evidence) pastLatency() *counts {
	if e.Past.Timed >= minPast {
		return &e.Past
	}
	return &e.Lifetime
}

// standsOut reports whether a rate is higher than another by more than the luck of requests.
func standsOut(rate, other fraction) bool {
	return rate.rate()-other.rate() > suspiciousDeviations*math.Sqrt(rate.noise()+other.noise())
}
