package keyserver

import (
	"bytes"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
)

// appendValues appends the values in the valid JSON of a write's field. They point into it.
func appendValues(values []durablekeys.Value, object []byte) ([]durablekeys.Value, error) {
	switch {
	case isNull(object) || isEmptyArray(object): // PHP writes an empty object as []
		return values, nil
	case object[0] != '{':
		return nil, invalid("the values must be an object, not %.64s", object).WithHint(writeHint)
	}

	for name, value := range members(object) {
		switch {
		case len(values) == durablekeys.MaxChanges: // the store would refuse it too, but only after millions were decoded
			return nil, fsm.Errorf(fsm.TooLarge, "", "", "the write has more than %d values", durablekeys.MaxChanges)
		case durablekeys.HasUnpairedSurrogate(name):
			return nil, invalid("the name %.64s is not valid Unicode: it has an unpaired surrogate", name).
				WithHint("cut texts between characters, not within an emoji")
		case isNull(value):
			value = nil
		}
		values = append(values, durablekeys.Value{Name: unquote(name), JSON: value})
	}
	return values, nil
}

// sortValues puts values in the order of their names, and refuses a name that occurs twice.
func sortValues(values []durablekeys.Value) error {
	slices.SortFunc(values, func(a, b durablekeys.Value) int { return strings.Compare(a.Name, b.Name) })
	for k := 1; k < len(values); k++ {
		if values[k].Name == values[k-1].Name {
			return invalid("the write has the name %.64q twice", values[k].Name)
		}
	}
	return nil
}

// copyValues copies values byte for byte, unless no read could return them. Then it removes white space and needless escapes,
// so that a read which a client has encoded again fits into a write, and into the next read.
func copyValues(values []durablekeys.Value) []durablekeys.Value {
	total, largest := 0, 0
	for _, v := range values {
		total += len(v.Name) + len(v.JSON)
		largest = max(largest, len(v.JSON))
	}
	isReadable := total <= durablekeys.MaxRead && largest <= durablekeys.MaxValue

	copies := make([]durablekeys.Value, len(values))
	for k, v := range values {
		if isReadable || v.JSON == nil {
			v.JSON = bytes.Clone(v.JSON)
		} else {
			v.JSON = durablekeys.Shorten(v.JSON)
		}
		copies[k] = v
	}
	return copies
}

func isEmptyArray(value []byte) bool {
	return value[0] == '[' && len(bytes.TrimSpace(value[1:len(value)-1])) == 0
}

// members yields the quoted names and the values of a valid JSON object, as they are written.
func members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		var name []byte
		start, depth := 1, 0
		for at := 1; at < len(object); at++ {
			switch c := object[at]; {
			case c == '"':
				at = endOfString(object, at)
			case c == '{' || c == '[':
				depth++
			case depth > 0 && (c == '}' || c == ']'):
				depth--
			case depth > 0:
			case c == ':':
				name = bytes.TrimSpace(object[start:at])
				start = at + 1
			case name != nil && (c == ',' || c == '}'):
				if !yield(name, bytes.TrimSpace(object[start:at])) {
					return
				}
				start = at + 1
			}
		}
	}
}

// endOfString returns the position of the quote that ends a string of valid JSON.
func endOfString(text []byte, start int) int {
	at := start + 1
	for text[at] != '"' {
		if text[at] == '\\' {
			at++
		}
		at++
	}
	return at
}

// unquote returns the text of a valid JSON string.
func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}

	var text string
	_ = json.Unmarshal(quoted, &text) // it is valid
	return text
}
