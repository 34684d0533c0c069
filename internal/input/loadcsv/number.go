package loadcsv

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// number is the reading of a cell.
type number struct {
	value float64
	// decimal is the decimal mark that the cell proves the file to use, or 0.
	decimal byte
	// open is the mark of a cell such as 1,234, or 0. The value is then 1234, and 1000 times too large if the mark is decimal.
	open byte
	// formatted says that the cell has a unit or a multiplier.
	formatted bool
}

// isMissing is true of what tools write for an unknown value.
func isMissing(cell string) bool {
	if startsWithDigit(cell) {
		return false
	}

	switch strings.ToLower(cell) {
	case "", "nan", "-nan", "null", "nil", "none", "undefined", "no data", "na", "n/a", "<na>", `\n`, "-", "--", "–", "—",
		"#n/a", "#nv", "#div/0!":
		return true
	}
	return false
}

func isNumber(cell string) bool {
	_, ok := parseNumber(cell)
	return ok
}

// parseNumber reads a number with any decimal mark and thousands separator, and with Grafana's suffixes.
func parseNumber(cell string) (number, bool) {
	if cell == "" || (!isDigit(cell[0]) && !strings.Contains("+-.,", cell[:1])) {
		return number{}, false
	}

	if isDigit(cell[len(cell)-1]) {
		return parseDigits(cell)
	}

	last := strings.LastIndexAny(cell, "0123456789")
	suffix := cell[last+1:]
	if last < 0 || suffix == "." || strings.ContainsAny(cell, "xX") {
		return parseDigits(cell)
	}

	exponent, known := parseSuffix(strings.TrimFunc(suffix, unicode.IsSpace))
	n, ok := parseDigits(cell[:last+1])
	if exponent > 0 { // in decimal, so that 1.1 K is exactly 1100
		n.value, _ = strconv.ParseFloat(strconv.FormatFloat(n.value, 'f', -1, 64)+"e"+strconv.Itoa(exponent), 64)
	}
	n.formatted = true
	return n, ok && known
}

// parseSuffix returns the power of ten of a suffix such as "K req/s". It knows only the units that need
// no conversion: percent, in which Paceline measures cpu and memory, and rates per second.
func parseSuffix(suffix string) (exponent int, ok bool) {
	for _, unit := range []string{"%", "req/s", "reqps", "rps", "ops/s", "ops", "c/s", "cps", "msg/s", "evt/s", "/s"} {
		if rest, found := strings.CutSuffix(suffix, unit); found {
			suffix = strings.TrimSpace(rest)
			break
		}
	}

	switch suffix {
	case "":
		return 0, true
	case "k", "K":
		return 3, true
	case "M", "Mil":
		return 6, true
	case "G", "Bil":
		return 9, true
	}
	return 0, false
}

// parseDigits reads a number without a suffix.
func parseDigits(text string) (number, bool) {
	var n number
	whole, fraction := text, ""

	if at := strings.LastIndexAny(text, ".,"); at >= 0 {
		mark, before, after := text[at], text[:at], text[at+1:]
		lead := strings.TrimLeft(before, "+-")
		switch {
		case strings.IndexByte(before, mark) >= 0:
			n.decimal = otherMark(mark)
		case len(after) == 3 && allDigits(after) && len(lead) <= 3 && allDigits(lead) && lead[0] != '0':
			n.open = mark
		default:
			n.decimal = mark
			whole, fraction = before, "."+after
		}
	}

	if strings.ContainsFunc(whole, isGroupMark) {
		whole = ungroup(whole)
		if whole == "" {
			return n, false
		}
	}

	var err error
	n.value, err = strconv.ParseFloat(whole+fraction, 64)
	return n, err == nil && !math.IsInf(n.value, 0) && !math.IsNaN(n.value)
}

func otherMark(mark byte) byte { return '.' + ',' - mark }

func allDigits(text string) bool {
	for k := range len(text) {
		if !isDigit(text[k]) {
			return false
		}
	}
	return text != ""
}

func isGroupMark(c rune) bool {
	return c == ',' || c == '.' || c == '\'' || c == '’' || c == ' ' || c == '\u00a0' || c == '\u202f' || c == '\u2009'
}

// ungroup removes thousands separators. It returns "" unless they are all alike and in their
// places; India has groups of two before the last one.
func ungroup(text string) string {
	mark, _ := utf8.DecodeRuneInString(text[strings.IndexFunc(text, isGroupMark):])
	groups := strings.Split(text, string(mark))

	for k, group := range groups {
		fits := len(group) == 3 || (len(group) == 2 && mark == ',' && k < len(groups)-1)
		if k == 0 {
			group = strings.TrimLeft(group, "+-")
			fits = len(group) <= 3
		}
		if !fits || !allDigits(group) {
			return ""
		}
	}
	return strings.Join(groups, "")
}

// example is the first cell of some kind. Its line is 0 if there is none.
type example struct {
	text string
	line int
}

func (e *example) keep(text string, line int) {
	if e.line == 0 {
		*e = example{text, line}
	}
}

// column is the values of one column of the file.
type column struct {
	index  int
	name   string
	values []float64
	open   []byte // number.open for each value

	point, comma, firstOpen, formatted example
}

// add appends a cell's value, and reports whether it is one.
func (c *column) add(cell string, line int) bool {
	n := number{value: math.NaN()}
	if !isMissing(cell) {
		var ok bool
		n, ok = parseNumber(cell)
		if !ok || n.value < 0 || n.value > maxValue {
			return false
		}
	}

	switch {
	case n.decimal == '.':
		c.point.keep(cell, line)
	case n.decimal == ',':
		c.comma.keep(cell, line)
	case n.open != 0:
		c.firstOpen.keep(cell, line)
	}
	if n.formatted && strings.ContainsAny(cell, "kKMGB") {
		c.formatted.keep(cell, line)
	}

	c.values = append(c.values, n.value)
	c.open = append(c.open, n.open)
	return true
}

// settleNumbers gives the open values their reading.
func (t *rows) settleNumbers() error {
	columns := append([]*column{&t.seconds}, t.columns...)

	var point, comma, formatted example
	for _, c := range columns {
		point, comma, formatted = cmp.Or(point, c.point), cmp.Or(comma, c.comma), cmp.Or(formatted, c.formatted)
	}
	if formatted.line > 0 {
		t.note("values such as %s are rounded; for exact ones, export the data without formatting", quote(formatted.text))
	}

	for _, c := range columns {
		mark, err := t.decimalMark(c, provenMark(point, comma))
		if err != nil {
			return err
		}

		for k, open := range c.open {
			if open != 0 && open == mark {
				c.values[k] /= 1000 // of two exact numbers, so it rounds as parsing does
			}
		}
	}
	return nil
}

// provenMark returns the decimal mark if there are examples of exactly one.
func provenMark(point, comma example) byte {
	switch {
	case point.line > 0 && comma.line == 0:
		return '.'
	case comma.line > 0 && point.line == 0:
		return ','
	}
	return 0
}

// decimalMark returns the mark of a column: by the option, its other cells, or the other columns.
func (t *rows) decimalMark(c *column, ofFile byte) (byte, error) {
	if t.Decimal != "" {
		mark, contrary := byte('.'), c.comma
		if t.Decimal == "comma" {
			mark, contrary = ',', c.point
		}
		if contrary.line > 0 {
			return 0, t.fail(contrary.line, quote(contrary.text)+" does not fit "+t.option("decimal", t.Decimal), "correct the value or the option")
		}
		return mark, nil
	}

	if c.point.line > 0 && c.comma.line > 0 {
		cause := fmt.Sprintf("%s implies a decimal comma, but %s on line %d implies a decimal point", quote(c.comma.text), quote(c.point.text), c.point.line)
		return 0, t.fail(c.comma.line, cause, "write all values of the column alike")
	}

	mark := cmp.Or(provenMark(c.point, c.comma), ofFile)
	if mark != 0 || c.firstOpen.line == 0 {
		return mark, nil
	}

	// Between commas, a point is decimal, as in the files that Paceline writes.
	if t.separator == ',' && !strings.Contains(string(c.open), ",") {
		t.note("%s on line %d was read with a decimal point; if the point separates thousands, add %s, or else %s to end this note",
			quote(c.firstOpen.text), c.firstOpen.line, t.option("decimal", "comma"), t.option("decimal", "point"))
		return '.', nil
	}
	return 0, t.fail(c.firstOpen.line, quote(c.firstOpen.text)+" may have a decimal mark or a thousands separator, and no other value settles it",
		"name the decimal mark with "+t.option("decimal", "point")+" or "+t.option("decimal", "comma"))
}
