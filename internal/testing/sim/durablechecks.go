package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pacelinehq/paceline/durablekeys"
)

// The checks of durable keys, beside linearizability.
const (
	writesAreAtomic    = "a key's write is atomic"
	oldOwnersAreFenced = "old owners are fenced"
	refusalsAreFinal   = "a refused write has no effect"
	alarmsAreDelivered = "alarms are delivered"
	alarmsAreNotEarly  = "no alarm is early"
	newerAlarmsStay    = "a delivery clears no newer alarm"
)

// DurableStats count what the checks of durable keys had to check.
type DurableStats struct {
	Keys, Reads, Writes, Conflicts int
	// Unknown counts the writes with an unknown outcome, and UnknownApplied those of them that were read later.
	Unknown, UnknownApplied int
	// Moves counts the epochs of keys after their first. Fenced counts the writes that were refused as moved, and
	// OnlyFenced those of them that came after a newer owner's read and still named the key's revision.
	Moves, Fenced, OnlyFenced int
	// Alarms counts those that were set, Handled those whose handler succeeded, and Overtaken the successes that came
	// when the key had a newer alarm.
	Alarms, Deliveries, Handled, Overtaken int
	// MapLayouts and DataLayouts count the completed reshards and splits.
	MapLayouts, DataLayouts int
	// Failover is the time from [Options.Failover] to the next write of a key of that machine.
	Failover time.Duration
}

func (s *DurableStats) add(o DurableStats) {
	s.Keys += o.Keys
	s.Reads += o.Reads
	s.Writes += o.Writes
	s.Conflicts += o.Conflicts
	s.Unknown += o.Unknown
	s.UnknownApplied += o.UnknownApplied
	s.Moves += o.Moves
	s.Fenced += o.Fenced
	s.OnlyFenced += o.OnlyFenced
	s.Alarms += o.Alarms
	s.Deliveries += o.Deliveries
	s.Handled += o.Handled
	s.Overtaken += o.Overtaken
	s.MapLayouts += o.MapLayouts
	s.DataLayouts += o.DataLayouts
}

// keyCheck checks the history of one durable key.
type keyCheck struct {
	*keyHistory
	key        string
	isComplete bool
	// wasRead has the numbers of the writes whose values a read has returned.
	wasRead map[int]bool

	stats *DurableStats
	firstViolations
}

// firstViolations has the first violation of each check.
type firstViolations map[string]string

func (v firstViolations) violate(check, format string, args ...any) {
	if v[check] == "" {
		v[check] = check + ": " + fmt.Sprintf(format, args...)
	}
}

// checkDurableKeys checks the histories of all durable keys.
func (r *Report) checkDurableKeys() {
	for _, key := range slices.Sorted(maps.Keys(r.durable.byKey)) {
		c := &keyCheck{
			keyHistory: r.durable.byKey[key], key: key, isComplete: r.durable.isComplete,
			wasRead: map[int]bool{}, stats: &r.Stats.Durable, firstViolations: firstViolations{},
		}
		c.check()
		r.Violations = append(r.Violations, slices.Sorted(maps.Values(c.firstViolations))...)

		if v := c.linearize(); v.result != porcupine.Ok {
			r.bad = append(r.bad, v)
		}
	}
}

func (c *keyCheck) check() {
	for _, o := range c.ops {
		if !o.isWrite && o.outcome == outcomeOK {
			c.wasRead[o.value] = true
		}
	}
	c.count()

	for _, w := range c.ops {
		if !c.hasEffect(w) {
			continue
		}

		if w.outcome == outcomeRefused || w.outcome == outcomeNotApplied {
			c.violate(refusalsAreFinal, "a read has returned %s", w)
		}
		if newer := c.newerOwnerBefore(w); newer != nil {
			c.violate(oldOwnersAreFenced, "%s took effect after %s", w, newer)
		}
		if w.setsAlarm() && c.isComplete {
			c.checkHandled(w)
		}
	}
	for _, d := range c.deliveries {
		c.checkNotEarly(d)
	}
}

// hasEffect reports whether an operation is a write that is known to have taken effect.
func (c *keyCheck) hasEffect(o *durableOp) bool {
	return o.isWrite && (o.outcome == outcomeOK || c.wasRead[o.number])
}

// mayHaveEffect adds the writes that could have taken effect unseen. Only a deletion can: any other value is read by the
// next writer, who needs its revision, or by the last read.
func (c *keyCheck) mayHaveEffect(o *durableOp) bool {
	return c.hasEffect(o) || (o.isWrite && o.outcome == outcomeUnknown && (o.deletes || !c.isComplete))
}

// newerOwnerBefore returns an operation of a newer epoch that comes before a write in the order of revisions, or nil.
// Linearizability does not cover this: the late write of an old owner is one more write at the right revision.
func (c *keyCheck) newerOwnerBefore(w *durableOp) *durableOp {
	for _, o := range c.ops {
		if o.outcome == outcomeOK && o.caller.Epoch > w.caller.Epoch && o.revision <= w.from {
			return o
		}
	}
	return nil
}

// alarmID is the revision of a write, which names the alarm that it sets.
func (o *durableOp) alarmID() uint64 { return o.from + 1 }

// checkHandled checks that the alarm of a write was handled, unless a later write has replaced or cancelled it.
func (c *keyCheck) checkHandled(w *durableOp) {
	for _, o := range c.ops {
		if o.alarm == nil || !c.mayHaveEffect(o) {
			continue
		}

		// A write that sets the time which the alarm has already does not make a new one.
		isSameAlarm := o == w || (o.setsAlarm() && !w.alarmAt.IsZero() && o.alarmAt.Equal(w.alarmAt))
		if _, isHandled := c.handledAt[o.alarmID()]; (isSameAlarm && isHandled) || o.from > w.from {
			return
		}
	}

	c.violate(alarmsAreDelivered, "no handler has succeeded for the alarm of %s", w)
	for id, at := range c.handledAt {
		if id < w.alarmID() && at.After(w.call) {
			c.violate(newerAlarmsStay, "alarm %d was handled at %s, and that of %s never", id, clockOf(at), w)
		}
	}
}

// checkNotEarly checks a delivery by its node's reading of the cluster's time, and by the simulation's own clock.
func (c *keyCheck) checkNotEarly(d *delivery) {
	for _, w := range c.ops {
		if !w.setsAlarm() || w.alarmID() != d.alarm || !c.mayHaveEffect(w) {
			continue
		}

		asked := w.alarm.At
		if asked.IsZero() {
			asked = w.call.Add(w.alarm.Delay)
		}
		isDue := !d.clusterTime.Before(w.alarmAt) || !d.at.Before(w.alarmAt)
		if isDue && asked.Sub(d.at) <= maxClockLead {
			return
		}
	}
	c.violate(alarmsAreNotEarly, "no write has set such an alarm for so soon: %s", d)
}

func (c *keyCheck) count() {
	s := c.stats
	s.Keys++
	s.Deliveries += len(c.deliveries)
	s.Handled += len(c.handledAt)

	epochs := map[uint64]bool{}
	for _, o := range c.ops {
		if o.outcome == outcomeOK {
			epochs[o.caller.Epoch] = true
		}

		switch {
		case !o.isWrite && o.outcome == outcomeOK:
			s.Reads++
		case o.isWrite:
			c.countWrite(o)
		}
	}
	s.Moves += max(0, len(epochs)-1)

	for id, at := range c.handledAt {
		isNewer := func(w *durableOp) bool { return w.setsAlarm() && w.isAckedBy(at) && w.alarmID() > id }
		if slices.ContainsFunc(c.ops, isNewer) {
			s.Overtaken++
		}
	}
}

func (c *keyCheck) countWrite(w *durableOp) {
	s := c.stats
	if w.setsAlarm() && c.hasEffect(w) {
		s.Alarms++
	}

	switch {
	case w.outcome == outcomeOK:
		s.Writes++
	case w.outcome == outcomeRefused:
		s.Conflicts++
	case w.outcome == outcomeUnknown:
		s.Unknown++
		if c.hasEffect(w) {
			s.UnknownApplied++
		}
	case w.kind == durablekeys.Moved && w.caller.Alarm == 0:
		s.Fenced++
		isOvertaken := slices.ContainsFunc(c.ops, func(o *durableOp) bool { return o.isAckedBy(w.ret) && o.revision > w.from })
		if newer := c.newerOwnerBefore(w); newer != nil && newer.isAckedBy(w.call) && !isOvertaken {
			s.OnlyFenced++
		}
	}
}

func (o *durableOp) isAckedBy(t time.Time) bool { return o.outcome == outcomeOK && !o.ret.After(t) }

// lines describes the histories for a dump.
func (h *durableHistory) lines() (lines []string) {
	for _, key := range slices.Sorted(maps.Keys(h.byKey)) {
		first := len(lines)
		for _, o := range h.byKey[key].ops {
			lines = append(lines, o.String())
		}
		for _, d := range h.byKey[key].deliveries {
			lines = append(lines, d.String())
		}
		for id, at := range h.byKey[key].handledAt {
			lines = append(lines, fmt.Sprintf("%s alarm %d of %s is handled", clockOf(at), id, key))
		}
		slices.Sort(lines[first:])
	}
	return lines
}
