package loadcsv

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// A cumulative counter, such as Prometheus's http_requests_total, only rises until its process restarts. A load that
// ramps up looks the same, so the reader only notes a counter, and converts it on request.
const (
	// A column without a counter's name looks like one if it rises minRises times, and risesPerFall times for each fall.
	minRises, risesPerFall = 8, 20
	// A column that falls maxFalls times, and more than once for every countersRisesPerFall rises, is no counter.
	maxFalls, countersRisesPerFall = 3, 2
)

var (
	counterName = regexp.MustCompile(`(?i)_total\b`)
	rateName    = regexp.MustCompile(`(?i)rate\b|increase\(|per.?sec`)
)

// sample is a series' value of one column at one time.
type sample struct {
	at    time.Time
	value float64
	// parts is the number of rows that the value combines. A sum of other parts is another counter.
	parts int
	// position is that of its first row.
	position int
}

// samples returns the samples of a series in the order of their times, including those without a value.
func (t *rows) samples(c *column, s series) iter.Seq[sample] {
	return func(yield func(sample) bool) {
		var values []float64
		for k := 0; k < len(s.positions); {
			next := sample{at: t.stamps[s.positions[k]].at, position: s.positions[k]}
			for values = values[:0]; k < len(s.positions) && t.stamps[s.positions[k]].at.Equal(next.at); k++ {
				if v := c.values[s.positions[k]]; !math.IsNaN(v) {
					values = append(values, v)
				}
			}

			next.value, next.parts = combine(values, cmp.Or(t.Duplicates, "first")), len(values)
			if !yield(next) {
				return
			}
		}
	}
}

// orOneSeries returns the result of splitSeries, or else all rows as one series.
func (t *rows) orOneSeries(list []series) []series {
	if list != nil {
		return list
	}

	all := series{positions: make([]int, len(t.stamps))}
	for k := range all.positions {
		all.positions[k] = k
	}
	return []series{all}
}

// countChanges returns how often a column rises and falls within its series.
func (t *rows) countChanges(c *column, list []series) (rises, falls int) {
	for _, s := range list {
		last := math.NaN()
		for next := range t.samples(c, s) {
			switch {
			case next.parts == 0:
				continue
			case next.value > last:
				rises++
			case next.value < last:
				falls++
			}
			last = next.value
		}
	}
	return rises, falls
}

// noteCounters names the columns that look like cumulative counters.
func (t *rows) noteCounters(list []series) {
	var counters []int
	for _, c := range t.columns {
		if !t.Cumulative && !isSize(c.name) && t.looksLikeCounter(c, t.orOneSeries(list)) {
			counters = append(counters, c.index)
		}
	}

	if len(counters) > 0 {
		t.hasCounters = true
		t.note("column %s keeps rising, like a cumulative counter, but was read as the load itself; to use its increase per second, add %s",
			t.list(counters), t.option("cumulative", ""))
	}
}

func (t *rows) looksLikeCounter(c *column, list []series) bool {
	names := t.header.cells[c.index] + " " + strings.Join(t.firstLabels, " ")
	if rateName.MatchString(names) {
		return false
	}

	rises, falls := t.countChanges(c, list)
	if counterName.MatchString(names) {
		return rises > 0 && falls*countersRisesPerFall <= rises
	}
	return rises >= minRises && falls*risesPerFall <= rises
}

// takeDifferences replaces each counter's values by its increase per second until the next row of the same series.
func (t *rows) takeDifferences() error {
	if t.series != "" && !t.combinesSeries() {
		return t.fail(0, "the rows belong to several counters: "+t.series,
			"select one with "+t.option("where", t.seriesWhere)+", or add up their rates with "+t.option("duplicates", "sum"))
	}
	if t.Duplicates == "" { // rows that contradict each other are an error
		if err := t.mergeDuplicates(); err != nil {
			return err
		}
	}

	split, _ := t.splitSeries()
	list := t.orOneSeries(split)
	for _, c := range t.columns {
		if isSize(c.name) {
			continue
		}
		if err := t.convertCounter(c, list); err != nil {
			return err
		}
	}

	t.dropLastRows(list)
	if len(t.stamps) < 2 {
		return t.fail(0, "a counter needs at least 3 rows with different times", "export a longer range")
	}
	return nil
}

// convertCounter turns one column into rates. After a reset, nobody knows how far the counter had got, nor whether all of a
// sum has begun anew. So that step is unknown.
func (t *rows) convertCounter(c *column, list []series) error {
	if rises, falls := t.countChanges(c, list); falls >= maxFalls && falls*countersRisesPerFall > rises {
		return t.fail(0, fmt.Sprintf("column %s falls %d times, so it is no cumulative counter", t.list([]int{c.index}), falls),
			"leave out "+t.option("cumulative", "")+", or read only the counters with "+t.option("column", "METRIC=COLUMN"))
	}

	rates := slices.Repeat([]float64{math.NaN()}, len(c.values))
	var resets []int
	var averaged time.Duration
	hasJumps := false
	for _, s := range list {
		increases, lines := t.increasesOf(c, s)
		resets = append(resets, lines...)

		if rows := scrapePeriod(increases); rows > 0 {
			averagePeriods(increases, rows)
			averaged = max(averaged, time.Duration(rows*medianSeconds(increases))*time.Second)
		}
		hasJumps = hasJumps || risesInJumps(increases)
		for _, i := range increases {
			rates[i.position] = i.rate
		}
	}
	c.values = rates

	name := t.list([]int{c.index})
	if len(resets) > 0 {
		t.note("the counter in column %s has %s, such as on line %d; its rate is unknown there", name, format.Count(len(resets), "reset"), resets[0])
	}
	if averaged > 0 {
		t.note("the counter in column %s seems to be scraped at another interval than that of the rows, so its rate was averaged over %s; "+
			"if its regular bursts are real, export its rate instead", name, span(averaged))
	}
	if hasJumps && t.interval == 0 {
		t.note("the counter in column %s rises in jumps, which were read as bursts; if it is scraped less often than the rows say, "+
			"export its rate, or name the scrape interval with %s", name, t.option("interval", "DURATION"))
	}
	return nil
}

// increasesOf returns the increases between the rows of a series, and the lines of its resets.
func (t *rows) increasesOf(c *column, s series) (list []increase, resets []int) {
	var last sample // the last with a value
	since := 0      // its place in the list
	for next := range t.samples(c, s) {
		if n := len(list); n > 0 {
			list[n-1].length = next.at.Sub(t.stamps[list[n-1].position].at)
		}

		switch {
		case next.parts == 0 || last.parts == 0:
		case next.value < last.value || (next.parts != last.parts && t.Duplicates != "first" && t.Duplicates != "last"):
			resets = append(resets, int(t.stamps[next.position].line))
		default:
			for k := since; k < len(list); k++ {
				list[k].rate = min((next.value-last.value)/next.at.Sub(last.at).Seconds(), maxValue)
			}
		}

		if next.parts > 0 {
			last, since = next, len(list)
		}
		list = append(list, increase{position: next.position, rate: math.NaN()})
	}
	return list[:len(list)-1], resets // the last row only ends the step before
}

// dropLastRows removes the rows at the last time of each series, which only end the step before.
func (t *rows) dropLastRows(list []series) {
	var kept []int
	for _, s := range list {
		end := t.stamps[s.positions[len(s.positions)-1]].at
		for _, position := range s.positions {
			if t.stamps[position].at.Before(end) {
				kept = append(kept, position)
			}
		}
	}

	slices.Sort(kept)
	t.keep(kept)
}
