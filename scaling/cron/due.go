package cron

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/cron/calendar"
)

// blockedAfter is how far a schedule must be ahead of the clocks to be reported. Less passes by itself soon.
const blockedAfter = 2 * time.Minute

// NextStart returns when a cron's next run is scheduled, in its time zone. That is in the past while a start is
// due, and zero if the cron is paused or cannot be parsed.
func NextStart(c *fsm.Cron) time.Time {
	times, err := calendar.Parse(c.At, c.TimeZone)
	if err != nil || c.Paused {
		return time.Time{}
	}
	return times.Next(c.Status.NotBefore())
}

// schedule is what follows from one revision of a cron, whatever the time is.
type schedule struct {
	cron  *fsm.Cron
	times *calendar.Calendar
	// next is the first start that has not been handled; zero if the cron cannot be parsed.
	next time.Time
}

func scheduleOf(c *fsm.Cron) schedule {
	times, err := calendar.Parse(c.At, c.TimeZone)
	if err != nil {
		return schedule{cron: c}
	}
	return schedule{cron: c, times: times, next: times.Next(c.Status.ScheduledUntil)}
}

// plan returns the command that the cron needs now, or nil. now is the time of the nodes' clocks, and
// ahead is how far cluster time is ahead of it.
func (s schedule) plan(term uint64, now time.Time, ahead time.Duration) fsm.Command {
	c, status := s.cron, &s.cron.Status

	obstacles := fsm.RecordCronBlocked{Term: term, Group: c.Group, Cron: c.Name, Revision: c.Revision, Unparsable: s.next.IsZero()}
	switch lead := status.NotBefore().Sub(now); {
	case lead > 0 && !status.BlockedSince.IsZero():
		obstacles.Since = status.BlockedSince
	case lead > blockedAfter:
		obstacles.Since = now
	}
	if obstacles.Unparsable != status.Unparsable || !obstacles.Since.Equal(status.BlockedSince) {
		return obstacles
	}
	if obstacles.Unparsable || !obstacles.Since.IsZero() || s.next.After(now) {
		return nil
	}

	// The starts before a restore get a result of their own.
	until := now
	if !s.next.After(status.RestoredAt) && status.RestoredAt.Before(now) {
		until = status.RestoredAt
	}

	fire := fsm.FireCron{Term: term, Group: c.Group, Cron: c.Name, Revision: c.Revision, ScheduledAt: s.lastUntil(until), Ahead: fsm.Duration(ahead)}
	fire.Missed = s.countBefore(fire.ScheduledAt)
	if fire.Missed > 0 {
		fire.MissedAt = s.lastUntil(fire.ScheduledAt.Add(-time.Nanosecond))
	}
	return fire
}

// lastUntil returns the last start at or before a time, which must not be before s.next. It looks back
// in growing steps, so that a jump of years does not walk through every minute.
func (s schedule) lastUntil(until time.Time) time.Time {
	const longestStep = 100 * 365 * 24 * time.Hour
	isDue := func(t time.Time) bool { return !t.IsZero() && !t.After(until) }

	last := s.next
	for back := time.Minute; back < longestStep && until.Add(-back).After(s.next); back *= 2 {
		if t := s.times.Next(until.Add(-back)); isDue(t) {
			last = t
			break
		}
	}

	for t := s.times.Next(last); isDue(t); t = s.times.Next(t) {
		last = t
	}
	return last.UTC()
}

// countBefore counts the starts that have not been handled and are before a later one, up to a limit.
func (s schedule) countBefore(start time.Time) (n int) {
	for t := s.next; !t.IsZero() && t.Before(start) && n < fsm.MaxMissedStarts; t = s.times.Next(t) {
		n++
	}
	return n
}
