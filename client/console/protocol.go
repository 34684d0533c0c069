// Package console is the protocol between a client and a command on a node: input, output, the size of a terminal
// and the exit status.
//
// The end of the input and the exit status are explicit messages. A connection that ends without them never looks
// like either: [Serve] kills the command before its input is closed, and [Attach] returns an error.
package console

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Subprotocol is the name of this protocol in a WebSocket handshake.
const Subprotocol = "paceline.console.v1"

// Kind is the first byte of a message. A receiver ignores kinds that it does not know.
type Kind byte

// The messages of a client.
const (
	// KindOpen is the first message: a [Request] in JSON.
	KindOpen Kind = 'O'
	// KindInput is bytes of standard input, for which the client has credit.
	KindInput Kind = '0'
	// KindEOF ends standard input.
	KindEOF Kind = 'E'
	// KindResize is a [Size] in JSON.
	KindResize Kind = 'R'
)

// The messages of a node.
const (
	// KindCredit permits more input: a number of bytes, as a big-endian uint32. The first one says that the command has started.
	KindCredit Kind = 'C'
	// KindStdout is bytes of standard output, or of the terminal.
	KindStdout Kind = '1'
	// KindStderr is bytes of standard error.
	KindStderr Kind = '2'
	// KindExit is a last message: an [Exit] in JSON.
	KindExit Kind = 'X'
	// KindFailure is a last message: a problem document of the API.
	KindFailure Kind = 'F'
)

// KindPing is sent by both sides, and has no response.
const KindPing Kind = 'P'

const (
	// maxMessage bounds a message, and so the command line.
	maxMessage = 256 << 10
	// chunk is the most input or output that is sent in one message.
	chunk = 64 << 10
	// window is how much input a node buffers for a command.
	window = 1 << 20
	// maxTerm bounds the name of a terminal type.
	maxTerm = 64

	pingEvery = 5 * time.Second
	// silenceTimeout is how long the other side may send nothing.
	silenceTimeout = 30 * time.Second
	// stallTimeout is how long it may read nothing. A user may be looking at a pager.
	stallTimeout = 10 * time.Minute
	// farewellTimeout is how long it has to read why its console was ended.
	farewellTimeout = 3 * time.Second
)

// Request says what a client wants.
type Request struct {
	// Command is the executable and its arguments; empty to attach to an interactive run.
	Command []string `json:"command,omitempty"`
	// Terminal asks for a pseudo-terminal.
	Terminal *Terminal `json:"terminal,omitempty"`
	// User replaces the user of a container, and Environment has further variables.
	User        string            `json:"user,omitempty"`
	Environment map[string]string `json:"environment,omitempty"`
}

// Terminal describes the client's terminal.
type Terminal struct {
	// Type becomes $TERM.
	Type string `json:"type,omitempty"`
	Size
}

// Size is that of a terminal, in characters.
type Size struct {
	Rows    uint16 `json:"rows"`
	Columns uint16 `json:"columns"`
}

// Check refuses a request that no command could be started with.
func (r Request) Check() error {
	if slices.ContainsFunc(r.Command, func(arg string) bool { return strings.ContainsRune(arg, 0) }) {
		return fsm.Errorf(fsm.Invalid, "command", "", "contains a NUL byte")
	}
	for name, value := range r.Environment {
		if name == "" || strings.Contains(name, ",") { // [fsm.OpenConsole] checks the rest, in a list with commas
			return fsm.Errorf(fsm.Invalid, "environment", "", "has a name that is empty or contains a comma")
		}
		if strings.ContainsRune(value, 0) {
			return fsm.Errorf(fsm.Invalid, "environment", "", "contains a NUL byte")
		}
	}
	if r.Terminal == nil {
		return nil
	}

	isOdd := func(c rune) bool { return c <= ' ' || c > '~' }
	if len(r.Terminal.Type) > maxTerm || strings.ContainsFunc(r.Terminal.Type, isOdd) {
		return fsm.Errorf(fsm.Invalid, "terminal type", "", "must be at most %d printable ASCII characters", maxTerm).
			WithHint("set TERM to a name such as xterm-256color")
	}
	return nil
}

// Exit is how a command has ended.
type Exit struct {
	// Code is the exit status, or 128 plus the number of a signal.
	Code int `json:"code"`
	// Reason says why the command was killed, if the node knows.
	Reason string `json:"reason,omitempty"`
}

// Failure is the last message of a console without an exit status. It has the fields of a problem document.
type Failure struct {
	Code   fsm.Kind         `json:"code"`
	Detail string           `json:"detail"`
	Hint   string           `json:"hint,omitempty"`
	Status int              `json:"status,omitempty"`
	Errors []fsm.FieldError `json:"errors,omitempty"`
	// NotStarted says that the instance's node could not start the command.
	NotStarted bool `json:"notStarted,omitempty"`
}

// Error implements error.
func (f *Failure) Error() string { return f.Detail }

// failureOf gives an error the form in which it is sent.
func failureOf(err error) *Failure {
	if f, is := errors.AsType[*Failure](err); is {
		return f
	}

	f := &Failure{Code: fsm.Unavailable, Detail: err.Error()}
	if e, is := errors.AsType[*fsm.Error](err); is {
		f.Code, f.Hint = e.Kind, e.Hint
	}
	return f
}

func errProtocol(what string) error {
	return fsm.Errorf(fsm.Invalid, "console", "", "received %s", what)
}

func encodeCredit(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
