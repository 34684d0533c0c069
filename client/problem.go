package client

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// ProblemType is the media type of a [Problem].
const ProblemType = "application/problem+json"

// Codes that the API adds to the kinds of fsm: conditions of HTTP itself.
const (
	// CodeMethodNotAllowed is a known path with a method that it does not have.
	CodeMethodNotAllowed fsm.Kind = "method_not_allowed"
	// CodeUnsupportedMedia is a body that is not JSON.
	CodeUnsupportedMedia fsm.Kind = "unsupported_media_type"
	// CodeUnreachable is made by the client: no endpoint answered.
	CodeUnreachable fsm.Kind = "unreachable"
	// CodeTimeout is made by the client: the caller's deadline passed first.
	CodeTimeout fsm.Kind = "timeout"
)

// Problem is an error of the API (RFC 9457), and the one error type that the
// client returns.
type Problem struct {
	// Type is a stable URI of the kind of problem.
	Type string `json:"type,omitempty"`
	// Title names the kind of problem.
	Title string `json:"title"`
	// Status is the HTTP status code.
	Status int `json:"status,omitempty"`
	// Detail is a human-readable explanation.
	Detail string `json:"detail"`
	// Code is the machine-readable error code.
	Code fsm.Kind `json:"code"`
	// Hint says what to do next.
	Hint string `json:"hint,omitempty"`
	// RequestID identifies the request in the responding node's log.
	RequestID string `json:"requestId,omitempty"`
	// Errors lists all invalid fields of the request.
	Errors []fsm.FieldError `json:"errors,omitempty"`
	// Leader is the current leader, where relevant.
	Leader string `json:"leader,omitempty"`
	// RetryAfterMs is when to try again, in milliseconds.
	RetryAfterMs int64 `json:"retryAfterMs,omitempty"`

	cause error
}

// Error renders the sentence with its field errors.
func (p *Problem) Error() string {
	text := cmp.Or(p.Detail, p.Title)
	if len(p.Errors) == 0 {
		return text
	}
	fields := make([]string, len(p.Errors))
	for i, f := range p.Errors {
		fields[i] = f.Field + " " + f.Message
	}
	return fmt.Sprintf("%s: %s", text, strings.Join(fields, "; "))
}

// Unwrap returns the transport error behind an unreachable endpoint.
func (p *Problem) Unwrap() error { return p.cause }

// CodeOf returns the code of an error of this package, fsm.Internal for any
// other error, and "" for nil.
func CodeOf(err error) fsm.Kind {
	if err == nil {
		return ""
	}
	if p, is := errors.AsType[*Problem](err); is {
		return p.Code
	}
	return fsm.Internal
}

// retryable reports whether another attempt, perhaps elsewhere, may succeed.
// A write is safe to repeat because it carries its Idempotency-Key.
func (p *Problem) retryable() bool {
	switch p.Code {
	case CodeUnreachable, fsm.NoLeader, fsm.Unavailable, fsm.UnknownOutcome:
		return true
	case fsm.Exhausted:
		return p.RetryAfterMs > 0
	}
	return false
}
