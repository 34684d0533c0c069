package job

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// folder computes over the values of shards.
type folder struct {
	spec      *Spec
	value, by []string // what the pointers name
	doc       document
	out       *Partial
}

func newFolder(s *Spec, out *Partial) *folder {
	return &folder{
		spec: s, out: out, doc: document{dec: new(jsontext.Decoder)},
		value: slices.Collect(jsontext.Pointer(s.Value).Tokens()), by: slices.Collect(jsontext.Pointer(s.By).Tokens()),
	}
}

// lookEach is after how many values a look at the context is due.
const lookEach = 1024

// shard takes all values of a shard. After an error the result is worth nothing.
func (f *folder) shard(ctx context.Context, s *store.Frozen) (err error) {
	s.ScanPrefix(f.spec.Prefix, func(e *store.Entry) bool {
		if f.out.Keys++; f.out.Keys%lookEach == 0 {
			err = ctx.Err()
		}
		if err == nil {
			err = f.entry(e)
		}
		return err == nil
	})
	return err
}

// entry adds a value to the result, skips it, or fails the job.
func (f *folder) entry(e *store.Entry) error {
	number, group, flaw := f.extract(e.Value)
	switch {
	case flaw == nil:
	case flaw.isAbsent || f.spec.SkipInvalid:
		f.out.skip(e.Key, flaw.reason)
		return nil
	default:
		return fsm.Errorf(fsm.Invalid, "", "", "key %.60q: %s", e.Key, flaw.reason).
			WithHint("fix the value, select other keys with --prefix, or skip such values with --skip-invalid (API: skipInvalid)")
	}

	t, err := f.out.group(f.spec, group)
	if err == nil {
		t.add(f.spec, Value{Key: e.Key, Value: number})
	}
	return err
}

// flaw is why a value has no place in the result. The reason never quotes the value.
type flaw struct {
	reason string
	// isAbsent is set if a field is missing or null. That is usual in a keyspace with several kinds of values.
	isAbsent bool
}

// extract returns the number in a value, and the name of its group.
func (f *folder) extract(value string) (number float64, group string, _ *flaw) {
	s := f.spec
	if s.Reduce == Count && s.Value == "" && s.By == "" {
		return 0, "", nil
	}
	if !f.doc.read(value) {
		return 0, "", &flaw{reason: "it is not JSON"}
	}

	found, bad := f.doc.find(f.value)
	if bad != nil {
		return 0, "", bad
	}
	if s.Reduce != Count || found == nil { // a count accepts any type, also null
		if number, bad = numberOf(found, cmp.Or(s.Value, "the value")); bad != nil {
			return 0, "", bad
		}
	}
	if s.By == "" {
		return number, "", nil
	}

	if found, bad = f.doc.find(f.by); bad != nil {
		return 0, "", bad
	}
	group, bad = groupOf(found, s.By)
	return number, group, bad
}

var kindNames = map[jsontext.Kind]string{'"': "a string", '0': "a number", 't': "a boolean", 'f': "a boolean", '{': "an object", '[': "a list"}

// absence returns the flaw of a field that is missing or null; nil for any other.
func absence(v jsontext.Value, field string) *flaw {
	switch {
	case v == nil:
		return &flaw{reason: "it has no " + field, isAbsent: true}
	case v.Kind() == 'n':
		return &flaw{reason: field + " is null", isAbsent: true}
	}
	return nil
}

// numberOf returns the number in a field.
func numberOf(v jsontext.Value, field string) (float64, *flaw) {
	if absent := absence(v, field); absent != nil {
		return 0, absent
	}
	if v.Kind() != '0' {
		return 0, &flaw{reason: field + " is " + kindNames[v.Kind()] + ", not a number"}
	}

	number, err := strconv.ParseFloat(string(v), 64)
	if err != nil {
		return 0, &flaw{reason: field + " is too large for a 64-bit floating-point number"}
	}
	return number, nil
}

// groupOf returns the name of the group that a field selects.
func groupOf(v jsontext.Value, field string) (string, *flaw) {
	if absent := absence(v, field); absent != nil {
		return "", absent
	}

	switch v.Kind() {
	case '{', '[':
		return "", &flaw{reason: field + " is " + kindNames[v.Kind()] + ", not a string, a number or a boolean"}
	case '"':
		var err error
		if v, err = jsontext.AppendUnquote(nil, v); err != nil {
			return "", &flaw{reason: field + " is not valid UTF-8"}
		}
	}
	if len(v) > maxGroupName {
		return "", &flaw{reason: fmt.Sprintf("%s is longer than %d bytes", field, maxGroupName)}
	}
	return string(v), nil
}

// document is a JSON text in which single values are found. Nothing else of it is decoded.
type document struct {
	raw []byte
	dec *jsontext.Decoder
}

// read takes a text, and reports whether it is JSON.
func (d *document) read(text string) bool {
	d.raw = append(d.raw[:0], text...)
	return jsontext.Value(d.raw).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// find returns what a path leads to; nil for nothing. It is valid until the next call. A value on the way that cannot have
// the next member, such as JSON inside a string, is a flaw.
func (d *document) find(path []string) (jsontext.Value, *flaw) {
	d.dec.Reset(bytes.NewBuffer(d.raw), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for depth, name := range path {
		// A keyspace may have counters and names beside its objects.
		isOtherKindOfValue := depth == 0 && !bytes.HasPrefix(d.raw, []byte(`"{`))
		if kind := d.dec.PeekKind(); !mayHave(kind, name) && !isOtherKindOfValue {
			return nil, &flaw{reason: fieldName(path[:depth]) + " is " + kindNames[kind] + ", not an object"}
		}
		if !d.enter(name) {
			return nil, nil
		}
	}

	v, err := d.dec.ReadValue()
	if err != nil { // the path leads behind the end of a list
		return nil, nil
	}
	return v, nil
}

// mayHave reports whether a kind of value is right for a path that continues with a name. Null counts as absent.
func mayHave(kind jsontext.Kind, name string) bool {
	isIndex := strings.Trim(name, "0123456789") == ""
	return kind == '{' || kind == 'n' || (kind == '[' && isIndex)
}

func fieldName(path []string) string {
	var pointer jsontext.Pointer
	for _, name := range path {
		pointer = pointer.AppendToken(name)
	}
	return cmp.Or(string(pointer), "the value")
}

// enter goes to a member of the object or list that comes next.
func (d *document) enter(name string) bool {
	kind := d.dec.PeekKind()
	if kind != '{' && kind != '[' {
		return false
	}
	_, _ = d.dec.ReadToken() // the text is JSON
	if kind == '[' {
		n, err := strconv.ParseUint(name, 10, 31)
		if err != nil || strconv.FormatUint(n, 10) != name {
			return false
		}
		for ; n > 0 && d.dec.PeekKind() != ']'; n-- {
			_ = d.dec.SkipValue()
		}
		return d.dec.PeekKind() != ']'
	}
	for d.dec.PeekKind() != '}' {
		token, err := d.dec.ReadToken()
		if err != nil || token.String() == name {
			return err == nil
		}
		_ = d.dec.SkipValue()
	}
	return false
}
