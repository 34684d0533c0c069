// Package valuejson reads and writes the JSON of a durable key's values and alarm, for the storage protocol and for turns.
// It keeps values byte for byte.
package valuejson

import (
	"bytes"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// AppendValues appends the values in the valid JSON of a write's field. They point into it.
func AppendValues(values []durablekeys.Value, object []byte) ([]durablekeys.Value, error) {
	switch {
	case IsNull(object) || IsEmptyArray(object): // PHP writes an empty object as []
		return values, nil
	case object[0] != '{':
		return nil, invalid("the values must be an object, not %.64s", object).WithHint(`write them as in "values": {"high": 130}`)
	}

	for name, value := range Members(object) {
		switch {
		case len(values) == durablekeys.MaxChanges: // the store would refuse it too, but only after millions were decoded
			return nil, fsm.Errorf(fsm.TooLarge, "", "", "the write has more than %d values", durablekeys.MaxChanges)
		case durablekeys.HasUnpairedSurrogate(name):
			return nil, invalid("the name %.64s is not valid Unicode: it has an unpaired surrogate", name).
				WithHint("cut texts between characters, not within an emoji")
		case IsNull(value):
			value = nil
		}
		values = append(values, durablekeys.Value{Name: Unquote(name), JSON: value})
	}
	return values, nil
}

// SortValues puts values in the order of their names, and refuses a name that occurs twice.
func SortValues(values []durablekeys.Value) error {
	slices.SortFunc(values, func(a, b durablekeys.Value) int { return strings.Compare(a.Name, b.Name) })
	for k := 1; k < len(values); k++ {
		if values[k].Name == values[k-1].Name {
			return invalid("the write has the name %.64q twice", values[k].Name)
		}
	}
	return nil
}

// CopyValues copies values byte for byte, unless no read could return them. Then it removes white space and needless escapes,
// so that a read which a client has encoded again fits into a write, and into the next read.
func CopyValues(values []durablekeys.Value) []durablekeys.Value {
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

func invalid(format string, args ...any) *fsm.Error {
	return fsm.Errorf(fsm.Invalid, "", "", format, args...)
}
