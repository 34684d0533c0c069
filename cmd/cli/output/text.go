package output

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// OneLine joins the lines of a text from outside, such as a CA's error, so that they cannot pose as lines of the CLI.
func OneLine(text string) string {
	isControl := func(r rune) bool { return r <= ' ' || (r >= 0x7f && r <= 0x9f) }
	return strings.Join(strings.FieldsFunc(text, isControl), " ")
}

// ExactKey returns the bytes of a key that the API has listed as text, and in base64 if it is not UTF-8.
func ExactKey(text, encoded string) string {
	key, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(key) == 0 {
		return text
	}
	return string(key)
}

// Details is a description with one labeled value per line. Empty values are omitted.
type Details struct{ text strings.Builder }

// Add adds a line, unless the value is empty.
func (d *Details) Add(label, value string) {
	if value != "" {
		_, _ = Printf(&d.text, "%-10s %s\n", label, OneLine(value))
	}
}

// String returns the lines.
func (d *Details) String() string { return d.text.String() }

// Print writes the lines.
func (d *Details) Print(w io.Writer) error {
	_, err := io.WriteString(w, d.text.String())
	return err
}

// Labeled returns a line for each label and its value, with the values in a column. It omits empty values.
func Labeled(width int, lines [][2]string) string {
	var text strings.Builder
	for _, line := range lines {
		if line[1] != "" {
			_, _ = Printf(&text, "%-*s%s\n", width, line[0], line[1])
		}
	}
	return text.String()
}

// InstanceIDLength is the length of an instance's ID, which is a ULID.
const InstanceIDLength = 26

// ShortIDLength is how much commands show of an ID's end. Instances that are launched together share the beginning.
const ShortIDLength = 6

// ShortID returns the end of an instance's ID, which is what commands show of it.
func ShortID(id string) string { return id[max(0, len(id)-ShortIDLength):] }

// Dash returns a text, or a dash in place of an empty one.
func Dash(s string) string { return cmp.Or(s, "-") }

// Pairs returns "a=1,b=2", sorted by key.
func Pairs(pairs map[string]string) string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		parts = append(parts, key+"="+pairs[key])
	}
	return strings.Join(parts, ",")
}

// Limit formats an amount with its unit; a dash for 0, which means unlimited.
func Limit(v float64, unit string) string {
	if v == 0 {
		return "-"
	}
	return strconv.FormatFloat(v, 'g', -1, 64) + unit
}

// PlainWord is a word that means itself in every shell.
var PlainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWord quotes a word that a shell would change, such as $PORT.
func ShellWord(word string) string {
	if PlainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// SizeChange returns "3 → 5", or "3" if the size stays.
func SizeChange(from, to int) string {
	if from == to {
		return strconv.Itoa(from)
	}
	return fmt.Sprintf("%d → %d", from, to)
}

// Decimal formats a number without an exponent, rounded to six decimals.
func Decimal(v float64) string { return strconv.FormatFloat(math.Round(v*1e6)/1e6, 'f', -1, 64) }
