package console_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client/console"
)

// command runs a function as a command, and records how it was ended.
type command struct {
	run    func(stdin io.Reader, stdout, stderr io.Writer) int
	stdin  *io.PipeReader
	input  *io.PipeWriter
	sizes  chan console.Size
	sawEOF atomic.Bool
	closed chan struct{}
}

func newCommand(run func(stdin io.Reader, stdout, stderr io.Writer) int) *command {
	c := &command{run: run, sizes: make(chan console.Size, 1), closed: make(chan struct{})}
	c.stdin, c.input = io.Pipe()
	return c
}

func (c *command) Write(b []byte) (int, error) { return c.input.Write(b) }

func (c *command) CloseInput() error {
	c.sawEOF.Store(true)
	return c.input.Close()
}

func (c *command) Resize(rows, columns uint16) error {
	c.sizes <- console.Size{Rows: rows, Columns: columns}
	return nil
}

func (c *command) Wait(stdout, stderr io.Writer) (console.Exit, error) {
	return console.Exit{Code: c.run(c.stdin, stdout, stderr)}, nil
}

func (c *command) Close() {
	_ = c.stdin.Close()
	close(c.closed)
}

func cat(stdin io.Reader, stdout, stderr io.Writer) int {
	_, _ = io.Copy(stdout, stdin)
	_, _ = io.WriteString(stderr, "done")
	return 3
}

// path is a client's way to a command through a relay.
type path struct {
	client *console.Conn
	// clientWire and nodeWire are the ends of the two connections that lead away from the relay.
	clientWire, nodeWire net.Conn
	endRelay, endNode    context.CancelCauseFunc
	served               chan error
}

func connect(t *testing.T, cmd *command) *path {
	clientEnd, relayFront := net.Pipe()
	relayBack, nodeEnd := net.Pipe()
	p := &path{client: console.OverStream(clientEnd), clientWire: clientEnd, nodeWire: nodeEnd, served: make(chan error, 1)}

	relayCtx, endRelay := context.WithCancelCause(context.Background())
	nodeCtx, endNode := context.WithCancelCause(context.Background())
	p.endRelay, p.endNode = endRelay, endNode

	var wg sync.WaitGroup
	wg.Go(func() { console.Relay(relayCtx, console.OverStream(relayFront), console.OverStream(relayBack)) })
	wg.Go(func() {
		p.served <- console.Serve(nodeCtx, console.OverStream(nodeEnd), func(context.Context) (console.Command, error) { return cmd, nil })
	})
	t.Cleanup(func() {
		p.client.Close()
		wg.Wait()
	})
	return p
}

func TestInputAndOutputArriveUnchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := make([]byte, 3<<20+17) // more than one window
		_, _ = rand.NewChaCha8([32]byte{1}).Read(data)

		var stdout, stderr bytes.Buffer
		streams := console.Streams{Stdin: iotest.DataErrReader(bytes.NewReader(data)), Stdout: &stdout, Stderr: &stderr}
		exit, err := console.Attach(t.Context(), connect(t, newCommand(cat)).client, console.Request{}, streams)

		if err != nil || exit.Code != 3 || !bytes.Equal(stdout.Bytes(), data) || stderr.String() != "done" {
			t.Errorf("%+v, %v, %d of %d bytes, stderr %q", exit, err, stdout.Len(), len(data), &stderr)
		}
	})
}

func TestAnIdleConsoleLastsAndResizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cmd, sizes := newCommand(cat), make(chan console.Size)
		stdin, keyboard := io.Pipe()
		go func() {
			time.Sleep(time.Hour) //archtest:ok virtual time
			sizes <- console.Size{Rows: 50, Columns: 132}
			if got := <-cmd.sizes; got.Rows != 50 || got.Columns != 132 {
				t.Errorf("size %+v", got)
			}
			_ = keyboard.Close()
		}()

		exit, err := console.Attach(t.Context(), connect(t, cmd).client, console.Request{}, console.Streams{Stdin: stdin, Sizes: sizes})
		if err != nil || exit.Code != 3 {
			t.Errorf("%+v, %v", exit, err)
		}
	})
}

func TestNoFaultLooksLikeTheEndOfInput(t *testing.T) {
	type scene struct {
		*path
		input  *io.PipeWriter
		cancel context.CancelCauseFunc
	}
	for name, c := range map[string]struct {
		fault func(scene)
		says  string
	}{
		"the input fails":         {func(s scene) { s.input.CloseWithError(io.ErrUnexpectedEOF) }, "cannot read the input"},
		"the user interrupts":     {func(s scene) { s.cancel(errors.New("interrupted")) }, "interrupted"},
		"the connection ends":     {func(s scene) { _ = s.clientWire.Close() }, "connection was lost"},
		"the node is unreachable": {func(s scene) { _ = s.nodeWire.Close() }, "node stopped responding"},
		"the token is revoked":    {func(s scene) { s.endRelay(errors.New("revoked")) }, "revoked"},
		"the node shuts down":     {func(s scene) { s.endNode(console.ErrShutdown("n1")) }, "is shutting down"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cmd := newCommand(cat)
				p := connect(t, cmd)
				ctx, cancel := context.WithCancelCause(t.Context())
				stdin, input := io.Pipe()
				defer input.Close() //nolint:errcheck // it ends the reader

				go func() {
					_, _ = io.WriteString(input, "half of a dump")
					synctest.Wait()
					c.fault(scene{p, input, cancel})
				}()
				_, err := console.Attach(ctx, p.client, console.Request{}, console.Streams{Stdin: stdin})

				<-cmd.closed
				if err == nil || !strings.Contains(err.Error(), c.says) || cmd.sawEOF.Load() || <-p.served == nil {
					t.Errorf("error %v, want %q; end of input: %t", err, c.says, cmd.sawEOF.Load())
				}
			})
		})
	}
}

func TestAClientThatMisbehavesLosesItsCommand(t *testing.T) {
	for name, behave := range map[string]func(*console.Conn){
		"it is silent": func(c *console.Conn) {
			for _, _, err := c.Read(); err == nil; {
				_, _, err = c.Read()
			}
		},
		"it never reads": func(c *console.Conn) {
			for c.Write(console.KindPing, nil) == nil {
				time.Sleep(10 * time.Second) //archtest:ok virtual time
			}
		},
		"it exceeds its credit": func(c *console.Conn) {
			go func() {
				for c.Write(console.KindInput, make([]byte, 64<<10)) == nil {
					synctest.Wait()
				}
			}()
			for kind, _, err := c.Read(); err == nil && kind != console.KindFailure; {
				kind, _, err = c.Read()
			}
			c.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cmd := newCommand(nil)
				cmd.run = func(_ io.Reader, stdout, _ io.Writer) int {
					_, _ = stdout.Write(make([]byte, 1<<20))
					<-cmd.closed
					return 137
				}

				p := connect(t, cmd)
				behave(p.client)
				if err := <-p.served; err == nil || cmd.sawEOF.Load() {
					t.Errorf("error %v; end of input: %t", err, cmd.sawEOF.Load())
				}
			})
		})
	}
}

type cutOff time.Time

func (c cutOff) Stale() time.Duration { return time.Since(time.Time(c)) }

func TestAConsoleEndsWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := console.WhileInContact(t.Context(), "n1", cutOff(began))
		defer cancel()

		<-ctx.Done()
		if took := time.Since(began); took != 30*time.Second || !strings.Contains(context.Cause(ctx).Error(), "leader") {
			t.Errorf("after %s: %v", took, context.Cause(ctx))
		}
	})
}
