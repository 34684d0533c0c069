// Package exit turns the error of a command into a message and an exit code. Scripts depend on the codes.
package exit

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// The exit codes.
const (
	// OK is success.
	OK = 0
	// Error is any error without a code of its own.
	Error = 1
	// Usage is a mistake in the command line, or input that cannot be valid.
	Usage = 2
	// Timeout is --wait or --timeout that was over first.
	Timeout = 3
	// NotFound is a resource that does not exist.
	NotFound = 4
	// Conflict is a state that does not allow it, or a revision that has moved on.
	Conflict = 5
	// NoLeader is a cluster without a quorum or a node that answers, or a shard with too few in-sync replicas.
	NoLeader = 6
	// Denied is a missing token, or one without the role.
	Denied = 7
	// NoCertificate is a host that is not served over HTTPS yet, although the rest of the command succeeded.
	NoCertificate = 8
	// Differs is a plan that has changes.
	Differs = 10
	// NoStatus is a run or a console that has ended without an exit status of its own, as with `docker run`.
	NoStatus = 125
)

// CodeNoCertificate is the kind of error that exits with [NoCertificate].
const CodeNoCertificate fsm.Kind = "no_certificate"

// Help lists the exit codes for `paceline help --all`.
const Help = "Exit codes: 0 success, 1 error, 2 usage error, 3 timeout, 4 not found, 5 conflict, 6 unavailable\n(no leader, no reachable node, or too few in-sync replicas), 7 permission denied, 8 no certificate,\n10 plan has changes."

// Status ends the program with an exit code and no message, because the command's output has explained it.
type Status int

// Error implements error.
func (e Status) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// coded is an error that chooses the program's exit code. Its method is not called ExitCode, or the error of any
// child process would do so.
type coded interface {
	error
	ProgramExitCode() int
}

// UsageError is a mistake in the command line or in a file that it names. Hint, if set, says how to correct it.
type UsageError struct{ Text, Hint string }

// Error implements error.
func (e *UsageError) Error() string { return e.Text }

// Usagef returns a usage error without a hint.
func Usagef(format string, args ...any) *UsageError {
	return &UsageError{Text: fmt.Sprintf(format, args...)}
}

// WithHint adds the hint that says how to correct the mistake.
func (e *UsageError) WithHint(hint string) *UsageError { return &UsageError{Text: e.Text, Hint: hint} }

// AsUsage turns an error into a usage error whose hint points to the command's help. A usage error stays as it is.
func AsUsage(c *cobra.Command, err error) error {
	if u, is := errors.AsType[*UsageError](err); is { // it has its own hint
		return u
	}
	return &UsageError{Text: err.Error(), Hint: "see: " + c.CommandPath() + " --help"}
}

// CodeOf returns the exit code for an error. No other function maps errors to codes.
func CodeOf(err error) int {
	if _, is := errors.AsType[*UsageError](err); is {
		return Usage
	}
	if _, is := errors.AsType[*textfile.Error](err); is {
		return Usage
	}
	if _, is := errors.AsType[*userfile.Error](err); is {
		return Usage
	}
	if own, is := errors.AsType[coded](err); is {
		return own.ProgramExitCode()
	}

	kind := client.CodeOf(err)
	if f, is := errors.AsType[*fsm.Error](err); is {
		kind = f.Kind
	}
	switch kind {
	case fsm.Invalid, fsm.TooLarge, client.CodeMethodNotAllowed, client.CodeUnsupportedMedia:
		return Usage
	case client.CodeTimeout, fsm.UnknownOutcome:
		return Timeout
	case fsm.NotFound:
		return NotFound
	case fsm.Conflict, fsm.NotOffered, fsm.StaleRevision, fsm.KeyReused:
		return Conflict
	case fsm.NoLeader, fsm.Unavailable, client.CodeUnreachable:
		return NoLeader
	case fsm.Unauthorized, fsm.Forbidden:
		return Denied
	case client.CodeConsoleBroken:
		return NoStatus
	case CodeNoCertificate:
		return NoCertificate
	}
	return Error
}

// AsWriteFailure changes the error for a file that could not be created, so that it exits with [Error] as in earlier releases. A
// refusal to replace a file stays a usage error.
func AsWriteFailure(err error) error {
	if e, is := errors.AsType[*userfile.Error](err); is && e.CannotCreate {
		return errors.New(e.Text)
	}
	return err
}
