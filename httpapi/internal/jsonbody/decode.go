package jsonbody

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// validator is a noun that knows its own rules.
type validator interface{ Validate() error }

var _ = []validator{(*fsm.Template)(nil), (*fsm.Group)(nil), (*fsm.Policy)(nil), (*fsm.Keyspace)(nil), (*fsm.NodePool)(nil), (*fsm.ACMESettings)(nil)}

// Decode reads a body into v. It reports everything that does not fit the type, and every rule of the noun that the remaining
// fields break.
func Decode(raw []byte, v any, prepare func()) error {
	f := &Faults{}
	if err := f.Read(raw, v); err != nil {
		return err
	}
	if prepare != nil {
		prepare()
	}
	if valid, ok := v.(validator); ok {
		f.Merge(valid.Validate())
	}
	return f.Err()
}

// Faults collects the errors in a body. It keeps only the first [limits.MaxFieldErrors] of each list, because they are all
// compared with each other.
type Faults struct {
	List      []fsm.FieldError
	Twice     []fsm.FieldError // fields that are repeated
	meant     []string         // the fields that unknown ones are probably misspelt for
	noun, key string
	Hint      string
	Masked    bool // a map has null for a value
	Partial   bool // a required or defaulted field is missing
}

// Err returns the faults as one error, nil for none.
func (f *Faults) Err() error {
	all := append(f.List, f.Twice...)
	if len(all) == 0 {
		return nil
	}
	return &fsm.Error{Kind: fsm.Invalid, Noun: cmp.Or(f.noun, "body"), Key: f.key, Message: "is not valid", Fields: all, Hint: f.Hint}
}

// Add records an error about a field; "" is the whole body.
func (f *Faults) Add(field, format string, args ...any) {
	if len(f.List) >= limits.MaxFieldErrors {
		return
	}
	f.List = append(f.List, fsm.FieldError{Field: cmp.Or(field, "body"), Message: fmt.Sprintf(format, args...)})
}

// Merge adds the noun's own complaints, except those that follow from others.
func (f *Faults) Merge(err error) {
	e, ok := errors.AsType[*fsm.Error](err)
	if !ok {
		return
	}
	f.noun, f.key, f.Hint = e.Noun, e.Key, e.Hint
	wrong := slices.Clone(f.meant)
	for _, x := range slices.Concat(f.List, f.Twice) {
		wrong = append(wrong, x.Field)
	}
	var told []string
	for _, x := range e.Fields {
		if len(f.List) < limits.MaxFieldErrors && !follows(x, wrong, told) {
			f.List, told = append(f.List, x), append(told, x.Field)
		}
	}
}

// follows reports whether a noun's complaint comes of a mistake that is known:
// it is about a field that the body has wrong, or that was told already what it
// must be, or about the value of one, as in "is 3, above maxSize 0".
func follows(x fsm.FieldError, wrong, told []string) bool {
	for _, field := range slices.Concat(wrong, told) {
		_, value, named := strings.Cut(x.Message, field+" ")
		if named && value != "" && strings.ContainsRune("-0123456789", rune(value[0])) {
			return true
		}
	}
	return slices.Contains(wrong, x.Field) || strings.HasPrefix(x.Message, "must ") && slices.Contains(told, x.Field)
}
