package loadcsv_test

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/input/loadcsv"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// form is one way to save a sample.
type form struct {
	separator      rune
	decimal, group string
	layout         string // of times; "s" and "ms" count from 1970
	titles         bool
	newestFirst    bool
	jitter         bool
	missing        string // an unknown value; "no row" leaves its row out
	header         string
}

// allForms returns every combination of separator, number, time, titles, order and jitter. The rest is drawn.
func allForms(random *rand.Rand) (forms []form) {
	draw := func(list ...string) string { return list[random.IntN(len(list))] }
	for _, separator := range ",;\t" {
		for _, marks := range [][2]string{{".", ""}, {",", ""}, {".", ","}, {",", "."}, {",", "\u202f"}} {
			for _, layout := range []string{time.RFC3339, time.DateTime, "s", "ms", "2006/01/02 15:04:05", "02.01.2006 15:04:05", "02/01/2006 15:04:05", "1/2/2006 3:04:05 PM"} {
				for bits := range 8 {
					forms = append(forms, form{
						separator, marks[0], marks[1], layout, bits&1 != 0, bits&2 != 0, bits&4 != 0,
						draw("", "NaN", "undefined", "no row"), draw("time requests", "Time Requests", "TIMESTAMP REQUESTS", "Label requests"),
					})
				}
			}
		}
	}
	return forms
}

type sample struct {
	start  time.Time
	step   time.Duration
	values []float64
	zone   *time.Location
}

// newSample often draws what is hard to tell apart: three decimals or none, early days of a month, changes of the clocks.
func newSample(random *rand.Rand, zone *time.Location) sample {
	s := sample{zone: zone, step: []time.Duration{10 * time.Second, time.Minute, 5 * time.Minute}[random.IntN(3)]}
	s.start = time.Date(2026, time.Month(1+random.IntN(12)), 1+random.IntN(20), []int{9, 21, 22}[random.IntN(3)], 30, 0, 0, time.UTC)
	if random.IntN(4) == 0 {
		s.start = time.Date(2026, 3, 29, 0, 0, 0, 0, time.UTC).AddDate(0, 0, 210*random.IntN(2)).Add(-10 * time.Minute)
	}

	divisor := []float64{1, 10, 1000}[random.IntN(3)]
	for k := range 30 {
		v := float64(1000+random.IntN(90_000)) / divisor
		if k%8 == 5 {
			v = math.NaN()
		}
		s.values = append(s.values, v)
	}
	return s
}

func (f form) number(v float64) string {
	whole, fraction, hasFraction := strings.Cut(strconv.FormatFloat(v, 'f', -1, 64), ".")
	if len(whole) > 3 {
		whole = whole[:len(whole)-3] + f.group + whole[len(whole)-3:]
	}
	if hasFraction {
		return whole + f.decimal + fraction
	}
	return whole
}

func (f form) save(s sample, random *rand.Rand) []byte {
	var rows [][]string
	for k, v := range s.values {
		at := s.start.Add(time.Duration(k) * s.step).In(s.zone)
		if f.jitter {
			at = at.Add(time.Duration(random.IntN(3)-1) * time.Second)
		}

		row := []string{at.Format(f.layout), f.number(v)}
		switch f.layout {
		case "s":
			row[0] = fmt.Sprint(at.Unix())
		case "ms":
			row[0] = fmt.Sprint(at.UnixMilli())
		}
		if math.IsNaN(v) && k < len(s.values)-1 {
			row[1] = f.missing
		} else if math.IsNaN(v) {
			row[1] = ""
		}
		if row[1] != "no row" {
			rows = append(rows, row)
		}
	}
	if f.newestFirst {
		slices.Reverse(rows)
	}

	rows = slices.Insert(rows, 0, strings.Fields(f.header))
	if f.titles {
		rows = slices.Concat([][]string{{"Load of web, by minute; all zones"}, {"Exported", "2026-06-01 08:00"}, {"", ""}}, rows, [][]string{{"", ""}, {}})
	}

	var out bytes.Buffer
	w := csv.NewWriter(&out)
	w.Comma = f.separator
	_ = w.WriteAll(rows) // to memory

	encodings := append(textfiletest.Forms(out.String()), textfiletest.Form{Data: bytes.ReplaceAll(out.Bytes(), []byte("\n"), []byte("\r"))})
	return encodings[random.IntN(len(encodings))].Data
}

// A sample in any form gives its values, or an error whose option then gives them.
func TestEveryForm(t *testing.T) {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	seeds := uint64(tier.Seeds(2, 2, 200))

	asked := map[string]int{}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 36))
		for _, f := range allForms(random) {
			s := newSample(random, zone)
			file := f.save(s, random)
			o := options{Metrics: []string{"requests"}, TimeZone: "Europe/Berlin"}

			// The one form that is read otherwise: between commas, 1.234 is a decimal, as it always was.
			if f.separator == ',' && f.group == "." && !slices.ContainsFunc(s.values, func(v float64) bool { return v > math.Floor(v) }) {
				o.Decimal = "comma"
			}

			table, err := loadcsv.Read(bytes.NewReader(file), o)
			if err != nil && strings.Contains(err.Error(), "--decimal") {
				asked["decimal"]++
				o.Decimal = map[string]string{".": "point", ",": "comma"}[f.decimal]
				table, err = loadcsv.Read(bytes.NewReader(file), o)
			}
			if err != nil && strings.Contains(err.Error(), "--date-order") {
				asked["date-order"]++
				o.DateOrder = map[byte]string{'0': "dmy", '1': "mdy"}[f.layout[0]]
				table, err = loadcsv.Read(bytes.NewReader(file), o)
			}
			if err != nil && strings.Contains(err.Error(), "occurs twice") && s.step < 5*time.Minute {
				continue // the sample has too little of the repeated hour to show its turn
			}
			if err != nil {
				t.Fatalf("seed %d, %+v: %v\n%s", seed, f, err, file)
			}

			want := &loadcsv.Table{Start: s.start, Step: s.step, Names: []string{"requests"}, Columns: [][]float64{s.values}}
			if summary(table) != summary(want) {
				t.Fatalf("seed %d, %+v:\ngot  %s\nwant %s\n%s", seed, f, summary(table), summary(want), file)
			}
		}
	}

	if asked["decimal"] == 0 || asked["date-order"] == 0 {
		t.Errorf("the samples are too easy: %v", asked)
	}
}
