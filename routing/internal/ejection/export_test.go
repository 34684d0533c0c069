package ejection

import "time"

// TimesOut returns for how long each of some failed probes in a row, and a new
// ejection after them, keep an instance out.
func TimesOut(first time.Duration, unresponsive bool, probes int) (list []time.Duration) {
	var e State
	e.unresponsive.Store(unresponsive)
	now := time.Second
	e.Eject(now, first, WhyFailures)
	for range probes {
		now = e.until
		e.Probed(now, false)
		list = append(list, e.until-now)
	}
	e.Probed(now, true)
	e.unresponsive.Store(unresponsive)
	e.Eject(now, first, WhyFailures)
	return append(list, e.until-now)
}

// TimesOutOnADeadNode returns the pauses before two probes of an instance that was out for long when its node vanished.
func TimesOutOnADeadNode(long, first time.Duration) []time.Duration {
	var e State
	e.Eject(0, long, WhyFailures)
	e.unresponsive.Store(true)
	e.nodeDead.Store(true)
	e.Eject(0, first, "")

	firstProbe := e.until
	e.Probed(firstProbe, false)
	return []time.Duration{firstProbe, e.until - firstProbe}
}
