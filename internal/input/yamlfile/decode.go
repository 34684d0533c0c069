package yamlfile

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// Decoder turns the documents of one file into the JSON form of the API's types.
type Decoder struct {
	// Name is what messages call the file.
	Name string
	// Strict refuses unknown fields and values of the wrong type. Otherwise they pass, for
	// a node to judge: it may know newer fields, and reports all mistakes at once.
	Strict bool
	// Ignored is a key at the top of a document that Strict accepts, although the type lacks it.
	Ignored string

	// Explanations say, by field, what is wrong with values that the last Decode let pass. A node
	// will refuse them, but cannot name the units, the syntax and the habits that only files have.
	Explanations map[string]string
	// Blanks are the fields that the last Decode found without a value, and took for null.
	Blanks []Blank

	shapes map[reflect.Type]map[string]reflect.Type
}

// Blank is a field with nothing after its colon.
type Blank struct {
	// Field is its path, as in "service.limits".
	Field string
	Line  int
}

// Decode returns a document as the fields of a struct type. Text fields get what was written,
// values with units are converted, and x- keys are left out. Nothing is shared with the document.
func (d *Decoder) Decode(doc *Value, t reflect.Type) (map[string]any, error) {
	d.Explanations, d.Blanks = nil, nil
	return d.object(doc, t, place{line: doc.Line})
}

// place is where a value is used. With an alias, that is not where it is written.
type place struct {
	parent *place
	key    string // of the field, also for the items of its list
	line   int
}

func (p place) String() string {
	if p.parent == nil || p.parent.parent == nil {
		return shorten(p.key)
	}
	return p.parent.String() + "." + shorten(p.key)
}

func (d *Decoder) mistake(at place, cause, remedy string) error {
	return &textfile.Error{Name: d.Name, Line: at.line, Cause: at.String() + " " + cause, Remedy: remedy}
}

// explain refuses a field if the decoder is strict, and otherwise keeps the reason.
func (d *Decoder) explain(at place, cause, remedy string) error {
	if d.Strict {
		return d.mistake(at, cause, remedy)
	}

	if remedy != "" {
		cause += "; " + remedy
	}
	if d.Explanations == nil {
		d.Explanations = map[string]string{}
	}
	d.Explanations[at.String()] = cause
	return nil
}

// value converts a value for a field of type t, which is nil if the field is unknown.
func (d *Decoder) value(v *Value, t reflect.Type, at place) (any, error) {
	if t == nil || v.Kind == Null {
		return untyped(v), nil
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	isText := t.Kind() == reflect.String || reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
	switch {
	case v.Kind == Scalar:
		return d.scalar(v, t, isText, at)
	case isText:
	case v.Kind == Map && t.Kind() == reflect.Struct:
		return d.object(v, t, at)
	case v.Kind == Map && t.Kind() == reflect.Map:
		return d.entries(v, t.Elem(), at)
	case v.Kind == List && t.Kind() == reflect.Slice:
		return d.list(v, t.Elem(), at)
	case v.Kind == List && t == reflect.TypeFor[map[string]string]():
		return untyped(v), d.explain(at, "must be key: value pairs, not a list", `write "NAME: value" on each line, without a dash, instead of "- NAME=value"`)
	}
	return d.misfit(v, t, isText, at)
}

// misfit handles a value that does not have the type of its field.
func (d *Decoder) misfit(v *Value, t reflect.Type, isText bool, at place) (any, error) {
	if !d.Strict {
		return untyped(v), nil
	}

	want := "a whole number"
	switch kind := t.Kind(); {
	case isText:
		want = "a single value"
	case kind == reflect.Struct, kind == reflect.Map:
		want = "key: value pairs"
	case kind == reflect.Slice:
		want = "a list"
	case kind == reflect.Bool:
		want = "true or false"
	case kind == reflect.Float64:
		want = "a number"
	}
	return nil, d.mistake(at, fmt.Sprintf("must be %s, not %s", want, v.Describe()), "")
}

func (d *Decoder) object(v *Value, t reflect.Type, at place) (map[string]any, error) {
	types := d.fieldsOf(t)
	out := make(map[string]any, len(v.Fields))

	for k, f := range v.Fields {
		if f.IsExtension() {
			continue
		}

		here := place{parent: &at, key: f.Key, line: f.Line}
		isIgnored := at.parent == nil && f.Key == d.Ignored
		if types[f.Key] == nil && !isIgnored {
			if err := d.unknown(v, k, types, here); err != nil {
				return nil, err
			}
		}
		if types[f.Key] != nil && f.Value.isBlank() {
			d.Blanks = append(d.Blanks, Blank{Field: here.String(), Line: here.line})
		}

		var err error
		if isPercentage(f.Value) && types[f.Key+percentSuffix] != nil {
			err = d.setPercentTwin(out, v, f, here)
		} else {
			out[f.Key], err = d.value(f.Value, types[f.Key], here)
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// unknown handles the field k of an object, which its type lacks.
func (d *Decoder) unknown(object *Value, k int, types map[string]reflect.Type, at place) error {
	cause, remedy := explainUnknown(object, k, types)
	switch {
	case remedy != "":
		return d.explain(at, cause, remedy)
	case d.Strict:
		return d.errUnknown(at, types)
	}
	return nil
}

func (d *Decoder) errUnknown(at place, types map[string]reflect.Type) error {
	remedy := "remove it"
	nearest := spell.Nearest(shorten(at.key), slices.Sorted(maps.Keys(types)))
	if nearest != "" {
		remedy = "did you mean " + nearest + "?"
	}
	return d.mistake(at, "is not a known field", remedy)
}

// entries converts a map whose keys are the user's: an x- key is an entry like any other.
func (d *Decoder) entries(v *Value, t reflect.Type, at place) (map[string]any, error) {
	out := make(map[string]any, len(v.Fields))
	for _, f := range v.Fields {
		here := place{parent: &at, key: f.Key, line: f.Line}
		if t.Kind() != reflect.String { // units go by the names of fields, which a key is not
			here = place{parent: at.parent, key: at.key, line: f.Line}
		}

		value, err := d.value(f.Value, t, here)
		if err != nil {
			return nil, err
		}
		out[f.Key] = value
	}
	return out, nil
}

func (d *Decoder) list(v *Value, t reflect.Type, at place) ([]any, error) {
	out := make([]any, len(v.Items))
	for i, item := range v.Items {
		at.line = item.Line

		var err error
		switch {
		case item.Kind != Null || t.Kind() != reflect.String:
			out[i], err = d.value(item, t, at)
		case item.isJSON:
			err = d.mistake(at, "contains null", `write "" for an empty text, or remove it`)
		default: // in a list, null removes nothing: [ls, ~] means the tilde
			out[i] = item.Text
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// fieldsOf returns the types of a struct's fields by their names in JSON.
func (d *Decoder) fieldsOf(t reflect.Type) map[string]reflect.Type {
	if types, isKnown := d.shapes[t]; isKnown {
		return types
	}

	types := map[string]reflect.Type{}
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name != "" && name != "-" {
			types[name] = f.Type
		}
	}

	if d.shapes == nil {
		d.shapes = map[reflect.Type]map[string]reflect.Type{}
	}
	d.shapes[t] = types
	return types
}

// untyped converts a value by its looks, for a field whose type is not known.
func untyped(v *Value) any {
	switch v.Kind {
	case Null:
		return nil
	case List:
		out := make([]any, len(v.Items))
		for i, item := range v.Items {
			out[i] = untyped(item)
		}
		return out
	case Map:
		out := make(map[string]any, len(v.Fields))
		for _, f := range v.Fields {
			out[f.Key] = untyped(f.Value)
		}
		return out
	}

	number, isNumber := v.Number()
	switch {
	case v.IsText:
		return v.Text
	case isNumber:
		return number
	case strings.EqualFold(v.Text, "true"), strings.EqualFold(v.Text, "false"):
		return strings.EqualFold(v.Text, "true")
	}
	return v.Text
}
