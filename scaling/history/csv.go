package history

import (
	"encoding/csv"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/loadcsv"
)

const maxMetrics = loadcsv.MaxMetrics

// columns returns the names of the columns after the time, and where each is kept.
func (s *Series) columns() (names []string, values []*[]float64) {
	names, values = []string{"size(desired)", "size(serving)"}, []*[]float64{&s.Desired, &s.Serving}
	for k := range s.Metrics {
		m := &s.Metrics[k]
		names, values = append(names, m.Name, "peak("+m.Name+")", "mean("+m.Name+")"), append(values, &m.Total, &m.Peak, &m.Mean)
	}
	return names, values
}

// WriteCSV writes a row for each step. A value that is not known is an empty field.
func (s *Series) WriteCSV(w io.Writer) error {
	names, columns := s.columns()
	out, row := csv.NewWriter(w), append([]string{"time"}, names...)
	err := out.Write(row)
	for k := 0; k < s.Len() && err == nil; k++ {
		clear(row)
		row[0] = s.At(k).UTC().Format(time.RFC3339)
		for c, column := range columns {
			if v := (*column)[k]; !math.IsNaN(v) {
				row[c+1] = strconv.FormatFloat(v, 'f', -1, 32)
			}
		}
		err = out.Write(row)
	}
	out.Flush()
	return out.Error()
}

// ReadCSV reads what [Series.WriteCSV] writes, or some of its columns, and the files of monitoring tools and
// spreadsheets that leave nothing open; times without a zone are UTC. It also reads a trace with the columns
// t_seconds and requests_per_second, as the metric "requests". A bad file gives an [fsm.Error].
func ReadCSV(r io.Reader) (*Series, error) {
	t, err := loadcsv.Read(r, loadcsv.Options{})
	if err != nil {
		return nil, loadcsv.Invalid(err)
	}
	return NewSeries(t.Start, t.Step, t.Names, t.Columns), nil
}

func badFile(format string, args ...any) *fsm.Error {
	return fsm.Errorf(fsm.Invalid, "", "", "the CSV file "+format, args...)
}

// NewSeries returns a series of columns of equal length, which it keeps. They have the names that
// [Series.WriteCSV] gives them; one with another name is left out, and one that is missing is unknown.
func NewSeries(start time.Time, step time.Duration, names []string, columns [][]float64) *Series {
	s := &Series{Start: start, Step: step}
	if len(columns) == 0 {
		return s
	}

	for _, name := range slices.Sorted(slices.Values(names)) {
		if fsm.ValidMetric(name) {
			s.Metrics = append(s.Metrics, Metric{Name: name})
		}
	}

	all, places := s.columns()
	for k, name := range all {
		if given := slices.Index(names, name); given >= 0 {
			*places[k] = columns[given]
		} else {
			*places[k] = unknown(len(columns[0]))
		}
	}

	for _, m := range s.Metrics {
		for k, total := range m.Total {
			if !(m.Peak[k] >= total) {
				m.Peak[k] = total
			}
		}
	}
	return s
}
