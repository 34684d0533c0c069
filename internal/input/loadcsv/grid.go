package loadcsv

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// table puts the rows on equal steps.
func (t *rows) table() (*Table, error) {
	t.sort()
	if t.Cumulative {
		if err := t.takeDifferences(); err != nil {
			return nil, err
		}
	}

	list, distances := t.splitSeries()
	t.noteCounters(list)
	if list != nil {
		return t.combinedTable(list, distances)
	}

	if err := t.mergeDuplicates(); err != nil {
		return nil, err
	}
	if len(t.stamps) < 2 {
		return nil, t.fail(0, "it needs at least 2 rows with different times", "export a longer range")
	}

	g, err := t.findGrid(t.distances())
	if err != nil {
		return nil, err
	}
	if err := t.checkSpan(g); err != nil {
		return nil, err
	}

	length := g.slot(t.stamps[len(t.stamps)-1].at) + 1
	out, err := t.emptyTable(g, length)
	if err != nil {
		return nil, err
	}
	for _, c := range t.columns {
		out.Columns = append(out.Columns, t.fill(c, g, length))
	}

	t.noteGrid(g, length)
	t.noteCounts(g.step)
	out.Notes = t.notes
	return out, nil
}

// checkSpan refuses rows that span too many steps.
func (t *rows) checkSpan(g grid) error {
	first, last := t.stamps[0], t.stamps[len(t.stamps)-1]
	if last.at.Sub(first.at)/g.step > time.Duration(t.maxRows) || g.slot(last.at) >= t.maxRows {
		return t.tooLong(g.step)
	}
	return nil
}

// emptyTable returns a table without columns for a number of steps.
func (t *rows) emptyTable(g grid, length int) (*Table, error) {
	if length < 2 {
		return nil, t.fail(0, "all rows are within one interval of "+span(g.step), "export a longer range, or use a shorter interval")
	}

	// A zone or the rounding to steps can move a valid time out of range.
	end := g.start.Add(time.Duration(length-1) * g.step)
	if !t.relative && (!isInRange(g.start) || !isInRange(end)) {
		return nil, t.fail(0, fmt.Sprintf("its times must be in the years %d to %d, in UTC", firstYear+1, lastYear), "check the years in the time column")
	}

	out := &Table{Step: g.step, Names: t.names()}
	if !t.relative {
		out.Start = g.start
	}
	return out, nil
}

// sort puts the rows in the order of their times, and those with equal times in the order of the file.
func (t *rows) sort() {
	if slices.IsSortedFunc(t.stamps, func(a, b stamp) int { return a.at.Compare(b.at) }) {
		return
	}

	positions := make([]int, len(t.stamps))
	for k := range positions {
		positions[k] = k
	}
	slices.SortFunc(positions, func(a, b int) int { return cmp.Or(t.stamps[a].at.Compare(t.stamps[b].at), a-b) })
	t.keep(positions)
}

// keep leaves the rows at some positions, in that order.
func (t *rows) keep(positions []int) {
	t.stamps = pick(t.stamps, positions)
	if len(t.seriesOf) > 0 {
		t.seriesOf = pick(t.seriesOf, positions)
	}
	for _, c := range t.columns {
		c.values = pick(c.values, positions)
	}
}

func pick[T any](list []T, positions []int) []T {
	out := make([]T, len(positions))
	for k, from := range positions {
		out[k] = list[from]
	}
	return out
}

// mergeDuplicates leaves one row for each time.
func (t *rows) mergeDuplicates() error {
	var merged []int
	for k := 0; k < len(t.stamps); {
		end := k + 1
		for end < len(t.stamps) && t.stamps[end].at.Equal(t.stamps[k].at) {
			if t.Duplicates == "" && (t.series != "" || !t.sameValues(k, end)) {
				return t.duplicate(t.stamps[k], t.stamps[end])
			}
			merged = append(merged, end)
			end++
		}

		for _, c := range t.columns {
			c.values[k] = combine(c.values[k:end], cmp.Or(t.Duplicates, "first"))
		}
		k = end
	}

	switch {
	case len(merged) > 0 && t.Duplicates == "":
		t.note("skipped %s with the same time and values as another, such as line %d; to add them up, use %s",
			format.Count(len(merged), "row"), t.stamps[merged[0]].line, t.option("duplicates", "sum"))
	case len(merged) > 0:
		t.note("merged %s into others with the same time (%s)", format.Count(len(merged), "row"), t.Duplicates)
	}
	if t.series != "" {
		t.note("all rows were read as one series, although %s; to select one, add %s", t.series, t.option("where", t.seriesWhere))
	}
	t.remove(merged)
	return nil
}

func (t *rows) sameValues(a, b int) bool {
	return !slices.ContainsFunc(t.columns, func(c *column) bool { return cmp.Compare(c.values[a], c.values[b]) != 0 })
}

func (t *rows) duplicate(first, second stamp) error {
	cause := fmt.Sprintf("it has the same time as line %d", first.line)
	if t.series != "" {
		remedy := "select one series with " + t.option("where", t.seriesWhere) + ", or add them up with " + t.option("duplicates", "sum")
		return t.fail(int(second.line), cause+", and "+t.series, remedy)
	}

	hasClock := strings.Contains(t.dates.local.text, ":") || isNumber(t.dates.local.text)
	if first.local && !hasClock {
		return t.fail(int(second.line), cause+", because dates such as "+quote(t.dates.local.text)+" have no time of day", "format the column as date and time before you save it")
	}

	remedy := "choose what counts with " + t.option("duplicates", strings.Join(DuplicateRules, "|"))
	if first.local && t.zone == nil {
		remedy += "; if the clocks went back then, name the zone with " + t.option("time-zone", "ZONE")
	}
	return t.fail(int(second.line), cause+", but other values", remedy)
}

// combine applies one of [DuplicateRules] to the values that are known.
func combine(values []float64, rule string) float64 {
	result, known := math.NaN(), 0
	for _, v := range values {
		if math.IsNaN(v) {
			continue
		}

		known++
		switch {
		case known == 1 || rule == "last":
			result = v
		case rule == "max":
			result = max(result, v)
		case rule == "sum" || rule == "mean":
			result += v
		}
	}

	if rule == "mean" {
		result /= float64(known)
	}
	return min(result, maxValue)
}

// grid is equal steps. A row belongs to the step that begins at most lead after it.
type grid struct {
	start      time.Time
	step, lead time.Duration
}

func (g grid) slot(at time.Time) int { return int((at.Sub(g.start) + g.lead) / g.step) }

func isStep(d time.Duration) bool { return d >= time.Second && d <= maxStep && d%time.Second == 0 }

// distances returns the sorted distances between the rows.
func (t *rows) distances() []time.Duration {
	distances := make([]time.Duration, len(t.stamps)-1)
	for k := range distances {
		distances[k] = t.stamps[k+1].at.Sub(t.stamps[k].at)
	}
	slices.Sort(distances)
	return distances
}

// findGrid returns the steps that the user has chosen, or else those that fit some sorted distances.
func (t *rows) findGrid(distances []time.Duration) (grid, error) {
	if t.interval > 0 {
		return grid{start: t.stamps[0].at.Truncate(t.interval), step: t.interval}, nil
	}

	g, err := t.guessGrid(distances)
	if err != nil {
		return grid{}, err
	}

	// A count is divided by the step. A step of a second with many gaps is only the precision of the times, and the rates would be far too high.
	if t.Counts && g.step == time.Second && hasManyGaps(distances, g.step) {
		cause := fmt.Sprintf("the rows are %s to %s apart, so it is unclear which time each count covers", span(distances[0]), span(distances[len(distances)-1]))
		return grid{}, t.fail(0, cause, "add up the counts of equal steps, such as with "+t.option("interval", "1m"))
	}
	return g, nil
}

// maxGapSteps is for how many steps one gap counts at most, so that an outage does not make a file irregular.
const maxGapSteps = 60

// hasManyGaps reports whether more than one in five distances skips a step, or most steps have no row.
func hasManyGaps(distances []time.Duration, step time.Duration) bool {
	var gaps, steps int
	for _, d := range distances {
		n := int(d.Round(step) / step)
		steps += min(n, maxGapSteps)
		if n > 1 {
			gaps++
		}
	}
	return 5*gaps > len(distances) || steps > 2*len(distances)
}

// guessGrid returns the steps that fit some sorted distances.
func (t *rows) guessGrid(distances []time.Duration) (grid, error) {
	first := t.stamps[0].at
	shortest, median := distances[0], distances[(len(distances)-1)/2]

	// Exact times, with or without gaps.
	// A few rows between the steps, such as a last one at the time of the export, do not shorten the step.
	hasStrays := shortest < median && median <= maxStep && 20*countOff(distances, median) <= len(distances)
	if isStep(shortest) && shortest >= median/10 && countOff(distances, shortest) == 0 && !hasStrays {
		return grid{start: first, step: shortest}, nil
	}

	if median > maxStep+maxStep/10 {
		return grid{}, t.fail(int(t.stamps[1].line), "the rows are "+span(median)+" apart, but the interval must be at most 1h", "export the data at a finer resolution")
	}

	step := usualStep(distances, median)
	if !isStep(step) || !fits(distances, step) {
		cause := fmt.Sprintf("the rows are %s to %s apart, with no regular interval of whole seconds", span(shortest), span(distances[len(distances)-1]))
		return grid{}, t.fail(0, cause, "average them over equal steps, such as with "+t.option("interval", "1m"))
	}

	// Times with jitter were most likely meant to be round.
	start := first.Round(step)
	if start.Sub(first).Abs() > step/4 {
		start = first.Round(time.Second)
	}
	return grid{start: start, step: step, lead: step / 2}, nil
}

// countOff counts the distances that are no multiple of a step.
func countOff(distances []time.Duration, step time.Duration) (off int) {
	for _, d := range distances {
		if d%step != 0 {
			off++
		}
	}
	return off
}

// usualStep returns the mean of the distances near the median, or a round interval close to it.
func usualStep(distances []time.Duration, median time.Duration) time.Duration {
	var sum, count time.Duration
	for _, d := range distances {
		if (d - median).Abs() <= median/2 {
			sum += d
			count++
		}
	}

	mean := sum / count
	for _, seconds := range []time.Duration{10, 15, 20, 30, 60, 120, 180, 300, 600, 900, 1200, 1800, 3600} {
		if step := seconds * time.Second; (mean - step).Abs() <= step/20 {
			return step
		}
	}
	return mean.Round(time.Second)
}

// fits reports whether four in five distances are within a quarter step of a number of steps.
func fits(distances []time.Duration, step time.Duration) bool {
	fitting := 0
	for _, d := range distances {
		if d > step/2 && (d-d.Round(step)).Abs() <= step/4 {
			fitting++
		}
	}
	return 5*fitting >= 4*len(distances)
}

// tooLong names the longest gap, which is most likely a wrong date.
func (t *rows) tooLong(step time.Duration) error {
	at := 1
	for k := 2; k < len(t.stamps); k++ {
		if t.stamps[k].at.Sub(t.stamps[k-1].at) > t.stamps[at].at.Sub(t.stamps[at-1].at) {
			at = k
		}
	}

	cause := fmt.Sprintf("the times span more than %d steps of %s; the longest gap is between line %d and this one", t.maxRows, span(step), t.stamps[at-1].line)
	return t.fail(int(t.stamps[at].line), cause, "correct the time, export a shorter range, or use longer steps with "+t.option("interval", "DURATION"))
}

// stepRule returns how a column's values within one step become one, and what to divide that by.
func (t *rows) stepRule(c *column, step time.Duration) (rule string, divisor float64) {
	switch {
	case t.Counts && !isSize(c.name):
		return "sum", step.Seconds()
	case strings.HasPrefix(c.name, "peak("):
		return "max", 1
	}
	return "mean", 1
}

// fill returns a column's value for each step.
func (t *rows) fill(c *column, g grid, length int) []float64 {
	rule, divisor := t.stepRule(c, g.step)
	values := slices.Repeat([]float64{math.NaN()}, length)
	for k := 0; k < len(t.stamps); {
		slot, end := g.slot(t.stamps[k].at), k+1
		for end < len(t.stamps) && g.slot(t.stamps[end].at) == slot {
			end++
		}

		values[slot] = combine(c.values[k:end], rule) / divisor
		k = end
	}
	return values
}

func (t *rows) noteGrid(g grid, length int) {
	var moved, shared, gapLine int
	var farthest time.Duration
	previous := -1
	for _, s := range t.stamps {
		slot := g.slot(s.at)
		if slot == previous {
			shared++
		}
		if slot > previous+1 && gapLine == 0 {
			gapLine = int(s.line)
		}
		if off := s.at.Sub(g.start.Add(time.Duration(slot) * g.step)).Abs(); off > 0 {
			moved++
			farthest = max(farthest, off)
		}
		previous = slot
	}

	if moved > 0 && t.interval == 0 {
		t.note("moved %s by at most %s to steps of %s", format.Count(moved, "row"), span(farthest), span(g.step))
	}
	if shared > 0 && t.interval == 0 {
		t.note("merged %s with another in the same step", format.Count(shared, "row"))
	}
	if missing := length - (len(t.stamps) - shared); missing > 0 {
		t.note("no row for %s of %s, first before line %d; the load there is unknown, not 0", format.Count(missing, "step"), span(g.step), gapLine)
	}
}

// noteCounts warns of a column such as CloudWatch's RequestCount, whose sums are not rates.
func (t *rows) noteCounts(step time.Duration) {
	for _, c := range t.columns {
		header := strings.ToLower(t.header.cells[c.index])
		isCount := strings.Contains(header, "count") && !strings.Contains(header, "rate")
		if c.name == "requests" && isCount && !t.Counts && !t.Cumulative && !t.hasCounters && step > time.Second {
			t.note("column %s was read as requests per second; if it counts the requests of each %s, add %s", t.list([]int{c.index}), span(step), t.option("counts", ""))
		}
	}
}
