package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// CodeConsoleBroken is made by the client: a console has ended without an exit status, because of its connection
// or of the caller's input or output. The node kills the command.
const CodeConsoleBroken fsm.Kind = "console_broken"

// placementPoll is the time between two looks at a run that has no node yet.
const placementPoll = 50 * time.Millisecond

// Console is what a command is connected to. A read or write that blocks in one of its streams may outlast the call.
type Console struct {
	// Stdin is read once the command has started. Only [io.EOF] ends the command's input; any other error kills
	// the command. If it is nil, the input is empty; that of a terminal stays open.
	Stdin io.Reader
	// Stdout and Stderr take the output; nil discards it. All output of a terminal goes to Stdout.
	Stdout, Stderr io.Writer
	// Terminal gives the command a pseudo-terminal; nil for none.
	Terminal *Terminal
	// Started is called when the command has started, before any input or output. Its error kills the command. It may be nil.
	Started func() error

	// User replaces the user of a container for Exec, as [RunRequest].User does for a run.
	User string
	// Environment has further variables for a command in a container. The cluster does not store their values.
	Environment map[string]string
}

// Terminal describes the user's terminal.
type Terminal struct {
	// Type becomes $TERM; xterm by default.
	Type string
	Size TerminalSize
	// Resized yields each new size; it may be nil.
	Resized <-chan TerminalSize
}

// TerminalSize is the size of a terminal, in characters.
type TerminalSize struct{ Rows, Columns uint16 }

// ConsoleExit is how the command of a console has ended.
type ConsoleExit struct {
	// Code is the exit status, or 128 plus the number of a signal.
	Code int
	// Reason says why the command was killed, if the node knows.
	Reason string
}

// Exec runs a command inside an instance, and returns when it has ended and all its output is written.
// After an error there is no exit status, and the node kills the command. It does so too when ctx ends.
func (c *Client) Exec(ctx context.Context, instance string, command []string, con Console) (ConsoleExit, error) {
	return c.openConsole(ctx, path("instances", instance, "console"), command, con)
}

// ExecInGroup is [Client.Exec] in one of a group's running instances, preferably a healthy one.
func (c *Client) ExecInGroup(ctx context.Context, group string, command []string, con Console) (ConsoleExit, error) {
	return c.openConsole(ctx, path("groups", group, "console"), command, con)
}

// AttachRun starts the command of a run that this client has asked for with [RunRequest].Interactive. It waits until
// the run has a node, and is otherwise like [Client.Exec].
func (c *Client) AttachRun(ctx context.Context, r *fsm.Run, con Console) (ConsoleExit, error) {
	var tried string
	var failure error
	for {
		now, err := c.GetRun(ctx, r.Group, r.ID, WithConsistency(Strong))
		switch {
		case err != nil:
			return ConsoleExit{}, err
		case now.State.Terminal():
			return ConsoleExit{}, runNotStarted(now, failure)
		case now.Instance == "" || now.Instance == tried:
			async.Sleep(ctx, placementPoll)
			continue
		}

		exit, err := c.Exec(ctx, now.Instance, nil, con)
		if !isLaunchFailure(err) {
			return exit, err
		}
		tried, failure = now.Instance, err // the run fails, or gets another node
	}
}

// notStarted marks the error of a node that has not started the command.
type notStarted struct{ error }

func isLaunchFailure(err error) bool {
	_, is := errors.AsType[notStarted](err)
	return is
}

func runNotStarted(r *fsm.Run, failure error) *Problem {
	p := &Problem{Title: "Run", Code: fsm.Conflict, Detail: fmt.Sprintf("%s %s: %s", r.Title(), r.State, r.Reason)}
	if cause, is := errors.AsType[*Problem](failure); is {
		p.Code, p.Hint = cause.Code, cause.Hint
	}
	return p
}

func (c *Client) openConsole(ctx context.Context, p string, command []string, con Console) (ConsoleExit, error) {
	conn, err := c.dialConsole(ctx, p)
	if err != nil {
		return ConsoleExit{}, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	req := console.Request{Command: command, User: con.User, Environment: con.Environment}
	streams := console.Streams{Stdin: con.Stdin, Stdout: con.Stdout, Stderr: con.Stderr, Started: con.Started}
	if t := con.Terminal; t != nil {
		req.Terminal = &console.Terminal{Type: t.Type, Size: console.Size(t.Size)}
		streams.Sizes = forwardSizes(ctx, t.Resized)
	}

	exit, err := console.Attach(ctx, conn, req, streams)
	if err != nil {
		return ConsoleExit{}, consoleProblem(ctx, err)
	}
	return ConsoleExit(exit), nil
}

func forwardSizes(ctx context.Context, from <-chan TerminalSize) <-chan console.Size {
	to := make(chan console.Size)
	go func() {
		for {
			select {
			case size, open := <-from:
				if !open {
					return
				}
				select {
				case to <- console.Size(size):
				case <-ctx.Done():
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return to
}

func consoleProblem(ctx context.Context, err error) *Problem {
	if f, is := errors.AsType[*console.Failure](err); is {
		p := &Problem{Title: "Console", Code: f.Code, Detail: f.Detail, Hint: f.Hint, Status: f.Status, Errors: f.Errors}
		if f.NotStarted {
			p.cause = notStarted{f}
		}
		return p
	}

	p := &Problem{Title: "Console", Code: CodeConsoleBroken, Detail: err.Error(), cause: err}
	if e, is := errors.AsType[*fsm.Error](err); is {
		p.Code, p.Hint = e.Kind, e.Hint
	}
	if ctx.Err() != nil {
		p.Detail = "interrupted"
	}
	return p
}

// dialConsole opens a WebSocket at any node. Nothing begins before its first message, so the handshake may be repeated.
func (c *Client) dialConsole(ctx context.Context, p string) (*console.Conn, error) {
	r := newRequest(http.MethodGet, p, nil)
	ctx, cancel := c.bound(ctx, r)
	defer cancel()

	handshake := roundTripper(func(req *http.Request) (*http.Response, error) {
		r.header = req.Header
		return c.send(ctx, r)
	})
	ws, _, err := websocket.Dial(ctx, c.endpoints[0]+p, &websocket.DialOptions{
		HTTPClient:   &http.Client{Transport: handshake, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		Subprotocols: []string{console.Subprotocol},
	})
	if problem, is := errors.AsType[*Problem](err); is {
		return nil, problem
	}
	if err != nil {
		return nil, &Problem{
			Title: "Bad response", Code: fsm.Internal, Detail: err.Error(), cause: err,
			Hint: "check that this address is the API of a Paceline node, and that a proxy in front of it supports WebSockets",
		}
	}
	return console.OverWebSocket(ws), nil
}

type roundTripper func(*http.Request) (*http.Response, error)

// RoundTrip implements [http.RoundTripper].
func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
