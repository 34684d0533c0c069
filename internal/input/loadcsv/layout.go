package loadcsv

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
)

// The header must be within the head of the file.
const (
	headBytes = 4 * MaxLine
	headRows  = 100
)

const headerRemedy = "a file needs a header such as time,requests, then rows such as 2026-01-31 14:00:00,510"

// record is a row of the head that is not empty.
type record struct {
	cells        []string
	line, offset int
}

func (r record) cell(c int) string {
	if c < len(r.cells) {
		return r.cells[c]
	}
	return ""
}

// layout is the form of a file.
type layout struct {
	separator rune
	header    record   // on line 0, with empty cells, if the file has none
	sample    []record // the first rows of data
}

// readLayout finds the layout, and leaves the text at the first row of data.
func (r *reader) readLayout(text *bufio.Reader) (*layout, error) {
	peeked, err := text.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	head := string(peeked)
	if err == nil {
		head = head[:strings.LastIndexByte(head, '\n')+1]
	}
	if strings.HasPrefix(head, "{") || strings.HasPrefix(head, "[{") || strings.HasPrefix(head, "<") {
		return nil, r.fail(1, "this is JSON, HTML or XML, not CSV", "export the data as CSV")
	}

	l := findLayout(head)
	switch {
	case l == nil && strings.Count(strings.TrimSpace(head), "\n") == 0:
		return nil, r.fail(0, "it needs a header and at least 2 rows", headerRemedy)
	case l == nil:
		return nil, r.fail(1, fmt.Sprintf("no column of times with a column of values was found in the first %d rows", headRows), headerRemedy)
	case len(l.header.cells) > MaxColumns:
		return nil, r.fail(l.header.line, fmt.Sprintf("it has %d columns; at most %d are allowed", len(l.header.cells), MaxColumns), "export fewer series")
	}

	_, err = text.Discard(l.sample[0].offset)
	return l, err
}

// findLayout tries each way to find the header, the surest first, with each separator.
// Excel's line "sep=;" needs no rule of its own: it is a title.
func findLayout(head string) *layout {
	separators := []rune{',', ';', '\t', '|'}
	heads := make([][]record, len(separators))

	for _, find := range []func([]record) (header, data int){namedHeader, headerAboveTimes, anyNamedHeader} {
		for k, separator := range separators {
			if heads[k] == nil {
				heads[k] = splitHead(head, separator)
			}

			records := heads[k]
			header, data := find(records)
			switch {
			case data < 0:
			case header < 0:
				return &layout{separator, record{cells: make([]string, len(records[data].cells))}, records[data:]}
			default:
				return &layout{separator, records[header], records[data:]}
			}
		}
	}
	return nil
}

// namedHeader finds a header that names a time column, with a time below it.
// One row, such as of units, may lie between them.
func namedHeader(records []record) (header, data int) {
	for distance := 1; distance <= 2; distance++ {
		for k := 0; k+distance < len(records); k++ {
			if distance == 2 && slices.ContainsFunc(records[k+1].cells, isData) {
				continue
			}

			for c, name := range records[k].cells {
				below := records[k+distance].cell(c)
				if len(records[k].cells) > 1 && isTimeName(name) && (isTime(below) || isNumber(below)) {
					return k, k + distance
				}
			}
		}
	}
	return -1, -1
}

// isData is true of a cell that a row of units, such as "1/s", would not have.
func isData(cell string) bool { return isTime(cell) || (isNumber(cell) && cell != "1/s") }

// headerAboveTimes finds the first row of data, and takes the row above it. CloudWatch calls
// its time column "Label", and pandas leaves it without a name.
func headerAboveTimes(records []record) (header, data int) {
	for k, row := range records {
		if len(row.cells) < 2 || !slices.ContainsFunc(row.cells, isTime) {
			continue
		}

		// A title may have a time too, but the next row then has none in that place.
		c := slices.IndexFunc(row.cells, isTime)
		if k+1 == len(records) || !isTime(records[k+1].cell(c)) {
			continue
		}
		if c > 0 && !slices.ContainsFunc(row.cells, isNumber) && !slices.ContainsFunc(row.cells, isMissing) {
			continue
		}

		if k == 0 || len(records[k-1].cells) < 2 {
			return -1, k
		}
		if slices.ContainsFunc(records[k-1].cells, isNumber) && startsWithDigit(records[k-1].cell(c)) {
			return k - 2, k - 1 // a row of data with a bad time, which must not pass for a header
		}
		return k - 1, k
	}
	return -1, -1
}

// anyNamedHeader finds a header whatever follows, so that the error can name the bad time.
func anyNamedHeader(records []record) (header, data int) {
	for k := 0; k+1 < len(records); k++ {
		if len(records[k].cells) > 1 && slices.ContainsFunc(records[k].cells, isTimeName) {
			return k, k + 1
		}
	}
	return -1, -1
}

// splitHead returns the first records. Titles and headers often have quotes that CSV forbids;
// such a line is read leniently, and alone, so that it cannot swallow the lines below it.
func splitHead(head string, separator rune) []record {
	records := []record{}
	buffer := bufio.NewReader(nil)
	parse := func(text string, lazy bool) ([]string, int, error) {
		buffer.Reset(strings.NewReader(text))
		in := newCSVReader(buffer, separator)
		in.LazyQuotes = lazy
		cells, err := in.Read()
		return cells, int(in.InputOffset()), err
	}

	for offset, line, tried := 0, 1, 0; offset < len(head) && tried < headRows; {
		rest := head[offset:]
		if rest[0] == '\n' {
			offset++
			line++
			continue
		}

		cells, length, err := parse(rest[:min(len(rest), MaxLine+1)], false)
		if err != nil {
			first, _, _ := strings.Cut(rest, "\n")
			cells, _, _ = parse(first, true) // which accepts any line
			length = min(len(first)+1, len(rest))
		}
		if trimCells(cells) && !isComment(cells, records) {
			records = append(records, record{cells[:min(len(cells), 2*MaxColumns)], line, offset})
		}

		tried++
		offset += length
		line += strings.Count(rest[:length], "\n")
	}
	return records
}

// isComment is true of a line that begins with #, unless it may be the header, as in "# time,requests".
func isComment(cells []string, above []record) bool {
	isHeader := len(cells) > 1 && slices.ContainsFunc(cells, isTimeName) && !slices.ContainsFunc(above, func(r record) bool { return isTime(r.cells[0]) })
	return strings.HasPrefix(cells[0], "#") && !isHeader
}

func newCSVReader(text io.Reader, separator rune) *csv.Reader {
	in := csv.NewReader(text)
	in.Comma = separator
	in.FieldsPerRecord = -1
	in.TrimLeadingSpace = separator != '\t' // or it would skip empty cells
	return in
}

// trimCells removes the space around each cell, and reports whether any has text.
func trimCells(cells []string) (hasText bool) {
	for c, cell := range cells {
		cells[c] = strings.TrimFunc(cell, isBlank)
		hasText = hasText || cells[c] != ""
	}
	return hasText
}

// isBlank includes the invisible characters that come with joined files and with text from web pages.
func isBlank(c rune) bool { return unicode.IsSpace(c) || c == '\ufeff' || c == '\u200b' }

func startsWithDigit(text string) bool { return text != "" && isDigit(text[0]) }

func isDigit(c byte) bool { return c >= '0' && c <= '9' }
