// Package clockoffset converts between the cluster's time and calendar time, which is the median of the members' clocks.
//
// The cluster's time never goes back. While it is ahead, it runs slower, so an offset is described by the time at which
// it ends. The leader records that in the state, and any node can then convert. The package is pure. See ADR 12.
package clockoffset

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// Slowdown is by how much the cluster's time slows down while it is ahead: by one part in this number.
	Slowdown = 10
	// Usual is how far clocks may differ without anything being wrong.
	Usual = 2 * time.Second
	// margin is added to a measured offset. It covers the steps in which the leader slows the time down, and followers follow it.
	margin = 2 * time.Second
	// firstCheck is how long after a measurement its waiting timers are first checked.
	firstCheck = time.Minute
)

// Offset is a recorded offset. The zero value is none. Its methods count in milliseconds, because an offset of decades
// ends beyond the range of a [time.Duration].
type Offset fsm.ClockOffset

// In returns the offset that a state has.
func In(s *fsm.State) Offset {
	for _, info := range s.Clusters.All() {
		return Offset(info.ClockOffset)
	}
	return Offset{}
}

// End returns the time at which an offset ends, given the cluster's time and how far that is ahead. Both clocks show it then.
func End(now time.Time, ahead time.Duration) time.Time {
	return time.UnixMilli(now.UnixMilli() + (Slowdown-1)*ahead.Milliseconds()).UTC()
}

// IsActive reports whether the cluster's time now is ahead of the calendar.
func (o Offset) IsActive(now time.Time) bool { return now.Before(o.Until) }

// Calendar returns what the members' clocks show at the cluster's time t.
func (o Offset) Calendar(t time.Time) time.Time {
	if !o.IsActive(t) {
		return t
	}

	ms := t.UnixMilli()
	return time.UnixMilli(max(0, ms-(o.Until.UnixMilli()-ms)/(Slowdown-1))) // stored times are not negative
}

// ClusterTime is the inverse of Calendar. It rounds up.
func (o Offset) ClusterTime(calendar time.Time) time.Time {
	if !o.IsActive(calendar) {
		return calendar
	}

	ms := calendar.UnixMilli()
	return time.UnixMilli(ms + (o.Until.UnixMilli()-ms+Slowdown-1)/Slowdown)
}

// NextCheck returns the cluster's time at which to look at a timer with a calendar time again.
//
// That is when that time comes, or earlier: the members' clocks may be the wrong ones, and their repair ends the offset at
// once. The checks follow the measurement at doubling distances, so a timer is then late by at most the time that the fault
// has lasted. They are the same for all timers, which keeps their order.
func (o Offset) NextCheck(calendar, now time.Time) time.Time {
	due := o.ClusterTime(calendar)
	if !o.IsActive(now) {
		return due
	}

	measured, distance := o.MeasuredAt.UnixMilli(), firstCheck.Milliseconds()
	for measured+distance <= now.UnixMilli() {
		distance *= 2
	}
	return time.UnixMilli(min(due.UnixMilli(), max(calendar.UnixMilli(), measured+distance)))
}

// Revise returns the offset to record after a measurement. It is o as long as that predicts the measurement.
func (o Offset) Revise(now time.Time, ahead time.Duration) Offset {
	predicted := now.Sub(o.Calendar(now))
	isTooLarge := predicted-2*margin > ahead

	switch {
	case ahead > Usual && (predicted < ahead || isTooLarge):
		return Offset{MeasuredAt: now.UTC(), Until: End(now, ahead+margin)}
	case isTooLarge:
		return Offset{}
	}
	return o
}
