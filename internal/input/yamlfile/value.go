package yamlfile

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Kind is the shape of a value.
type Kind uint8

// The kinds of values.
const (
	// Null is null, ~ or nothing at all.
	Null Kind = iota
	// Scalar is a text, a number or a switch. Which of them, only its field can say.
	Scalar
	// List has Items.
	List
	// Map has Fields.
	Map
)

// Value is a part of a file. Aliases share one Value, so it must not be changed.
type Value struct {
	Kind Kind
	// IsText says that quotes or a tag mark a scalar as text.
	IsText bool
	// Line is where the value begins.
	Line int
	// Text is a scalar or a YAML null as it was written, without quotes and escapes.
	Text   string
	Items  []*Value
	Fields []Field

	isJSON bool
	height int // the levels of lists and maps, its own included
	size   Size
}

// Field is an entry of a map.
type Field struct {
	Key   string
	Line  int
	Value *Value
}

// IsExtension reports whether the field is an x- key, which only holds values for aliases.
func (f Field) IsExtension() bool { return strings.HasPrefix(f.Key, "x-") }

// Get returns the value of a key, or nil.
func (v *Value) Get(key string) *Value {
	for _, f := range v.Fields {
		if f.Key == key {
			return f.Value
		}
	}
	return nil
}

// LineOf returns the line of a path such as links[0].group or links.0.group. If the value has
// only the beginning of the path, it returns the line of that and false.
func (v *Value) LineOf(path string) (line int, isExact bool) {
	line = v.Line
	for path != "" {
		next, at, rest := v.step(path)
		if next == nil {
			return line, false
		}
		v, line, path = next, at, strings.TrimPrefix(rest, ".")
	}
	return line, true
}

// isBlank reports whether nothing follows the value's colon, not even null.
func (v *Value) isBlank() bool { return v.Kind == Null && v.Text == "" && !v.isJSON }

// step follows the first part of a path. A key may contain dots, so the longest one counts.
func (v *Value) step(path string) (next *Value, line int, rest string) {
	if v.Kind == List {
		index, after, _ := strings.Cut(strings.TrimPrefix(path, "["), ".")
		n, err := strconv.Atoi(strings.TrimSuffix(index, "]"))
		if err != nil || n < 0 || n >= len(v.Items) {
			return nil, 0, ""
		}
		return v.Items[n], v.Items[n].Line, after
	}

	rest = path
	for _, f := range v.Fields {
		after, matches := strings.CutPrefix(path, f.Key)
		isWhole := after == "" || after[0] == '.' || after[0] == '['
		if matches && isWhole && len(after) < len(rest) {
			next, line, rest = f.Value, f.Line, after
		}
	}
	return next, line, rest
}

// Number reads a scalar as an int64, a uint64 or a finite float64. Leading zeros do not
// make it octal; only 0o, 0x and 0b change the base.
func (v *Value) Number() (number any, ok bool) {
	if v.Kind != Scalar || v.Text == "" || v.Text[0] == '_' {
		return nil, false
	}

	text := strings.ReplaceAll(v.Text, "_", "")
	base := 10
	if strings.ContainsAny(text, "xXoObB") {
		base = 0
	}

	if n, err := strconv.ParseInt(text, base, 64); err == nil {
		return n, true
	}
	if n, err := strconv.ParseUint(strings.TrimPrefix(text, "+"), base, 64); err == nil {
		return n, true
	}

	n, err := strconv.ParseFloat(text, 64)
	if err != nil || base != 10 || math.IsInf(n, 0) || math.IsNaN(n) {
		return nil, false
	}
	return n, true
}

// Guessed returns what becomes of a scalar or a null if its type is guessed from its looks, and it
// is then printed: 8 for 010, 22.1 for 22.10. Earlier releases read a node's file that way.
func (v *Value) Guessed() string {
	var guess any
	node := yaml.Node{Kind: yaml.ScalarNode, Value: v.Text}
	if v.IsText || node.Decode(&guess) != nil {
		return v.Text
	}
	return fmt.Sprint(guess)
}

// Describe names a value in a message.
func (v *Value) Describe() string {
	switch v.Kind {
	case Null:
		return "empty"
	case List:
		return "a list"
	case Map:
		return "key: value pairs"
	}
	return strconv.Quote(shorten(v.Text))
}

// shorten cuts what a message quotes from a file.
func shorten(text string) string {
	const most = 60

	count := 0
	for at := range text {
		count++
		if count > most {
			return text[:at] + "…"
		}
	}
	return text
}
