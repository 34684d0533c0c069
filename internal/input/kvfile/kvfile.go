// Package kvfile reads the input of `paceline kv import`: JSON objects, usually one per line.
//
// It is stricter than encoding/json, which would lose data silently: that ignores unknown fields
// and null, lets the last of two fields win, and replaces half of a surrogate pair.
package kvfile

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// MaxValue is the size of the largest value, as in the store.
	MaxValue = 1 << 20
	// MaxObject is the size of the largest object. JSON may spend six bytes on each byte of a value.
	MaxObject = 7 << 20
)

// ErrIncomplete is the cause of errors about input that has valid keys, but not all of its export.
var ErrIncomplete = errors.New("the export is incomplete")

// Entry is a key with its value.
type Entry struct {
	Key   string
	Value []byte
	// ExpiresAt is zero for a key that does not expire.
	ExpiresAt time.Time
	// Line is where its object begins.
	Line int
}

// Reader reads entries, and refuses a key that it has read before. The begin and end marks of an export are optional, and checked if present.
type Reader struct {
	name    string
	scanner *scanner
	seen    *seenKeys // nil if repeated keys are not looked for

	hasObjects bool
	isInExport bool
	// isInFirstExport is set inside an export that begins the input. An export has no key twice.
	isInFirstExport bool
	keys            int // since the last end mark
}

// NewReader reads r, which errors call by its name.
func NewReader(r io.Reader, name string) *Reader {
	return &Reader{name: name, scanner: newScanner(r, name), seen: newSeenKeys()}
}

// SkipRepeatCheck saves the memory for the keys of an input that another reader has checked.
func (r *Reader) SkipRepeatCheck() { r.seen = nil }

// Next returns the next entry, io.EOF, or a [textfile.Error].
func (r *Reader) Next() (Entry, error) {
	for {
		o, err := r.scanner.object()
		isWhole := r.hasObjects && !r.isInExport
		switch {
		case errors.Is(err, io.EOF) && isWhole:
			return Entry{}, io.EOF
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return Entry{}, r.incomplete("the input is truncated after " + r.keysText())
		case err != nil:
			return Entry{}, err
		}

		isFirst := !r.hasObjects
		r.hasObjects = true
		if !o.has[fieldExport] {
			return r.entry(o)
		}
		if err := r.mark(o); err != nil {
			return Entry{}, err
		}
		r.isInFirstExport = isFirst && r.isInExport
	}
}

func (r *Reader) keysText() string { return format.Count(r.keys, "key") }

func (r *Reader) incomplete(cause string) error {
	return &textfile.Error{Name: r.name, Cause: cause, Remedy: "export the keyspace again", Err: ErrIncomplete}
}

func (r *Reader) mark(o *object) error {
	if o.has[fieldKey] || o.has[fieldKeyBase64] {
		return r.scanner.fail("the object is both a mark of an export and a key", `remove "export" from it`)
	}

	switch o.text[fieldExport] {
	case "begin":
		r.isInExport = true
	case "end":
		want, _ := strconv.Atoi(o.text[fieldKeys]) // an export of no keys omits it
		if want != r.keys {
			return r.incomplete(fmt.Sprintf("the input has %s, but the export had %d", r.keysText(), want))
		}
		r.isInExport = false
		r.keys = 0
	default:
		return r.scanner.fail(`"export" is neither "begin" nor "end"`, "export the keyspace again")
	}
	return nil
}

func (r *Reader) entry(o *object) (Entry, error) {
	fail := r.scanner.fail
	key, err := r.either(o, fieldKey, fieldKeyBase64)
	if err != nil {
		return Entry{}, err
	}
	value, err := r.either(o, fieldValue, fieldBase64)
	if err != nil {
		return Entry{}, err
	}

	// An export omits an empty value, but has a revision.
	isExported := r.isInExport || o.has[fieldRevision]
	hasValue := o.has[fieldValue] || o.has[fieldBase64]
	switch {
	case len(key) == 0:
		return Entry{}, fail("the object has no key", example)
	case !hasValue && (o.isNull[fieldValue] || o.isNull[fieldBase64]):
		return Entry{}, fail(`"value" is null`, `write "value":"" for an empty one`)
	case !hasValue && !isExported:
		return Entry{}, fail("the object has no value", `write "value":"" for an empty one`)
	case o.has[fieldKeys]:
		return Entry{}, fail(`"keys" belongs to the end mark of an export`, "remove it")
	case len(key) > fsm.MaxKey:
		return Entry{}, fail("the key is longer than the limit of "+format.ExactBytes(fsm.MaxKey), "shorten it")
	case len(value) > MaxValue:
		return Entry{}, fail("the value is larger than the limit of "+format.ExactBytes(MaxValue), "split it, or store it elsewhere")
	}

	e := Entry{Key: string(key), Value: value, Line: r.scanner.start}
	if o.has[fieldExpiresAt] {
		var isTime bool
		if e.ExpiresAt, isTime = units.ParseTime(o.text[fieldExpiresAt]); !isTime {
			return Entry{}, fail(`"expiresAt" is not a time with a zone`, timeRemedy)
		}
	}

	if r.seen != nil {
		if err := r.seen.add(r.name, e, r.isInFirstExport); err != nil {
			return Entry{}, err
		}
	}
	r.keys++
	return e, nil
}

// either returns the bytes that an object gives as text in one field, or as base64 in another.
func (r *Reader) either(o *object, plain, encoded int) ([]byte, error) {
	if o.text[encoded] == "" {
		return []byte(o.text[plain]), nil
	}
	if o.text[plain] != "" {
		return nil, r.scanner.fail(fmt.Sprintf("the object has both %q and %q", fieldNames[plain], fieldNames[encoded]), "remove one")
	}

	data, err := base64.StdEncoding.DecodeString(o.text[encoded])
	if err != nil {
		return nil, r.scanner.fail(fmt.Sprintf("%q is not valid base64", fieldNames[encoded]), fmt.Sprintf("use the standard alphabet with padding, or %q for text", fieldNames[plain]))
	}
	return data, nil
}

const (
	fieldKey = iota
	fieldKeyBase64
	fieldValue
	fieldBase64
	fieldExpiresAt
	fieldExport
	fieldRevision // this and the next are numbers
	fieldKeys
	fieldCount
)

var fieldNames = [fieldCount]string{"key", "keyBase64", "value", "base64", "expiresAt", "export", "revision", "keys"}

const timeRemedy = `write it as "2030-01-31T12:00:00Z"`

const consulRemedy = `for a file of "consul kv export", whose values are base64, use: jq -c '.[] | {key, base64: .value}'`

const example = `write one object per line, such as {"key":"a","value":"text"}`

// object is the fields of one JSON object.
type object struct {
	has    [fieldCount]bool
	isNull [fieldCount]bool // such a field counts as absent
	text   [fieldCount]string
}

// fieldOf ignores case, as releases did. It returns -1 for an unknown name.
func fieldOf(name string) int {
	return slices.IndexFunc(fieldNames[:], func(known string) bool { return strings.EqualFold(known, name) })
}
