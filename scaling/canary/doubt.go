package canary

import "slices"

const (
	// minResponseShare is the share of an old instance's responses below which the new version is in doubt.
	minResponseShare = 0.5
	// maxBacklog is how many times as many requests in flight as expected the new version may have, and one more.
	maxBacklog = 3
)

// looksWorse looks for signs of harm that show at once, and asks for no odds.
func (e *evidence) looksWorse() bool {
	return e.hasMoreErrors() || e.lacksResponses() || e.hasBacklog()
}

// hasMoreErrors reports whether the new version has failed slightly more in any window, however few the requests were.
func (e *evidence) hasMoreErrors() bool {
	return slices.ContainsFunc(e.Completed[:], func(p pair) bool { return slightErrors.isExceeded(p.New.errors(), p.Old.errors()) })
}

// lacksResponses reports whether the new instances together have lately finished far fewer requests than one old
// instance. Requests that hang are counted only at their timeout.
func (e *evidence) lacksResponses() bool {
	p := &e.Completed[short]
	return e.OldInstances > 0 && p.New.Attempts < minResponseShare*p.Old.Attempts/float64(e.OldInstances)
}

// hasBacklog reports whether requests pile up at the new version, because some hang or all are slow. It expects as
// many as an old instance has, or as the old version's latency would leave in flight at the new one's rate.
func (e *evidence) hasBacklog() bool {
	rate := e.Completed[short].New.Attempts / shortWindow.Seconds()
	expected := rate * e.Completed[long].Old.quantile(0.9).Seconds()
	if e.OldInstances > 0 {
		expected = max(expected, float64(e.OldInFlight*e.NewInstances)/float64(e.OldInstances))
	}
	return float64(e.NewInFlight) > 1+maxBacklog*expected
}
