package job

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"slices"
	"strconv"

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

func (f *folder) entry(e *store.Entry) error {
	s, name, v := f.spec, "", Value{Key: e.Key}
	if s.Reduce != Count || s.Value != "" || s.By != "" {
		if !f.doc.read(e.Value) {
			f.out.skip(e.Key, "it is not JSON")
			return nil
		}
		found := f.doc.find(f.value)
		if found == nil {
			f.out.skip(e.Key, "it has no "+s.Value)
			return nil
		}
		if s.Reduce != Count {
			var err error
			if v.Value, err = strconv.ParseFloat(string(found), 64); found.Kind() != '0' || err != nil {
				f.out.skip(e.Key, cmp.Or(s.Value, "the value")+" is not a number")
				return nil
			}
		}
		if s.By != "" {
			var ok bool
			if name, ok = text(f.doc.find(f.by)); !ok {
				f.out.skip(e.Key, "it has no short string or number at "+s.By)
				return nil
			}
		}
	}
	t, err := f.out.group(s, name)
	if err == nil {
		t.add(s, v)
	}
	return err
}

// text returns what a value is called that others are grouped by.
func text(v jsontext.Value) (name string, ok bool) {
	switch v.Kind() {
	case '"':
		raw, err := jsontext.AppendUnquote(nil, v)
		return string(raw), err == nil && len(raw) <= maxGroupName
	case '0', 't', 'f':
		return string(v), len(v) <= maxGroupName
	}
	return "", false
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

// find returns what a path leads to; nil for nothing. It is valid until the next call.
func (d *document) find(path []string) jsontext.Value {
	d.dec.Reset(bytes.NewBuffer(d.raw), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for _, name := range path {
		if !d.enter(name) {
			return nil
		}
	}
	v, err := d.dec.ReadValue()
	if err != nil { // the path leads behind the end of a list
		return nil
	}
	return v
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
