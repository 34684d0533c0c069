package runcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/charmbracelet/x/term"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// interruptGrace is how long the end of a pipe waits for an interrupt. Ctrl-C reaches all programs of a pipeline at
// once, and the death of the one that writes must not pass for the end of its data.
const interruptGrace = 100 * time.Millisecond

// localConsole is the user's side of a console.
type localConsole struct {
	console client.Console
	// ctx ends with any signal that would end this program, so that the terminal is restored first.
	ctx  context.Context
	stop context.CancelFunc
	// keyboard is in raw mode while the command runs; nil without -it.
	keyboard *os.File

	mu      sync.Mutex
	started bool
	closed  bool
	saved   *term.State
}

// newLocalConsole connects this program's streams to a console, as -i and -t ask. The caller closes it.
func newLocalConsole(ctx context.Context, env *command.Env, flags Console) *localConsole {
	l := &localConsole{}
	l.console = client.Console{Stdout: escapeOnTerminal(env.Out.Stdout), Stderr: escapeOnTerminal(env.Out.Stderr), Started: l.begin}

	if flags.Stdin && flags.TTY {
		l.keyboard = terminalFile(env.In.Stdin)
		l.ctx, l.stop = signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE)
	} else {
		l.ctx, l.stop = context.WithCancel(ctx)
	}

	if flags.Stdin && env.In.Stdin != nil {
		l.console.Stdin = &consoleInput{ctx: l.ctx, from: env.In.Stdin, isKeyboard: l.keyboard != nil}
	}
	if flags.TTY {
		l.console.Stdout = output.Unescaped(env.Out.Stdout)
		l.console.Terminal = describeTerminal(l.ctx, env)
	}
	return l
}

// escapeOnTerminal keeps a command without -t from controlling the user's terminal. Files and pipes get the exact bytes.
func escapeOnTerminal(w io.Writer) io.Writer {
	w = output.Unescaped(w)
	if terminalFile(w) != nil {
		return termtext.NewLogWriter(w)
	}
	return w
}

// terminalFile returns a stream if it is a terminal, or nil.
func terminalFile(stream any) *os.File {
	if f, is := stream.(*os.File); is && term.IsTerminal(f.Fd()) {
		return f
	}
	return nil
}

// describeTerminal returns the user's terminal, whose size it follows until ctx ends.
func describeTerminal(ctx context.Context, env *command.Env) *client.Terminal {
	awaitResize := watchWindow(ctx)
	resized := make(chan client.TerminalSize)
	t := &client.Terminal{Type: env.Getenv("TERM"), Size: terminalSize(env), Resized: resized}

	go func(last client.TerminalSize) {
		for awaitResize() {
			size := terminalSize(env)
			if size == last {
				continue
			}
			last = size

			select {
			case resized <- size:
			case <-ctx.Done():
			}
		}
	}(t.Size)
	return t
}

// terminalSize returns the size of the first standard stream that is a terminal, or 80 by 24.
func terminalSize(env *command.Env) client.TerminalSize {
	for _, stream := range []any{output.Unescaped(env.Out.Stdout), env.In.Stdin, output.Unescaped(env.Out.Stderr)} {
		f := terminalFile(stream)
		if f == nil {
			continue
		}
		if columns, rows, err := term.GetSize(f.Fd()); err == nil && rows > 0 && columns > 0 {
			return client.TerminalSize{Rows: uint16(rows), Columns: uint16(columns)}
		}
	}
	return client.TerminalSize{Rows: 24, Columns: 80}
}

// begin puts the keyboard into raw mode once the command has started. Until then, Ctrl-C interrupts this program.
func (l *localConsole) begin() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.started = true
	if l.keyboard == nil || l.closed {
		return nil
	}
	if l.saved, err = term.MakeRaw(l.keyboard.Fd()); err != nil {
		return fmt.Errorf("cannot put the terminal into raw mode: %w", err)
	}
	return nil
}

func (l *localConsole) hasStarted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.started
}

// close restores the terminal. It may be called again.
func (l *localConsole) close() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.saved != nil {
		_ = term.Restore(l.keyboard.Fd(), l.saved) // it fails if the terminal is gone
	}
	l.saved, l.closed = nil, true
	l.stop()
}

// consoleInput is standard input. It returns [io.EOF] only if the data has really ended, and not after an interrupt or a closed
// terminal.
type consoleInput struct {
	ctx        context.Context
	from       io.Reader
	isKeyboard bool
}

// Read implements [io.Reader].
func (in *consoleInput) Read(b []byte) (int, error) {
	n, err := in.from.Read(b)
	switch {
	case !errors.Is(err, io.EOF):
		return n, err
	case in.isKeyboard: // in raw mode, Ctrl-D is a character
		return n, errors.New("the terminal was closed")
	case !isRegularFile(in.from) && !async.Sleep(in.ctx, interruptGrace):
		return n, in.ctx.Err()
	}
	return n, io.EOF
}

func isRegularFile(r io.Reader) bool {
	f, is := r.(*os.File)
	if !is {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}
