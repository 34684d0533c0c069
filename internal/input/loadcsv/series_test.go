package loadcsv_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/input/loadcsv"
)

// rowsOf writes rows of a series with one value, at seconds after 14:00.
func rowsOf(name string, value float64, seconds ...int) (text string) {
	for _, s := range seconds {
		text += fmt.Sprintf("%s;%s;%v\n", name, time.Date(2026, 5, 1, 14, 0, s, 0, time.UTC).Format(time.RFC3339), value)
	}
	return text
}

func TestSeriesAreCombinedOnCommonSteps(t *testing.T) {
	a := rowsOf("a", 60, 0, 60, 120, 180)
	apart := a + rowsOf("b", 120, 40, 100, 160, 220)
	sum := options{Duplicates: "sum"}
	for name, c := range map[string]struct {
		rows       string
		options    options
		want, note string
	}{
		"sum":             {apart, sum, "1m0s x[180 180 180 180]", "of 2 series (sum)"},
		"mean":            {apart, options{Duplicates: "mean"}, "1m0s x[90 90 90 90]", "(mean)"},
		"max":             {apart, options{Duplicates: "max"}, "1m0s x[120 120 120 120]", "(max)"},
		"counts":          {apart, options{Duplicates: "sum", Counts: true}, "1m0s x[3 3 3 3]", ""},
		"an interval":     {apart, options{Duplicates: "sum", Interval: "2m"}, "2m0s x[180 180]", ""},
		"a short one":     {apart, options{Duplicates: "sum", Interval: "30s"}, "30s x[60 180 180 180 180 180 180 180]", "in 1 step"},
		"jitter":          {a + rowsOf("b", 120, 29, 91, 149, 211), sum, "1m0s x[180 180 180 180]", ""},
		"a slower series": {a + rowsOf("a", 60, 240, 300) + rowsOf("b", 120, 10, 130, 250), sum, "1m0s x[180 180 180 180 180 180]", ""},
		"steps of 80s":    {a + rowsOf("a", 60, 240) + rowsOf("b", 120, 0, 80, 160, 240), options{Duplicates: "sum", Interval: "1m"}, "1m0s x[180 180 180 180 180]", ""},
		"counts of 90s":   {a + rowsOf("b", 180, 0, 90, 180), options{Duplicates: "sum", Interval: "1m", Counts: true}, "1m0s x[3 3 3 3]", ""},
		"an ended series": {a + rowsOf("b", 120, 20, 80), sum, "1m0s x[180 180 60 60]", "some series have no x in 2 steps"},
		"a gap in one":    {a + rowsOf("b", 120, 20, 80, 200), sum, "1m0s x[180 180 60 180]", "some series have no x in 1 step"},
		"a late series":   {a + rowsOf("b", 120, 140, 200), sum, "1m0s x[60 60 180 180]", "some series have no x in 2 steps"},
		"a gap in all":    {rowsOf("a", 1, 0, 60, 180) + rowsOf("b", 2, 5, 65, 185), sum, "1m0s x[3 3 NaN 3]", "unknown, not 0"},
		"first":           {a + rowsOf("b", 120, 0, 90), options{Duplicates: "first"}, "", "all rows were read as one series"},
	} {
		table, err := loadcsv.Read(strings.NewReader("Series;Time;x\n"+c.rows), c.options)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got, notes := summary(table), strings.Join(table.Notes, "\n"); !strings.HasSuffix(got, c.want) || !strings.Contains(notes, c.note) {
			t.Errorf("%s: %s, want %s and %q in:\n%s", name, got, c.want, c.note, notes)
		}
	}
}

func TestEachSeriesCountsOnceInEveryStep(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		text, n := "Series;Time;x\n", 2+r.IntN(26)
		for k := range n {
			phase := 2 + r.IntN(55)
			for minute := range 10 {
				text += rowsOf(fmt.Sprint("web-", k), 1, 60*minute+phase+r.IntN(3)-1)
			}
		}

		table, err := loadcsv.Read(strings.NewReader(text), options{Duplicates: "sum"})
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if !slices.Equal(table.Columns[0], slices.Repeat([]float64{float64(n)}, 10)) {
			t.Errorf("seed %d: %d series of 1 make %s", seed, n, summary(table))
		}
	}
}

func TestASeriesThatDriftsLeavesNoHoles(t *testing.T) {
	for _, every := range []int{61, 62, 63, 64, 65, 123} {
		text := "Series;Time;x\n"
		for k := range 100 {
			text += rowsOf("a", 1, 60*k) + rowsOf("b", 2, every*k)
		}

		table, err := loadcsv.Read(strings.NewReader(text), options{Duplicates: "sum", Interval: "1m"})
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(table.Columns[0][:100], slices.Repeat([]float64{3}, 100)) {
			t.Errorf("every %d s: %s", every, summary(table))
		}
	}
}
