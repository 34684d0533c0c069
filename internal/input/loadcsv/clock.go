package loadcsv

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

const clockLayout = "2006-01-02 15:04:05"

// dateEvidence has the first time of each kind.
type dateEvidence struct {
	byOrder               [orderMonthFirst + 1]example
	local, zoned, assumed example
}

func (e *dateEvidence) observe(s stamp, text string) {
	line := int(s.line)
	e.byOrder[s.order].keep(text, line)
	if s.local {
		e.local.keep(text, line)
	} else {
		e.zoned.keep(text, line)
	}
	if s.assumed {
		e.assumed.keep(text, line)
	}
}

// settleTimes turns each stamp into an instant.
func (t *rows) settleTimes() error {
	if t.relative {
		for k, seconds := range t.seconds.values {
			t.stamps[k].at = time.UnixMilli(int64(math.Round(seconds * 1000)))
		}
		return nil
	}

	if err := t.settleOrder(); err != nil {
		return err
	}
	if assumed := t.dates.assumed; assumed.line > 0 && t.DateOrder == "" {
		first := t.stamps[slices.IndexFunc(t.stamps, func(s stamp) bool { return s.assumed })]
		t.note("%s was read as %s", quote(assumed.text), first.at.Format("2 January 2006, 15:04:05"))
	}
	return t.settleZone()
}

// settleOrder decides whether 03/04/2026 is in March or in April.
func (t *rows) settleOrder() error {
	open, dayFirst, monthFirst := t.dates.byOrder[orderOpen], t.dates.byOrder[orderDayFirst], t.dates.byOrder[orderMonthFirst]
	if dayFirst.line > 0 && monthFirst.line > 0 {
		cause := fmt.Sprintf("%s has the month first, but %s on line %d has the day first", quote(monthFirst.text), quote(dayFirst.text), dayFirst.line)
		return t.fail(monthFirst.line, cause, "write all dates alike")
	}
	if open.line == 0 || dayFirst.line > 0 {
		return nil
	}

	if monthFirst.line == 0 {
		// Rows that run through midnight jump by a month in the wrong reading.
		const day, month = 24 * time.Hour, 27 * 24 * time.Hour
		asDayFirst, asMonthFirst := t.longestJump(func(s stamp) time.Time { return s.at }), t.longestJump(stamp.monthFirst)
		switch {
		case asDayFirst < day && asMonthFirst > month:
			t.note("dates such as %s were read with the day first, because only then do the days follow each other", quote(open.text))
			return nil
		case asMonthFirst < day && asDayFirst > month:
			t.note("dates such as %s were read with the month first, because only then do the days follow each other", quote(open.text))
		default:
			s := t.stamps[slices.IndexFunc(t.stamps, func(s stamp) bool { return s.order == orderOpen })]
			cause := fmt.Sprintf("%s may be %s or %s, and no other row settles it", quote(open.text), s.at.Format("2 January"), s.monthFirst().Format("2 January"))
			return t.fail(open.line, cause, "add "+t.option("date-order", "dmy")+" or "+t.option("date-order", "mdy"))
		}
	}

	for k, s := range t.stamps {
		t.stamps[k].at = s.monthFirst()
	}
	return nil
}

// monthFirst returns the time in a file whose dates begin with the month.
func (s stamp) monthFirst() time.Time {
	if s.order != orderOpen {
		return s.at
	}

	year, month, day := s.at.Date()
	hour, minute, second := s.at.Clock()
	return time.Date(year, time.Month(day), int(month), hour, minute, second, s.at.Nanosecond(), s.at.Location())
}

func (t *rows) longestJump(read func(stamp) time.Time) (longest time.Duration) {
	for k := 1; k < len(t.stamps); k++ {
		longest = max(longest, read(t.stamps[k]).Sub(read(t.stamps[k-1])).Abs())
	}
	return longest
}

// settleZone places the local times in their zone.
func (t *rows) settleZone() error {
	local, zoned := t.dates.local, t.dates.zoned
	switch {
	case local.line == 0 && t.zone != nil:
		t.note("%s has no effect, because times such as %s do not depend on a zone", t.option("time-zone", t.TimeZone), quote(zoned.text))
		return nil
	case local.line == 0:
		return nil
	case t.zone == nil && zoned.line > 0:
		cause := fmt.Sprintf("%s has no time zone, unlike %s on line %d", quote(local.text), quote(zoned.text), zoned.line)
		return t.fail(local.line, cause, "name it, such as with "+t.option("time-zone", "UTC"))
	case t.zone == nil && strings.HasSuffix(letters(t.header.cells[t.timeColumn]), "utc"):
		return nil
	case t.zone == nil:
		t.note("the times have no zone and were read as UTC; for another zone, add %s", t.option("time-zone", "Europe/Berlin"))
		return nil
	}

	t.note("the times have no zone and were read as %s", t.TimeZone)
	return t.applyZone()
}

// instants returns the first and the last instant at which a zone's clocks show a reading.
// They differ when the clocks go back. If the clocks skip the reading, ok is false.
func instants(reading time.Time, zone *time.Location) (first, last time.Time, ok bool) {
	for _, around := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := reading.Add(around).In(zone).Zone()
		at := reading.Add(-time.Duration(offset) * time.Second)
		if _, actual := at.In(zone).Zone(); actual != offset {
			continue
		}

		if !ok {
			first = at
		}
		last, ok = at, true
	}
	return first, last, ok
}

func (t *rows) isRepeated(s stamp) bool {
	first, last, _ := instants(s.at, t.zone)
	return s.local && !first.Equal(last)
}

func (t *rows) applyZone() error {
	newestFirst := t.isNewestFirst()

	var skipped []int
	for k := 0; k < len(t.stamps); k++ {
		s := &t.stamps[k]
		if !s.local {
			continue
		}

		first, last, occurs := instants(s.at, t.zone)
		switch {
		case occurs && (first.Equal(last) || t.DST == "earlier"):
			s.at = first
		case occurs && t.DST == "later":
			s.at = last
		case t.DST == "skip":
			skipped = append(skipped, k)
		case !occurs:
			cause := fmt.Sprintf("%s does not exist in %s, where the clocks go forward then", s.at.Format(clockLayout), t.TimeZone)
			return t.fail(int(s.line), cause, "check "+t.option("time-zone", t.TimeZone)+", or leave such rows out with "+t.option("dst", "skip"))
		default:
			end := k + 1
			for end < len(t.stamps) && t.isRepeated(t.stamps[end]) {
				end++
			}
			if err := t.settleRepeated(t.stamps[k:end], newestFirst); err != nil {
				return err
			}
			k = end - 1
		}
	}

	if len(skipped) > 0 {
		t.note("skipped %s at a change of daylight saving time", format.Count(len(skipped), "row"))
		t.remove(skipped)
	}
	return nil
}

func (t *rows) isNewestFirst() bool {
	forward := 0
	for k := 1; k < len(t.stamps); k++ {
		forward += t.stamps[k].at.Compare(t.stamps[k-1].at)
	}
	return forward < 0
}

// settleRepeated places consecutive rows of an hour that occurs twice. Their order settles it if the clock goes back exactly once.
func (t *rows) settleRepeated(run []stamp, newestFirst bool) error {
	var turns []int
	for k := 1; k < len(run); k++ {
		direction := run[k].at.Compare(run[k-1].at)
		if direction == 0 || (direction > 0) == newestFirst {
			turns = append(turns, k)
		}
	}

	if len(turns) != 1 {
		cause := fmt.Sprintf("%s occurs twice in %s, where the clocks go back then, and the order of the rows does not settle it", run[0].at.Format(clockLayout), t.TimeZone)
		return t.fail(int(run[0].line), cause, "add "+t.option("dst", "earlier")+", "+t.option("dst", "later")+" or "+t.option("dst", "skip"))
	}

	for k := range run {
		first, last, _ := instants(run[k].at, t.zone)
		run[k].at = last
		if (k < turns[0]) != newestFirst {
			run[k].at = first
		}
	}
	return nil
}

// remove deletes the rows at some positions, which are in order.
func (t *rows) remove(positions []int) {
	t.stamps = without(t.stamps, positions)
	t.seriesOf = without(t.seriesOf, positions)
	for _, c := range t.columns {
		c.values = without(c.values, positions)
	}
}

func without[T any](list []T, positions []int) []T {
	kept := list[:0]
	for k, v := range list {
		if len(positions) > 0 && positions[0] == k {
			positions = positions[1:]
		} else {
			kept = append(kept, v)
		}
	}
	return kept
}
