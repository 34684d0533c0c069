package loadcsv

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

var errNoTimes = errors.New("the rows have no times")

// count refuses a text that is past a limit before its times and numbers are parsed, which costs
// several times as much. It returns the text for a second reading.
func (t *rows) count(text io.Reader) (io.Reader, error) {
	var held spool
	var timed, timeless, firstExcess int

	err := t.eachRecord(io.TeeReader(text, &held), func(row record) error {
		if strings.ContainsAny(row.cell(t.timeColumn), "0123456789") {
			timed++
		} else {
			timeless++
		}
		if timed > t.maxRows && firstExcess == 0 {
			firstExcess = row.line
		}

		switch {
		case timed > t.maxRows+maxFooter: // a footer may have digits too
			return t.tooManyRows(firstExcess)
		case timeless > maxFooter: // the second reading says what is wrong with them
			return errNoTimes
		}
		return nil
	})
	if err != nil && !errors.Is(err, errNoTimes) {
		return nil, err
	}
	return io.MultiReader(append(held, text)...), nil
}

func (t *rows) tooManyRows(line int) error {
	return t.fail(line, fmt.Sprintf("at most %d rows are allowed", t.maxRows), "export a shorter range, a longer interval or fewer metrics")
}

// spool keeps a text in blocks, so that it grows without copying and is freed as it is read again.
type spool []io.Reader

// Write implements [io.Writer].
func (s *spool) Write(p []byte) (int, error) {
	const blockSize = 32 << 10

	var last *bytes.Buffer
	if len(*s) > 0 {
		last, _ = (*s)[len(*s)-1].(*bytes.Buffer)
	}
	if last == nil || last.Available() < len(p) {
		last = bytes.NewBuffer(make([]byte, 0, blockSize))
		*s = append(*s, last)
	}
	return last.Write(p)
}

// eachRecord visits the records that are not skipped.
func (t *rows) eachRecord(text io.Reader, visit func(record) error) error {
	limited := &recordLimit{Reader: text}
	in := newCSVReader(limited, t.separator)
	in.ReuseRecord = true
	above := t.sample[0].line - 1

	for records, line := 0, above; ; records++ {
		limited.used = 0
		cells, err := in.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			return t.fail(above+bad.StartLine, "a quote is misplaced or never closed", `put the whole cell in quotes, and write a quote within it as ""`)
		}
		if errors.Is(err, errLongRecord) {
			return t.fail(line+1, fmt.Sprintf("no row ends within %d KiB", 2*MaxLine>>10), "close the quote, or remove the empty lines")
		}
		if err != nil {
			return err
		}

		line, _ = in.FieldPos(0)
		line += above
		if records == maxRecords {
			return t.fail(line, fmt.Sprintf("at most %d rows are allowed, including those that are skipped", maxRecords), "remove the rows that are not needed")
		}

		row := record{cells: cells, line: line}
		if !trimCells(cells) || t.isSkipped(row) {
			continue
		}
		if err := visit(row); err != nil {
			return err
		}
	}
}

// isSkipped is true of a comment, a repeated header and a row of another series.
func (t *rows) isSkipped(row record) bool {
	isComment := strings.HasPrefix(row.cells[0], "#") && t.timeColumn == 0
	isOther := t.whereColumn >= 0 && row.cell(t.whereColumn) != t.whereText
	return isComment || isOther || slices.Equal(row.cells, t.header.cells)
}

var errLongRecord = errors.New("the record is too long")

// recordLimit bounds a record that spans lines, for each cell of which encoding/csv would allocate.
type recordLimit struct {
	io.Reader
	used int
}

// Read implements [io.Reader].
func (l *recordLimit) Read(p []byte) (int, error) {
	if l.used > 2*MaxLine {
		return 0, errLongRecord
	}

	n, err := l.Reader.Read(p)
	l.used += n
	return n, err
}
