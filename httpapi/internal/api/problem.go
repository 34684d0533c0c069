package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

// StatusOf is the one place that maps kinds of errors to HTTP.
var StatusOf = map[fsm.Kind]int{
	fsm.Invalid:                 http.StatusUnprocessableEntity,
	fsm.NotFound:                http.StatusNotFound,
	fsm.Conflict:                http.StatusConflict,
	fsm.NotOffered:              http.StatusConflict,
	fsm.StaleRevision:           http.StatusPreconditionFailed,
	fsm.KeyReused:               http.StatusUnprocessableEntity,
	fsm.Exhausted:               http.StatusTooManyRequests,
	fsm.OutOfMemory:             http.StatusInsufficientStorage,
	fsm.TooLarge:                http.StatusRequestEntityTooLarge,
	fsm.NoLeader:                http.StatusServiceUnavailable,
	fsm.Unavailable:             http.StatusServiceUnavailable,
	fsm.UnknownOutcome:          http.StatusGatewayTimeout,
	fsm.Unauthorized:            http.StatusUnauthorized,
	fsm.Forbidden:               http.StatusForbidden,
	fsm.Internal:                http.StatusInternalServerError,
	client.CodeMethodNotAllowed: http.StatusMethodNotAllowed,
	client.CodeUnsupportedMedia: http.StatusUnsupportedMediaType,
}

// titles are the short, stable names of the kinds.
var titles = map[fsm.Kind]string{
	fsm.Invalid:                 "Invalid input",
	fsm.NotFound:                "Not found",
	fsm.Conflict:                "Conflict",
	fsm.NotOffered:              "Not supported",
	fsm.StaleRevision:           "Stale revision",
	fsm.KeyReused:               "Idempotency-Key reused",
	fsm.Exhausted:               "Limit reached",
	fsm.OutOfMemory:             "Out of memory",
	fsm.TooLarge:                "Too large",
	fsm.NoLeader:                "No leader",
	fsm.Unavailable:             "Unavailable",
	fsm.UnknownOutcome:          "Outcome unknown",
	fsm.Unauthorized:            "Not authenticated",
	fsm.Forbidden:               "Not allowed",
	fsm.Internal:                "Internal error",
	client.CodeMethodNotAllowed: "Method not allowed",
	client.CodeUnsupportedMedia: "Unsupported media type",
}

// hints are the remedies for errors that have none of their own.
var hints = map[fsm.Kind]string{
	fsm.NoLeader:       "no quorum responded in time; check which members are alive: paceline cluster status",
	fsm.Unavailable:    "use another node, or try again shortly",
	fsm.UnknownOutcome: "retry with the same Idempotency-Key, or read the resource to check",
	fsm.Unauthorized:   "send a token as Authorization: Bearer <token>; to create one, run `paceline token create NAME` on a node, as the user that runs it",
}

// Problem makes the problem document of an error.
func (c *Call) Problem(err error) *client.Problem {
	e := errtext.Reword(asError(err, c.Route))
	status, ok := StatusOf[e.Kind]
	if !ok {
		e.Kind, status = fsm.Internal, http.StatusInternalServerError
	}
	p := &client.Problem{
		Type: "urn:paceline:problem:" + string(e.Kind), Title: titles[e.Kind], Status: status,
		Code: e.Kind, Hint: cmp.Or(e.Hint, hints[e.Kind]), RequestID: c.requestID, Errors: e.Fields,
	}
	e.Fields, e.Hint = nil, ""
	p.Detail = e.Error()
	p.Errors = p.Errors[:min(len(p.Errors), limits.MaxFieldErrors)]
	switch e.Kind {
	case fsm.Exhausted, fsm.NoLeader, fsm.Unavailable:
		p.RetryAfterMs = limits.DefaultRetryAfter.Milliseconds()
		p.Leader = c.s.cfg.Status().Leader
	case fsm.Internal:
		c.s.log.Error("request failed", "requestId", c.requestID, "route", c.Route.ID, "error", err)
		p.Hint = cmp.Or(p.Hint, "search the log of node "+c.s.cfg.Node+" for requestId "+c.requestID)
	}
	return p
}

// asError gives any error its kind. A deadline that the cluster did not turn
// into an error of its own leaves the outcome of a write unknown.
func asError(err error, r *Route) fsm.Error {
	var e *fsm.Error
	var p *client.Problem
	switch {
	case errors.As(err, &e):
		return *e
	case errors.As(err, &p):
		return fsm.Error{Kind: p.Code, Message: p.Detail, Hint: p.Hint, Fields: p.Errors}
	case errors.Is(err, context.DeadlineExceeded) && r.Write:
		return fsm.Error{Kind: fsm.UnknownOutcome, Message: "the write was not confirmed in time"}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return fsm.Error{Kind: fsm.Unavailable, Message: "the request timed out"}
	}
	text := strings.TrimSpace(err.Error())
	return fsm.Error{Kind: fsm.Internal, Message: "the request failed: " + text}
}

// Unavailable returns the error for a feature that this node does not run.
func Unavailable(what string) error {
	return fsm.Errorf(fsm.Unavailable, "node", "", "%s", what)
}

// InvalidField is an [fsm.Invalid] error about one field or parameter.
func InvalidField(noun, key, field, message string) *fsm.Error {
	return &fsm.Error{
		Kind: fsm.Invalid, Noun: noun, Key: key, Message: "is not valid",
		Fields: []fsm.FieldError{{Field: field, Message: message}},
	}
}
