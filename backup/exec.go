package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

// How much of a failed command's standard error is read, and shown. The rest lets a secret at the cut be recognized.
const (
	keptErrorOutput  = 2 * fsm.MaxSecret
	shownErrorOutput = 500
)

// exec runs a command inside an instance, and returns an error unless it exits with status 0. If i is an interactive
// run, the command must be its own. stdin and stdout may be nil, and are not used after the call.
func (s *Service) exec(ctx context.Context, i *fsm.Instance, command []string, timeout time.Duration, stdin io.Reader, stdout io.Writer) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %s (backup.timeout)", timeout))
	defer cancel()

	open, request := fsm.OpenConsole{Instance: i.ID, Program: command[0]}, console.Request{Command: command}
	if s.cfg.Cluster.State().RunByInstance(i.ID) != nil {
		open.Program, request.Command = "", nil
	}

	admitted, err := s.propose(ctx, open)
	if err != nil {
		return err
	}
	conn, err := s.cfg.Consoles.OpenConsole(ctx, i, admitted.Index, request)
	if err != nil {
		return err
	}

	var stderr headBuffer
	var gate gate
	exit, err := console.Join(ctx, conn, console.Streams{Stdin: gate.reader(stdin), Stdout: gate.writer(stdout), Stderr: gate.writer(&stderr)})
	gate.close()

	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", command[0], err)
	case exit.Code != 0:
		return &exitError{program: command[0], code: exit.Code, output: s.mask(ctx, i, stderr.text)}
	}
	return nil
}

// exitError is a command that has failed. Its output is for admins, so it is no part of the message, which may reach a status.
type exitError struct {
	program string
	code    int
	output  string
}

// Error implements error.
func (e *exitError) Error() string { return fmt.Sprintf("%s exited with status %d", e.program, e.code) }

// outputOf returns what the command behind an error has written to standard error, or "".
func outputOf(err error) string {
	if exit, is := errors.AsType[*exitError](err); is {
		return exit.output
	}
	return ""
}

// mask returns the beginning of an instance's output on one line, without its secrets.
func (s *Service) mask(ctx context.Context, i *fsm.Instance, output []byte) string {
	st := s.cfg.Cluster.State()
	t, err := st.TemplateAt(i.Template, i.Version)
	if err != nil {
		return ""
	}

	var values [][]byte
	for _, use := range t.Secrets {
		secret, err := st.SecretFor(i, use.Secret)
		if err != nil {
			return ""
		}
		value, err := s.cfg.Cluster.OpenSecret(ctx, secret)
		if err != nil {
			return ""
		}
		values = append(values, value)
	}

	text := strings.Join(strings.Fields(redact.New(values...).Text(string(output))), " ")
	return strings.ToValidUTF8(text[:min(len(text), shownErrorOutput)], "")
}

// headBuffer keeps the beginning of what is written to it.
type headBuffer struct{ text []byte }

// Write implements [io.Writer].
func (h *headBuffer) Write(b []byte) (int, error) {
	h.text = append(h.text, b[:min(len(b), keptErrorOutput-len(h.text))]...)
	return len(b), nil
}

// gate ends the use of a console's streams, whose goroutines may outlast it.
type gate struct {
	mu     sync.RWMutex
	closed bool
}

type streamFunc func([]byte) (int, error)

// Read implements [io.Reader].
func (f streamFunc) Read(b []byte) (int, error) { return f(b) }

// Write implements [io.Writer].
func (f streamFunc) Write(b []byte) (int, error) { return f(b) }

func (g *gate) reader(r io.Reader) io.Reader {
	if r == nil {
		return nil
	}
	return g.guard(r.Read)
}

func (g *gate) writer(w io.Writer) io.Writer {
	if w == nil {
		return nil
	}
	return g.guard(w.Write)
}

func (g *gate) guard(use streamFunc) streamFunc {
	return func(b []byte) (int, error) {
		g.mu.RLock()
		defer g.mu.RUnlock()
		if g.closed {
			return 0, errors.New("the command has ended")
		}
		return use(b)
	}
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
}
