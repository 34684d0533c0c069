package fsm

import (
	"errors"

	"github.com/pacelinehq/paceline/fsm/frozen"
	"github.com/pacelinehq/paceline/fsm/types"
)

type (
	// Error is the one error type of the product.
	Error = types.Error
	// FieldError is one offending field of an [Invalid] input.
	FieldError = types.FieldError
	// Kind classifies an [Error].
	Kind = types.Kind
	// Duration is a [time.Duration] that is a Go duration string ("30s") in JSON.
	Duration = types.Duration
)

// The kinds of error; see [types.Kind].
const (
	Invalid        = types.Invalid
	NotFound       = types.NotFound
	Conflict       = types.Conflict
	NotOffered     = types.NotOffered
	StaleRevision  = types.StaleRevision
	KeyReused      = types.KeyReused
	Exhausted      = types.Exhausted
	OutOfMemory    = types.OutOfMemory
	TooLarge       = types.TooLarge
	NoLeader       = types.NoLeader
	Unavailable    = types.Unavailable
	UnknownOutcome = types.UnknownOutcome
	Unauthorized   = types.Unauthorized
	Forbidden      = types.Forbidden
	Internal       = types.Internal
)

// Errorf makes an error of a kind about a noun; key may be empty.
func Errorf(kind Kind, noun, key, format string, args ...any) *Error {
	return types.Errorf(kind, noun, key, format, args...)
}

// KindOf returns the kind of err, [Internal] for an error of another type and
// "" for nil.
func KindOf(err error) Kind {
	if err == nil {
		return ""
	}
	return asError(err).Kind
}

// asError makes any error a value that is equal on all replicas.
func asError(err error) *Error {
	if e, is := errors.AsType[*Error](err); is {
		return e
	}
	return &Error{Kind: Internal, Message: err.Error()}
}

// fieldErrors collects every problem of one input, so that a user sees all of
// them at once.
type fieldErrors struct {
	list []FieldError
}

// check records a problem with a field when ok is false.
func (f *fieldErrors) check(ok bool, field, format string, args ...any) {
	if !ok {
		f.add(field, format, args...)
	}
}

// add records a problem with a field.
func (f *fieldErrors) add(field, format string, args ...any) {
	f.list = append(f.list, FieldError{Field: field, Message: frozen.Sprintf(format, args...)})
}

// err returns the collected problems as one error about a noun, or nil.
func (f *fieldErrors) err(noun, key string) error { return types.NotValid(noun, key, f.list) }
