package loadcsv

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// maxHeldSteps bounds for how many steps one value of a slower series counts.
const maxHeldSteps = 60

// combinesSeries reports whether the rule for duplicates makes one value of several series.
func (t *rows) combinesSeries() bool {
	return len(t.labels) > 0 && (t.Duplicates == "sum" || t.Duplicates == "mean" || t.Duplicates == "max")
}

// noteSeries records to which series a row belongs: to that of the rows with the same labels.
func (t *rows) noteSeries(row record) {
	var key strings.Builder
	for _, c := range t.labels {
		if cell := row.cell(c); !isMeasure(cell) {
			key.WriteString(cell)
		}
		key.WriteByte(0)
	}

	if t.seriesIDs == nil {
		t.seriesIDs = map[string]int32{}
	}
	id, isKnown := t.seriesIDs[key.String()]
	if !isKnown {
		id = int32(len(t.seriesIDs))
		t.seriesIDs[key.String()] = id
	}
	t.seriesOf = append(t.seriesOf, id)
}

// isMeasure reports whether a cell of text is a value such as "12 ms" or a time, and so names no series.
func isMeasure(cell string) bool {
	return startsWithDigit(cell) && (strings.Contains(cell, " ") || isTime(cell))
}

// series is the rows that have the same labels.
type series struct {
	// positions are those of its rows, in the order of their times.
	positions []int
	// distances are those between its different times, sorted.
	distances []time.Duration
}

// splitSeries returns the series to combine, and the sorted distances within all of them. It returns none
// if there is only one, or if the labels change so often that they are no names of series.
func (t *rows) splitSeries() (list []series, distances []time.Duration) {
	if len(t.seriesIDs) < 2 || 2*len(t.seriesIDs) > len(t.stamps) {
		return nil, nil
	}

	list = make([]series, len(t.seriesIDs))
	for k, id := range t.seriesOf {
		s := &list[id]
		if n := len(s.positions); n > 0 {
			if d := t.stamps[k].at.Sub(t.stamps[s.positions[n-1]].at); d > 0 {
				s.distances = append(s.distances, d)
			}
		}
		s.positions = append(s.positions, k)
	}

	list = slices.DeleteFunc(list, func(s series) bool { return len(s.positions) == 0 })
	for _, s := range list {
		slices.Sort(s.distances)
		distances = append(distances, s.distances...)
	}
	if len(distances) == 0 {
		return nil, nil
	}
	slices.Sort(distances)
	return list, distances
}

// ownStep returns the regular time between the rows of a series, or 0 if it has none.
func (s series) ownStep() time.Duration {
	if len(s.distances) == 0 {
		return 0
	}

	median := s.distances[(len(s.distances)-1)/2]
	if !fits(s.distances, median) {
		return 0
	}
	return usualStep(s.distances, median)
}

// placement says which steps the rows of a series belong to.
type placement struct {
	series
	// slot returns the first step of a row, and held is for how many steps the row counts at most.
	slot func(at time.Time) int
	held int
	// period is the time over which a value was counted.
	period time.Duration
}

// place moves a series as a whole onto the steps, so that jitter leaves no holes in it. A faster one is averaged instead.
func (t *rows) place(s series, g grid) placement {
	own := s.ownStep()
	if own < g.step*3/4 {
		return placement{s, g.slot, 1, g.step}
	}

	first := t.stamps[s.positions[0]].at
	firstSlot := max(0, int(first.Sub(g.start)/g.step))
	slot := func(at time.Time) int { return firstSlot + int((at.Sub(first)+g.step/2)/g.step) }

	held := int((own + g.step*9/10) / g.step)                         // rounded up, but not for jitter
	if own <= g.step || held > maxHeldSteps || len(s.distances) < 2 { // one distance is no rhythm
		return placement{s, slot, 1, g.step}
	}
	return placement{s, slot, held, own}
}

// combinedTable puts each series on the same steps, and then combines their values in each step.
func (t *rows) combinedTable(list []series, distances []time.Duration) (*Table, error) {
	g, err := t.findGrid(distances)
	if err != nil {
		return nil, err
	}
	if err := t.checkSpan(g); err != nil {
		return nil, err
	}

	placements, length := make([]placement, len(list)), 0
	for k, s := range list {
		placements[k] = t.place(s, g)
		length = max(length, placements[k].slot(t.stamps[s.positions[len(s.positions)-1]].at)+1)
	}

	out, err := t.emptyTable(g, length)
	if err != nil {
		return nil, err
	}

	t.note("merged %s of %d series (%s) on steps of %s", format.Count(len(t.stamps), "row"), len(list), t.Duplicates, span(g.step))
	for _, c := range t.columns {
		values, counts := t.combineColumn(c, placements, g, length)
		out.Columns = append(out.Columns, values)
		t.noteAbsences(c, counts, len(list))
	}
	t.noteCounts(g.step)
	out.Notes = t.notes
	return out, nil
}

// combineColumn returns a column's value for each step, and how many series have a value there.
func (t *rows) combineColumn(c *column, placements []placement, g grid, length int) (values []float64, counts []int32) {
	rule := t.Duplicates
	if rule == "mean" {
		rule = "sum"
	}

	values, counts = slices.Repeat([]float64{math.NaN()}, length), make([]int32, length)
	for _, p := range placements {
		t.eachStep(c, p, g, func(slot int, v float64) {
			if slot < length && !math.IsNaN(v) {
				values[slot] = combine([]float64{values[slot], v}, rule)
				counts[slot]++
			}
		})
	}

	if t.Duplicates == "mean" {
		for slot := range values {
			values[slot] /= float64(counts[slot])
		}
	}
	return values, counts
}

// eachStep visits the steps in which a series has rows, with its value there.
func (t *rows) eachStep(c *column, p placement, g grid, visit func(slot int, v float64)) {
	rule, divisor := t.stepRule(c, p.period)
	var inStep, atTime []float64
	for k, position := range p.positions {
		at := t.stamps[position].at
		slot, nextSlot := p.slot(at), math.MaxInt
		end := slot + p.held
		atTime = append(atTime, c.values[position])
		if k+1 < len(p.positions) {
			next := t.stamps[p.positions[k+1]].at
			if next.Equal(at) {
				continue
			}
			nextSlot = p.slot(next)
			if next.Sub(at) <= time.Duration(p.held)*g.step+g.step/4 { // a series that drifts skips a step, although it lacks no row
				end = nextSlot
			}
		}

		inStep = append(inStep, combine(atTime, t.Duplicates))
		atTime = atTime[:0]
		if nextSlot == slot {
			continue
		}

		for covered := slot; covered < min(end, nextSlot); covered++ {
			visit(covered, combine(inStep, rule)/divisor)
		}
		inStep = inStep[:0]
	}
}

// noteAbsences says in how many steps some or all of the series have no value.
func (t *rows) noteAbsences(c *column, counts []int32, series int) {
	var partial, empty int
	for _, n := range counts {
		if n == 0 {
			empty++
		} else if int(n) < series {
			partial++
		}
	}

	if partial > 0 {
		t.note("some series have no %s in %s; only the others count there", c.name, format.Count(partial, "step"))
	}
	if empty > 0 {
		t.note("no series has %s in %s; the load there is unknown, not 0", c.name, format.Count(empty, "step"))
	}
}
