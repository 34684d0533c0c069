package jsonbody

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// bodyReader reads a body into a Go value, field by field, and notes everything
// that is wrong with it. A decoder of a library stops at the first fault, and takes
// null for "" and a missing number for 0.
type bodyReader struct {
	*jsontext.Decoder
	*Faults
	err     error // at which the reading has ended
	tooDeep bool
}

// tokenizers is a pool of decoders, each of which is larger than most bodies.
var tokenizers = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// Read reads a body into v. It skips and records the values that do not fit, and returns an error only if the body is not JSON.
func (f *Faults) Read(raw []byte, v any) error {
	r := bodyReader{Faults: f, Decoder: tokenizers.Get().(*jsontext.Decoder)}
	defer tokenizers.Put(r.Decoder)
	r.Reset(bytes.NewBuffer(raw), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

	r.value(reflect.ValueOf(v).Elem())
	r.token()
	switch {
	case r.tooDeep:
		return fsm.Errorf(fsm.Invalid, "body", "", "is nested deeper than %d levels", limits.MaxDepth)
	case r.err == nil:
		return fsm.Errorf(fsm.Invalid, "body", "", "is not valid JSON: it contains more than one value")
	case r.err != io.EOF:
		return notJSON(raw, r.err)
	}
	return nil
}

func notJSON(raw []byte, err error) error {
	line := 1
	if at, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		line, err = 1+bytes.Count(raw[:min(int(at.ByteOffset), len(raw))], []byte("\n")), at.Err
	}
	e := fsm.Errorf(fsm.Invalid, "body", "", "is not valid JSON: line %d: %v", line, err)
	if bytes.Contains(raw, []byte("NaN")) || bytes.Contains(raw, []byte("Infinity")) {
		return e.WithHint("JSON does not allow NaN or Infinity; omit the value")
	}
	return e
}

// token reads the next token, unless there was an error.
func (r *bodyReader) token() (t jsontext.Token) {
	if r.err == nil {
		t, r.err = r.ReadToken()
	}
	return t
}

// more reports whether an object or array goes on, and reads its end.
func (r *bodyReader) more(end jsontext.Kind) bool {
	if kind := r.PeekKind(); kind == end || kind == jsontext.KindInvalid {
		r.token()
		return false
	}
	return r.err == nil
}

// value reads the next value into v, and reports whether it fits.
func (r *bodyReader) value(v reflect.Value) bool {
	kind := r.PeekKind()
	if v.Kind() == reflect.Pointer && kind != 'n' {
		elem := reflect.New(v.Type().Elem())
		ok := r.value(elem.Elem())
		if ok {
			v.Set(elem)
		}
		return ok
	}
	switch s := ShapeOf(v.Type()); {
	case v.Kind() == reflect.Struct && !s.own && (kind == '{' || kind == 'n'): // null is as good as {}
		r.fields(v, s, kind)
	case kind == 'n':
		r.skip()
	case v.Type() == reflect.TypeFor[json.RawMessage](): // it is read later, as a body of its own
		return r.scalar(v)
	case v.Kind() == reflect.Map && kind == '{':
		r.entries(v)
	case v.Kind() == reflect.Slice && kind == '[':
		r.items(v)
	case kind == '{' || kind == '[':
		r.skip()
		r.Add(r.path(), "must be %s, not %s", word(v.Type()), describe(kind, nil))
		return false
	case kind == '"' && v.Kind() == reflect.String && !s.own:
		v.SetString(r.token().String())
	default:
		return r.scalar(v)
	}
	return true
}

// fields reads an object into a struct: known fields only, each once, and all that
// are required. null is as good as absent, except for [serviceSwitches].
func (r *bodyReader) fields(v reflect.Value, s *Shape, kind jsontext.Kind) {
	var seen, given uint64
	r.token()
	for kind == '{' && r.more('}') {
		name := r.token().String()
		n, known := s.byName[name]
		if !known && slices.Contains(responseOnly[v.Type()], name) {
			r.skip()
			continue
		}
		if !known {
			near := ""
			if len(r.List) < limits.MaxFieldErrors { // further errors are not shown
				near = guessField(v.Type(), name)
			}
			r.Add(r.path(), "is not a known field%s", spell.DidYouMean(near))
			if near != "" && len(r.meant) < limits.MaxFieldErrors {
				r.meant = append(r.meant, strings.TrimSuffix(r.path(), name)+near)
			}
			r.skip()
			continue
		}
		if seen&(1<<n) != 0 {
			r.repeated()
			continue
		}
		seen |= 1 << n
		if r.PeekKind() != 'n' {
			given |= 1 << n
		}
		r.field(v, name, s.Index[n])
	}
	r.Partial = r.Partial || s.defaulted&^given != 0
	needs := s.needs
	if requires := Notes[v.Type().Name()].requires; requires != nil {
		for _, name := range requires(v.Addr().Interface()) {
			needs |= 1 << s.byName[name]
		}
	}
	for missing := needs &^ given; missing != 0; missing &= missing - 1 {
		field := strings.TrimPrefix(r.path()+"."+s.Names[bits.TrailingZeros64(missing)], ".")
		if !slices.Contains(r.meant, field) {
			r.Add(field, "is required")
		}
		r.Partial = true
	}
}

// responseOnly are the fields that a GET adds to the body of its PUT. They are ignored, so that what was read can be put back.
var responseOnly = map[reflect.Type][]string{
	reflect.TypeFor[fsm.NodePool]():              {"counts", "machines"},
	reflect.TypeFor[client.MaintenanceRequest](): {"group", "since", "actor", "revision"},
}

// serviceSwitches are the fields of a service that turn something on by being present, each with its remedy. A bare
// "internal:" in YAML is null, and taking it for absent would publish the service. A merge patch may have null:
// only its result is checked.
var serviceSwitches = map[string]string{
	"https":    "write {} to turn HTTPS on; a service without the field has plain HTTP",
	"internal": "write {} to make the service internal; a service without the field is public",
}

// field reads the next value into a field of a struct.
func (r *bodyReader) field(v reflect.Value, name string, index []int) {
	kind, isOfService := r.PeekKind(), v.Type() == reflect.TypeFor[fsm.Service]()
	if !isOfService || serviceSwitches[name] == "" || kind == '{' {
		field := v.FieldByIndex(index)
		r.value(field)
		if isOfService && accessRuleFields[name] != "" && isEmptyRule(kind, field) {
			r.Add(r.path(), "is empty; %s", accessRuleFields[name])
		}
		return
	}

	r.skip()
	what := "must be an object"
	if kind == 'n' {
		what = "has no value (null)"
	}
	r.Add(r.path(), "%s; %s", what, serviceSwitches[name])
}

// entries reads an object into a map.
func (r *bodyReader) entries(v reflect.Value) {
	v.Set(reflect.MakeMap(v.Type()))
	var null []string
	seen := map[string]bool{}
	r.token()
	for r.more('}') {
		name := r.token().String()
		if seen[name] {
			r.repeated()
			continue
		}
		seen[name] = true
		if r.PeekKind() == 'n' {
			null = append(null, name)
		}
		elem := reflect.New(v.Type().Elem()).Elem()
		if r.value(elem) {
			v.SetMapIndex(reflect.ValueOf(name).Convert(v.Type().Key()), elem)
		}
	}
	if len(null) == 0 {
		return
	}

	r.Masked = true
	names := strings.Join(null, ", ")
	if v.Type().Elem().Kind() != reflect.String { // only strings are ever hidden
		r.Add(r.path(), "has no value for %s", names)
		return
	}
	r.Add(r.path(), "has null for %s, which marks values hidden from the token that read them; provide the values or omit the names", names)
}

func (r *bodyReader) items(v reflect.Value) {
	v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	r.token()
	for n := 0; r.more(']'); n = v.Len() {
		v.Grow(1)
		v.SetLen(n + 1)
		if v.Index(n).SetZero(); !r.value(v.Index(n)) {
			v.SetLen(n)
		}
	}
}

// scalar unmarshals the next value into v. If that fails, it records why and returns false.
func (r *bodyReader) scalar(v reflect.Value) bool {
	raw, err := r.ReadValue()
	if err != nil {
		r.err = err
		return false
	}
	if err = jsonv2.Unmarshal(raw, v.Addr().Interface(), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true)); err == nil {
		return true
	}
	v.SetZero()
	var wrong *jsonv2.SemanticError
	number := v.CanInt() || v.CanUint() || v.CanFloat()
	switch {
	case ShapeOf(v.Type()).own && errors.As(err, &wrong) && wrong.Err != nil:
		r.Add(r.path(), "is not valid: %v", wrong.Err)
	case raw.Kind() == '0' && number:
		r.Add(r.path(), "is %s, which is not %s in range", raw, word(v.Type()))
	default:
		r.Add(r.path(), "must be %s, not %s", word(v.Type()), describe(raw.Kind(), raw))
	}
	return false
}

// skip reads the next value and discards it.
func (r *bodyReader) skip() {
	around := r.StackDepth()
	for r.token(); r.err == nil && r.StackDepth() > around; r.token() {
		r.tooDeep = r.tooDeep || r.StackDepth() > limits.MaxDepth
	}
}

// repeated leaves out what is given twice.
func (r *bodyReader) repeated() {
	if len(r.Twice) < limits.MaxFieldErrors {
		r.Twice = append(r.Twice, fsm.FieldError{Field: r.path(), Message: "is set twice"})
	}
	r.skip()
}

// path names the value that was read last, such as samples[0].value.
func (r *bodyReader) path() string {
	var b strings.Builder
	depth := 0
	for token := range r.StackPointer().Tokens() {
		depth++
		if in, _ := r.StackIndex(depth); in == '[' {
			_, _ = fmt.Fprintf(&b, "[%s]", token)
		} else {
			b.WriteString("." + token)
		}
	}
	return strings.TrimPrefix(b.String(), ".")
}

// describe describes what a value is; raw is needed of strings and numbers.
func describe(kind jsontext.Kind, raw jsontext.Value) string {
	switch kind {
	case '{':
		return "an object"
	case '[':
		return "an array"
	case '0':
		return "the number " + string(raw)
	case '"':
		b, _ := jsontext.AppendUnquote(nil, raw) // it was read as a string
		s := string(b)
		if len(s) > 40 {
			s = s[:40] + "…"
		}
		return fmt.Sprintf("the string %q", s)
	}
	return string(raw)
}

// word names the JSON type of a Go type.
func word(t reflect.Type) string {
	if ShapeOf(t).own {
		return "a string"
	}
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.Slice:
		return "an array"
	case reflect.Struct, reflect.Map:
		return "an object"
	}
	return "an integer"
}

// Shape describes the JSON fields of a Go type.
type Shape struct {
	own bool // the type reads itself, from a string

	// Of a struct, the fields by their names in JSON.
	Names     []string
	Index     [][]int // in the struct
	byName    map[string]int
	needs     uint64 // bit n: field n must be given, and not be null
	defaulted uint64 // likewise, for the fields that only a description that was read must have
}

// shapes remembers the shape of each type.
var shapes sync.Map

// ShapeOf returns the names of a type's fields, and which of them are required.
func ShapeOf(t reflect.Type) *Shape {
	if known, ok := shapes.Load(t); ok {
		return known.(*Shape)
	}
	p := reflect.PointerTo(t)
	s := &Shape{own: p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())}
	if t.Kind() == reflect.Struct && !s.own {
		s.byName = map[string]int{}
		for _, f := range jsonFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if !f.IsExported() || name == "-" {
				continue
			}
			name = cmp.Or(name, f.Name)
			if slices.Contains(Notes[t.Name()].Required, name) {
				s.needs |= 1 << len(s.Names)
			}
			if slices.Contains(Notes[t.Name()].defaulted, name) {
				s.defaulted |= 1 << len(s.Names)
			}
			s.byName[name] = len(s.Names)
			s.Names, s.Index = append(s.Names, name), append(s.Index, f.Index)
		}
	}
	shapes.Store(t, s)
	return s
}

// jsonFields returns the fields of a struct. As in JSON, those of an embedded struct without a tag take its place.
func jsonFields(t reflect.Type) (fields []reflect.StructField) {
	for f := range t.Fields() {
		if !f.Anonymous || f.Tag.Get("json") != "" || f.Type.Kind() != reflect.Struct {
			fields = append(fields, f)
			continue
		}

		for _, inner := range jsonFields(f.Type) {
			inner.Index = slices.Concat(f.Index, inner.Index)
			fields = append(fields, inner)
		}
	}
	return fields
}

// accessRuleFields are the fields of a service that must not be empty in a description: a template with an unset
// variable would open the service.
var accessRuleFields = map[string]string{
	"allowFrom":       "omit the field to admit all addresses",
	"basicAuthSecret": "omit the field to ask for no password",
}

// isEmptyRule reports whether one of the accessRuleFields was null, or empty and of the right type.
func isEmptyRule(sent jsontext.Kind, field reflect.Value) bool {
	isList := field.Kind() == reflect.Slice
	return field.Len() == 0 && (sent == 'n' || (sent == '[' && isList) || (sent == '"' && !isList))
}
