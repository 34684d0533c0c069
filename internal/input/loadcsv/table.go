package loadcsv

import (
	"bufio"
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// The limits of a file.
const (
	MaxBytes   = 32 << 20
	MaxLine    = 64 << 10
	MaxColumns = 1024
	MaxMetrics = 64
	MaxRows    = 500_000

	maxValues  = 4_000_000 // of a series with its sizes, peaks and means: 32 MB
	maxRecords = 2_000_000 // including those that are skipped
	maxValue   = 1e30
	maxStep    = time.Hour
)

// Table is a file's values in equal steps.
type Table struct {
	// Start is when the first step begins. It is zero for a file that only counts seconds.
	Start time.Time
	Step  time.Duration
	// Names has METRIC, peak(METRIC), mean(METRIC), size(desired) or size(serving) for each column.
	Names []string
	// Columns all have the same length. A value that is not known is NaN.
	Columns [][]float64
	// Notes say what was assumed, changed or left out.
	Notes []string
}

// Read reads a file. An error about its content is a [textfile.Error].
func Read(in io.Reader, o Options) (*Table, error) {
	r, err := newReader(o)
	if err != nil {
		return nil, err
	}

	decoded := textfile.NewReader(in, o.Name, MaxBytes, MaxLine)
	decoded.SplitAtCR = true // Excel's "CSV (Macintosh)"
	text := bufio.NewReaderSize(decoded, headBytes)

	l, err := r.readLayout(text)
	if err != nil {
		return nil, err
	}
	rows, err := r.chooseColumns(l)
	if err != nil {
		return nil, err
	}

	if err := rows.read(text); err != nil {
		return nil, err
	}
	if err := rows.settleNumbers(); err != nil {
		return nil, err
	}
	if err := rows.settleTimes(); err != nil {
		return nil, err
	}
	return rows.table()
}

// Invalid returns an error of [Read] as the API reports it.
func Invalid(err error) *fsm.Error {
	bad, ok := errors.AsType[*textfile.Error](err)
	if !ok {
		return fsm.Errorf(fsm.Invalid, "", "", "%v", err)
	}
	if bad.Line == 0 {
		return fsm.Errorf(fsm.Invalid, "", "", "the CSV file cannot be used: %v", bad)
	}
	return fsm.Errorf(fsm.Invalid, "", "", "the CSV file has an error on %v", bad)
}

// Unused returns the table's metrics that are not among the used ones.
func (t *Table) Unused(used []string) []string {
	return slices.DeleteFunc(t.Metrics(), func(name string) bool { return slices.Contains(used, name) })
}

// Metrics returns the names of the metrics, without their peaks and means and without the sizes.
func (t *Table) Metrics() []string { return slices.Sorted(slices.Values(metricsOf(t.Names))) }

// CSV returns the table in the strict form that every release reads, without loss of precision.
func (t *Table) CSV() []byte {
	out := []byte("time")
	if t.Start.IsZero() {
		out = []byte("t_seconds")
	}
	for _, name := range t.Names {
		out = append(append(out, ','), name...)
	}

	for k := range t.Columns[0] {
		out = append(out, '\n')
		elapsed := time.Duration(k) * t.Step
		if t.Start.IsZero() {
			out = strconv.AppendInt(out, int64(elapsed/time.Second), 10)
		} else {
			out = t.Start.Add(elapsed).UTC().AppendFormat(out, time.RFC3339Nano)
		}

		for _, column := range t.Columns {
			out = appendValue(append(out, ','), column[k])
		}
	}
	return append(out, '\n')
}

func appendValue(out []byte, v float64) []byte {
	switch {
	case math.IsNaN(v):
		return out
	case v >= 1 && v < 1e12: // where an exponent would only be longer
		return strconv.AppendFloat(out, v, 'f', -1, 64)
	}
	return strconv.AppendFloat(out, v, 'g', -1, 64)
}
