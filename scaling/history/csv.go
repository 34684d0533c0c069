package history

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The limits of a CSV file.
const (
	MaxCSVBytes = 32 << 20
	maxRows     = 500_000
	maxValues   = 4_000_000 // of all columns together, 32 MB
	maxLine     = 16 << 10
	maxMetrics  = 64
	maxValue    = 1e30
	maxStep     = time.Hour
)

const columnsHint = `the first column is "time" (RFC 3339) or "t_seconds"; the others are METRIC, peak(METRIC), mean(METRIC), size(desired) or size(serving)`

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

// ReadCSV reads what [Series.WriteCSV] writes, or some of its columns. It also reads a trace with the
// columns t_seconds and requests_per_second, as the metric "requests". A bad file gives an [fsm.Error].
func ReadCSV(r io.Reader) (*Series, error) {
	in := csv.NewReader(&boundedText{Reader: r})
	in.ReuseRecord, in.TrimLeadingSpace = true, true
	var p parser
	for take := p.header; ; take = p.row {
		fields, err := in.Read()
		if errors.Is(err, io.EOF) {
			return p.finish()
		}
		if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, badFile("has an error on line %d: %v", bad.Line, bad.Err)
		}
		if err != nil {
			return nil, badFile("cannot be read: %v", err)
		}
		if err := take(fields); err != nil {
			line, _ := in.FieldPos(0)
			return nil, badFile("has an error on line %d: %v", line, err)
		}
	}
}

func badFile(format string, args ...any) *fsm.Error {
	return fsm.Errorf(fsm.Invalid, "", "", "the CSV file "+format, args...)
}

// boundedText refuses a long file, and a long line, for each field of which encoding/csv would allocate.
type boundedText struct {
	io.Reader
	total, line int
	quoted      bool
}

// Read implements [io.Reader].
func (b *boundedText) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	for _, c := range p[:n] {
		b.quoted = b.quoted != (c == '"')
		if b.line++; c == '\n' && !b.quoted {
			b.line = 0
		}
	}
	if b.total += n; b.total > MaxCSVBytes {
		return 0, fmt.Errorf("it is larger than %d MiB; use a shorter range or a longer interval", MaxCSVBytes>>20)
	}
	if b.line > maxLine {
		return 0, fmt.Errorf("it has a line longer than %d KiB; %s", maxLine>>10, columnsHint)
	}
	return n, err
}

// parser builds a series from the rows of a file.
type parser struct {
	series   Series
	relative bool // the first column counts seconds
	columns  []*[]float64
	rows     int
	last     time.Time
}

func (p *parser) header(fields []string) error {
	first, given := strings.TrimPrefix(fields[0], "\ufeff"), fields[1:]
	if p.relative = first == "t_seconds"; !p.relative && first != "time" || len(given) == 0 {
		return fmt.Errorf("invalid header %.60q; %s", strings.Join(fields, ","), columnsHint)
	}
	if p.relative && given[0] == "requests_per_second" {
		given[0] = "requests"
	}
	metrics := map[string]bool{}
	for _, name := range given {
		if fsm.ValidMetric(name) {
			metrics[name] = true
		}
	}
	if len(metrics) > maxMetrics {
		return fmt.Errorf("it has %d metrics; at most %d are allowed", len(metrics), maxMetrics)
	}
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		p.series.Metrics = append(p.series.Metrics, Metric{Name: name})
	}
	names, columns := p.series.columns()
	for k, name := range given {
		c := slices.Index(names, name)
		if c < 0 {
			return fmt.Errorf("unknown column %.60q; %s", name, columnsHint)
		}
		if slices.Contains(given[:k], name) {
			return fmt.Errorf("column %q appears twice; remove one", name)
		}
		p.columns = append(p.columns, columns[c])
	}
	return nil
}

func (p *parser) row(fields []string) error {
	if most := min(maxRows, maxValues/(2+3*len(p.series.Metrics))); p.rows == most {
		return fmt.Errorf("at most %d rows are allowed; use a shorter range or a longer interval", most)
	}
	at, err := p.parseTime(fields[0])
	if err != nil {
		return err
	}
	switch step := at.Sub(p.last); {
	case p.rows == 0:
		p.series.Start = at
	case step <= 0:
		return fmt.Errorf("%.40s is not later than the previous row; sort the rows by time", fields[0])
	case p.rows == 1 && (step > maxStep || step%time.Second != 0):
		return fmt.Errorf("the rows are %s apart; the interval must be a whole number of seconds, at most 1h", step)
	case p.rows == 1:
		p.series.Step = step
	case step != p.series.Step:
		return fmt.Errorf("it is %s after the previous row, but earlier rows are %s apart; fill gaps with rows of empty values", step, p.series.Step)
	}
	p.rows, p.last = p.rows+1, at
	for c, field := range fields[1:] {
		v := math.NaN()
		if field != "" {
			if v, err = strconv.ParseFloat(field, 64); err != nil || !isLoad(v) {
				return fmt.Errorf("%.40q is not a number from 0 to 1e30; leave unknown values empty", field)
			}
		}
		*p.columns[c] = append(*p.columns[c], v)
	}
	return nil
}

func isLoad(v float64) bool { return v >= 0 && v <= maxValue }

func (p *parser) parseTime(field string) (time.Time, error) {
	if p.relative {
		seconds, err := strconv.ParseUint(field, 10, 32)
		if err != nil {
			return time.Time{}, fmt.Errorf("%.40q is not a whole number of seconds", field)
		}
		return time.Unix(int64(seconds), 0), nil
	}
	at, err := time.Parse(time.RFC3339, field)
	if err != nil {
		return at, fmt.Errorf("%.40q is not a time such as 2026-01-31T14:00:00Z", field)
	}
	return at, nil
}

// finish adds the columns that the file has left out.
func (p *parser) finish() (*Series, error) {
	s := &p.series
	if p.rows < 2 {
		return nil, badFile("needs a header and at least 2 rows; %s", columnsHint)
	}
	if p.relative {
		s.Start = time.Time{}
	}
	_, columns := s.columns()
	for _, column := range columns {
		if *column == nil {
			*column = unknown(p.rows)
		}
	}
	for _, m := range s.Metrics {
		for k, total := range m.Total {
			if !(m.Peak[k] >= total) {
				m.Peak[k] = total
			}
		}
	}
	return s, nil
}
