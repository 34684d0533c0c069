// Package types has the values that package fsm shares with the packages below it.
// Other packages use them by their names in fsm.
package types

import (
	"strings"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// Kind classifies an [Error]. One place in httpapi maps kinds to HTTP status
// codes, one place in the CLI maps them to exit codes.
type Kind string

// The kinds of error. Their text is the `code` of a problem document.
const (
	// Invalid is input that can never succeed as it is.
	Invalid Kind = "invalid"
	// NotFound names a noun that does not exist.
	NotFound Kind = "not_found"
	// Conflict is input that does not fit the present state: a taken name, an
	// illegal lifecycle step, a noun that is still in use.
	Conflict Kind = "conflict"
	// NotOffered is a request that the noun does not take by what it is: a strong read where all replicas
	// take writes.
	NotOffered Kind = "not_offered"
	// StaleRevision is a conditional write whose revision has moved on.
	StaleRevision Kind = "stale_revision"
	// KeyReused is a write whose Idempotency-Key was used for another one.
	KeyReused Kind = "idempotency_key_reused"
	// Exhausted is a limit of the cluster that was reached.
	Exhausted Kind = "exhausted"
	// OutOfMemory is a write that a node's memory limit or a keyspace's quota has no capacity for.
	OutOfMemory Kind = "out_of_memory"
	// TooLarge is a body or command above its size limit.
	TooLarge Kind = "too_large"
	// NoLeader means that no quorum could be reached before the deadline.
	NoLeader Kind = "no_leader"
	// Unavailable is a node that cannot serve this now (starting, overloaded,
	// diverged).
	Unavailable Kind = "unavailable"
	// UnknownOutcome is a write that may or may not have been applied.
	UnknownOutcome Kind = "unknown_outcome"
	// Unauthorized is a missing or wrong credential.
	Unauthorized Kind = "unauthorized"
	// Forbidden is a credential without the role, or a command that the node's
	// allow-list does not hold.
	Forbidden Kind = "forbidden"
	// Internal is a bug; the message says which command and where to look.
	Internal Kind = "internal"
)

// FieldError describes one invalid field of a request.
type FieldError struct {
	// Field is the JSON path of the field, such as "healthCheck.interval".
	Field string `json:"field"`
	// Message says what is wrong and what would be accepted.
	Message string `json:"message"`
}

// Error is the one error type of the product: kind, operation, noun, and a
// sentence for a human. It is a value: two replicas that fail a command
// produce errors of the same kind, and of the same text if they run one version.
type Error struct {
	Kind    Kind         `json:"kind"`
	Op      string       `json:"op,omitempty"`
	Noun    string       `json:"noun,omitempty"`
	Key     string       `json:"key,omitempty"`
	Message string       `json:"message"`
	Hint    string       `json:"hint,omitempty"`
	Fields  []FieldError `json:"fields,omitempty"`
}

// Error renders the sentence, with its fields when there are any.
func (e *Error) Error() string {
	var b strings.Builder
	if e.Noun != "" {
		b.WriteString(e.Noun)
		if e.Key != "" {
			b.WriteString(frozen.Sprintf(" %q", e.Key))
		}
		b.WriteString(": ")
	}
	b.WriteString(e.Message)
	for i, f := range e.Fields {
		sep := "; "
		if i == 0 {
			sep = ": "
		}
		b.WriteString(sep + f.Field + " " + f.Message)
	}
	return b.String()
}

// WithHint returns a copy of e that tells the user what to do next.
func (e *Error) WithHint(format string, args ...any) *Error {
	c := *e
	c.Hint = frozen.Sprintf(format, args...)
	return &c
}

// Errorf makes an error of a kind about a noun; key may be empty.
func Errorf(kind Kind, noun, key, format string, args ...any) *Error {
	return &Error{Kind: kind, Noun: noun, Key: key, Message: frozen.Sprintf(format, args...)}
}

// Missing is the error for a noun that does not exist.
func Missing(noun, key string) *Error { return Errorf(NotFound, noun, key, "does not exist") }

// NotValid returns the problems of a noun's fields as one error, or nil for none.
func NotValid(noun, key string, fields []FieldError) error {
	if len(fields) == 0 {
		return nil
	}
	return &Error{Kind: Invalid, Noun: noun, Key: key, Message: "is not valid", Fields: fields}
}
