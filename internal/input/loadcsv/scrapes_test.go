package loadcsv_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/input/loadcsv"
)

// rangeQuery reads what a range query returns for a counter: at each step of two hours, its newest sample. load returns the
// requests of a second.
func rangeQuery(t *testing.T, scrape, step int, load func(second int) int) (rates []float64, notes string) {
	t.Helper()
	var text strings.Builder
	text.WriteString("time,requests\n")
	var counter, sample int
	for second := range 7200 {
		if second%scrape == 0 {
			sample = counter
		}
		if second%step == 0 {
			fmt.Fprintf(&text, "%d,%d\n", 1798000200+second, sample)
		}
		counter += load(second)
	}

	table, err := loadcsv.Read(strings.NewReader(text.String()), options{Cumulative: true})
	if err != nil {
		t.Fatal(err)
	}
	return table.Columns[0], strings.Join(table.Notes, "; ")
}

func TestScrapesMakeNoBursts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct{ scrape, step int }{{60, 15}, {15, 20}, {20, 15}, {60, 14}, {15, 1}, {60, 90}, {120, 60}} {
		for _, noise := range []int{0, 100} {
			rates, notes := rangeQuery(t, c.scrape, c.step, func(int) int { return 1000 - noise + random.IntN(2*noise+1) })
			isOff := func(rate float64) bool { return !(math.Abs(rate-1000) <= 0.001+float64(noise)) }
			if slices.ContainsFunc(rates, isOff) || !strings.Contains(notes, "was averaged over") {
				t.Errorf("%+v, noise %d: the rates are %v to %v, with the notes %q", c, noise, slices.Min(rates), slices.Max(rates), notes)
			}
		}
	}
}

func TestRealBurstsOfACounterStay(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	during := func(isBusy func(second int) bool, otherwise int) func(int) int {
		return func(second int) int {
			if isBusy(second) {
				return 1000
			}
			return otherwise
		}
	}

	for name, c := range map[string]struct {
		scrape, step int
		load         func(int) int
		low, high    float64
		words        string
	}{
		"steady":                 {15, 15, func(int) int { return 1000 }, 1000, 1000, ""},
		"random":                 {1, 1, func(int) int { return 1000 * random.IntN(3) }, 0, 2000, ""},
		"after an idle hour":     {15, 15, during(func(s int) bool { return s >= 3600 }, 0), 0, 1000, ""},
		"a cron job":             {15, 60, during(func(s int) bool { return s%300 < 60 }, 10), 10, 1000, ""},
		"each minute":            {15, 15, during(func(s int) bool { return s%60 < 15 }, 100), 100, 1000, ""},
		"every other minute":     {15, 60, during(func(s int) bool { return s%120 < 60 }, 100), 100, 1000, ""},
		"in a third of the rows": {10, 20, during(func(s int) bool { return s%60 < 20 }, 100), 100, 1000, ""},
		"each minute of a day":   {15, 15, func(s int) int { return min(s/3600, 1) * during(func(s int) bool { return s%60 < 15 }, 100)(s) }, 0, 1000, ""},
		"beside scrapes":         {60, 15, during(func(s int) bool { return s/60 == 30 }, 100), 100, 1000, "averaged over 1m"},
		"a rare scrape":          {300, 60, func(int) int { return 1000 }, 0, 5000, "name the scrape interval with --interval"},
	} {
		rates, notes := rangeQuery(t, c.scrape, c.step, c.load)
		if slices.Min(rates) != c.low || slices.Max(rates) != c.high || !strings.Contains(notes, c.words) || (c.words == "" && notes != "") {
			t.Errorf("%s: the rates are %v to %v, with the notes %q", name, slices.Min(rates), slices.Max(rates), notes)
		}
	}
}

func TestIrregularCountsNeedAnInterval(t *testing.T) {
	for name, c := range map[string]struct {
		seconds   []int
		isRefused bool
	}{
		"irregular":       {[]int{0, 1, 4, 11, 13, 22, 30, 61, 64, 70}, true},
		"in bursts":       {[]int{0, 1, 2, 3, 4, 60, 61, 62, 63, 64}, true},
		"a missing row":   {[]int{0, 10, 20, 30, 50, 60, 70, 80, 90, 100}, false},
		"missing minutes": {[]int{0, 60, 300, 420, 900}, false},
	} {
		text := "time,n"
		for _, second := range c.seconds {
			text += fmt.Sprintf("\n%d,60", 1798000200+second)
		}

		_, err := loadcsv.Read(strings.NewReader(text), options{Counts: true, Duplicates: "sum"})
		if (err != nil) != c.isRefused || (err != nil && !strings.Contains(err.Error(), "--interval 1m")) {
			t.Errorf("%s: %v", name, err)
		}

		table, err := loadcsv.Read(strings.NewReader(text), options{Counts: true, Interval: "1m"})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		inFirstMinute, _ := slices.BinarySearch(c.seconds, 60)
		if got := table.Columns[0][0]; got != float64(inFirstMinute) {
			t.Errorf("%s: the first minute has the rate %v", name, got)
		}
	}
}

func TestRegularCountsMayHaveGaps(t *testing.T) {
	for name, c := range map[string]struct {
		step   int
		hasRow func(n int) bool
	}{
		"an outage":         {1, func(n int) bool { return n < 100 || n >= 900 }},
		"only office hours": {10, func(n int) bool { return n%300 < 100 }},
		"no rows for zeros": {30, func(n int) bool { return n%3 != 2 }},
	} {
		text := "time,n"
		for n := range 1000 {
			if c.hasRow(n) {
				text += fmt.Sprintf("\n%d,%d", 1798000200+n*c.step, 7*c.step)
			}
		}

		table, err := loadcsv.Read(strings.NewReader(text), options{Counts: true})
		if err != nil || table.Columns[0][0] != 7 {
			t.Errorf("%s: %v", name, err)
		}
	}
}
