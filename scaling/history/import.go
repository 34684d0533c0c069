package history

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Imported is the outcome of [Store.Import].
type Imported struct {
	// From and To are the part of the series that is young enough to be kept.
	From, To time.Time
	// Missing are the nodes that do not have it yet.
	Missing []string
}

// Import stores a series as minutes of a group, all or nothing, and has the other nodes fetch them.
// It replaces earlier imports, but no minute that was measured. A series without a start ends now.
func (s *Store) Import(ctx context.Context, g *fsm.Group, series *Series) (Imported, error) {
	now, in, prefix := s.cfg.Cluster.Now(), *series, prefixOf(g)
	if in.Start.IsZero() {
		in.Start = now.Truncate(time.Minute).Add(-time.Duration(in.Len()) * in.Step)
	}
	if last := in.At(in.Len() - 1); last.After(now) {
		return Imported{}, badFile("ends in the future, at %s; check its time zone", last.UTC().Format(time.RFC3339))
	}
	w, b := s.windowOf(minuteTier, in.Start.Truncate(time.Second), in.At(in.Len()).Truncate(time.Second)), newBatch()
	var names []string
	for _, m := range append([]Metric{{sizeSeries, in.Desired, in.Desired, in.Serving}}, in.Metrics...) {
		for minute := w.from - w.from%60; minute < w.to; minute += 60 {
			if c := minuteOf(&in, &m, minute); c.isKnown() {
				c.samples, c.importedAt = 0, uint64(now.UnixMilli())
				b.set(minuteTier, prefix+m.Name, minute, c)
			}
		}
		names = append(names, m.Name)
	}
	if b.len() == 0 {
		return Imported{}, badFile("has no values in the last %d days; older values are not kept", MinutesKept/day)
	}
	err := s.read(ctx, func(t txn) error {
		names = append(names[1:], s.windowOf(minuteTier, time.Time{}, time.Time{}).metrics(t, prefix)...)
		return nil
	})
	if err != nil {
		return Imported{}, err
	}
	// Without this limit, imports into one group could push out the history of all others.
	if slices.Sort(names); len(slices.Compact(names)) > maxMetrics {
		return Imported{}, badFile("would give group %s more than %d metrics; remove some columns", g.Name, maxMetrics)
	}
	if err := s.write(b); err != nil {
		return Imported{}, err
	}
	return Imported{time.Unix(w.from, 0).UTC(), time.Unix(w.to, 0).UTC(), s.filler.announce(ctx)}, nil
}

// minuteOf averages a metric over the minute that begins at a second. Each value holds for its whole step.
func minuteOf(s *Series, m *Metric, minute int64) cell {
	start, step := s.Start.Unix(), int64(s.Step/time.Second)
	var whole sum
	for part := minute; part < minute+60; part += fineTier.step() {
		var peaks, seconds float64
		for at, end := max(part, start), min(part+fineTier.step(), start+int64(s.Len())*step); at < end; {
			k := (at - start) / step
			held := min(end, start+(k+1)*step) - at
			if at += held; !math.IsNaN(m.Total[k]) {
				whole.add(uint64(held), m.Total[k], m.Mean[k], 0)
				peaks, seconds = peaks+float64(held)*m.Peak[k], seconds+float64(held)
			}
		}
		whole.peak = max(whole.peak, peaks/max(seconds, 1))
	}
	return whole.cell()
}
