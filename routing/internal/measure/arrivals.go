package measure

import (
	"slices"
	"sync/atomic"
	"time"
)

// Arrivals counts requests and TCP connections as they come for a service, and computes their rates.
type Arrivals struct {
	count atomic.Uint64
	// marks are earlier counts, oldest first; never empty. The caller serializes all methods but Add, Retract and Total.
	marks []arrivalMark
	// polled is the count at the last look for a burst.
	polled arrivalMark
}

type arrivalMark struct {
	at    time.Duration
	count uint64
}

// MaxMarks is how many marks are kept: a minute at the usual pace of samples.
const MaxMarks = 32

// Add counts n arrivals.
func (a *Arrivals) Add(n uint64) { a.count.Add(n) }

// Retract undoes the count of one arrival.
func (a *Arrivals) Retract() { a.count.Add(^uint64(0)) }

// arrivedUntil returns the arrivals between a mark and a later count, which retractions may have lowered.
func (m arrivalMark) arrivedUntil(count uint64) float64 { return float64(count - min(m.count, count)) }

// Total returns the number of all arrivals.
func (a *Arrivals) Total() uint64 { return a.count.Load() }

// Mark remembers the present count, from which rates are computed.
func (a *Arrivals) Mark(now time.Duration) {
	if len(a.marks) == MaxMarks {
		a.marks = slices.Delete(a.marks, 0, 1)
	}
	a.marks = append(a.marks, arrivalMark{now, a.count.Load()})
}

// Rate returns the arrivals a second since the mark that is closest to the beginning of a window.
func (a *Arrivals) Rate(now, window time.Duration) float64 {
	from := a.marks[0]
	for _, m := range a.marks {
		if (now-window-m.at).Abs() < (now-window-from.at).Abs() && now-m.at >= window/2 {
			from = m
		}
	}
	// One request in a service's first millisecond is not a thousand a second.
	return from.arrivedUntil(a.count.Load()) / max(now-from.at, min(window/2, time.Second)).Seconds()
}

// burstSpan is the time over which [Arrivals.LatestRate] counts arrivals.
const burstSpan = time.Second

// LatestRate returns the arrivals a second since its last call, if that was about a second ago.
// Otherwise it relies on the marks, which are further apart.
func (a *Arrivals) LatestRate(now time.Duration) float64 {
	last, count := a.polled, a.count.Load()
	age := now - last.at
	if age < burstSpan/2 {
		return a.Rate(now, burstSpan)
	}

	a.polled = arrivalMark{now, count}
	if age > 2*burstSpan {
		return a.Rate(now, burstSpan)
	}
	return last.arrivedUntil(count) / age.Seconds()
}
