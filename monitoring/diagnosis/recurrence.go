package diagnosis

import (
	"slices"
	"time"
)

// Recurrence is a series of occurrences of one fault. It is immutable, and its zero value is empty.
type Recurrence struct {
	// Since is the first occurrence of the series, which may have left Times.
	Since time.Time `json:"since"`
	// Times are the newest occurrences, oldest first.
	Times []time.Time `json:"times"`
}

// frequency says how often a fault must occur to be reported.
type frequency struct {
	count  int
	window time.Duration
	// endsAfter is how long the fault is still reported after its last occurrence.
	endsAfter time.Duration
}

// with returns the series with one more occurrence. A pause of a whole window begins a new series, and so does a
// clock that was set back.
func (r Recurrence) with(now time.Time, f frequency) Recurrence {
	if r.last().After(now) || now.Sub(r.last()) > f.window {
		return Recurrence{Since: now, Times: []time.Time{now}}
	}

	kept := r.Times[max(0, len(r.Times)-maxOccurrences+1):]
	return Recurrence{Since: r.Since, Times: slices.Concat(kept, []time.Time{now})}
}

// last returns the newest occurrence, or zero.
func (r Recurrence) last() time.Time {
	if len(r.Times) == 0 {
		return time.Time{}
	}
	return r.Times[len(r.Times)-1]
}

// isRecent reports whether the last occurrence may still show in other findings.
func (r Recurrence) isRecent(now time.Time, f frequency) bool {
	return now.Sub(r.last()) <= f.endsAfter
}

// frequent returns the number of occurrences in the window before the last one, and whether the series is reported
// now. Counting back from the last occurrence keeps a finding from ending just before the next one.
func (r Recurrence) frequent(now time.Time, f frequency) (count int, is bool) {
	for _, at := range r.Times {
		if r.last().Sub(at) <= f.window {
			count++
		}
	}
	return count, count >= f.count && r.isRecent(now, f)
}

// merge returns the occurrences of two observers as one series.
func (r Recurrence) merge(other Recurrence) Recurrence {
	times := slices.Concat(r.Times, other.Times)
	slices.SortFunc(times, time.Time.Compare)
	return Recurrence{Since: earliest(r.Since, other.Since), Times: times}
}

// in converts the times to another clock. It returns zero for a series that no rule would look at any more.
func (r Recurrence) in(convert func(time.Time) time.Time, now time.Time, f frequency) Recurrence {
	if r.last().After(now) || now.Sub(r.last()) > f.window {
		return Recurrence{}
	}

	converted := Recurrence{Since: convert(r.Since)}
	for _, at := range r.Times {
		converted.Times = append(converted.Times, convert(at))
	}
	return converted
}
