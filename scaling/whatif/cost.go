package whatif

import (
	"fmt"
	"math"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/history"
)

// recordingLag is how far the history may be behind without a note.
const recordingLag = 2 * time.Minute

// MonthOf returns the beginning of a time's month in UTC.
func MonthOf(t time.Time) time.Time {
	year, month, _ := t.UTC().Date()
	return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
}

// Cost returns that of a group, given its usage in this month. It never extrapolates.
func Cost(s *fsm.State, g *fsm.Group, used history.Usage, now time.Time) client.Cost {
	c := client.Cost{Group: g.Name, From: MonthOf(now), Recorded: fsm.Duration(used.Covered), InstanceHours: used.InstanceHours, Peak: used.Peak}
	note := func(format string, args ...any) { c.Notes = append(c.Notes, fmt.Sprintf(format, args...)) }
	if g.CreatedAt.After(c.From) {
		c.From = g.CreatedAt
	}
	price, perHour, unpriced := s.PriceOf(g), 0.0, 0
	for _, i := range s.InstancesOf(g.Name) {
		if i.State.Terminal() {
			continue
		}
		c.Instances++
		if t, err := s.TemplateAt(i.Template, i.Version); err == nil && t.PricePerHour > 0 {
			perHour += t.PricePerHour
		} else {
			unpriced++
		}
	}
	if perHour > 0 || price > 0 && unpriced == 0 {
		c.PerHour = &perHour
	}
	if price == 0 {
		note("template %s v%d has no pricePerHour", g.Template, g.Version)
	} else if unpriced > 0 {
		note("the hourly cost excludes %d of the instances because their template version has no price", unpriced)
	}
	if missing := now.Sub(c.From) - used.Covered; used.Covered == 0 {
		note("this node has no history for this month yet")
	} else if missing > recordingLag {
		note("the monthly figures cover only %s; this node has no history for the other %s", format.Span(used.Covered), format.Span(missing))
	}
	fixedHours := max(float64(used.Peak)*used.Covered.Hours(), used.InstanceHours)
	if fixedHours > 0 {
		c.Saved = math.Round(1000*(1-used.InstanceHours/fixedHours)) / 10
	}
	if used.Cost > 0 && used.InstanceHours > 0 {
		mean := used.Cost / used.InstanceHours
		c.Month, c.Fixed = &used.Cost, new(fixedHours*mean)
		if math.Abs(mean-price) > 0.01*price {
			note("the price changed this month; the average is %s per hour, counting time without a price as free", Money(&mean))
		}
	} else if price > 0 && used.Covered > 0 && used.InstanceHours == 0 {
		c.Month, c.Fixed = new(0.0), new(0.0)
	}

	isFinite := func(v *float64) bool { return v == nil || (!math.IsInf(*v, 0) && !math.IsNaN(*v)) }
	if !isFinite(c.PerHour) || !isFinite(&used.Cost) || !isFinite(c.Fixed) { // earlier releases accepted any price
		c.PerHour, c.Month, c.Fixed = nil, nil, nil
		note("the costs are too large to add up; check the pricePerHour of template %s", g.Template)
	}
	return c
}
