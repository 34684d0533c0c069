package console

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"sync"
	"time"
)

// Command is a command that has started.
type Command interface {
	// Write passes input. Close interrupts it.
	io.Writer
	// CloseInput ends the input.
	CloseInput() error
	// Resize changes the size of the terminal, if there is one.
	Resize(rows, columns uint16) error
	// Wait copies the output until the command has ended and all of it is written. Close interrupts it.
	Wait(stdout, stderr io.Writer) (Exit, error)
	// Close kills the command if it still runs. The command never sees that as the end of its input.
	Close()
}

// Serve starts a command and connects it to a client, until it has ended, the client is gone, or ctx ends.
// It then closes the command and the connection. The error says why the client has no exit status.
func Serve(ctx context.Context, conn *Conn, start func(context.Context) (Command, error)) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer conn.Close()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer conn.closeAfter(ctx)()

	s := &server{conn: conn, input: newInputQueue(), sizes: make(chan Size, 1)}
	hungUp := make(chan struct{})
	wg.Go(func() { conn.ping(ctx) })
	wg.Go(func() {
		defer close(hungUp)
		cancel(s.receive())
		conn.drain()
	})

	exit, err := s.run(ctx, start)

	defer time.AfterFunc(stallTimeout, conn.Close).Stop()
	if err != nil {
		_ = conn.WriteJSON(KindFailure, failureOf(err))
	} else {
		err = conn.WriteJSON(KindExit, exit)
	}
	<-hungUp
	return err
}

type server struct {
	conn  *Conn
	input *inputQueue
	sizes chan Size // holds the newest one
}

// receive reads the client's messages. It never waits for the command, so it notices at once when the client is gone.
func (s *server) receive() error {
	for {
		kind, payload, err := s.conn.Read()
		if err != nil {
			return err
		}

		switch kind {
		case KindInput:
			err = s.input.add(payload)
		case KindEOF:
			s.input.end()
		case KindResize:
			err = s.noteSize(payload)
		}
		if err != nil {
			return err
		}
	}
}

func (s *server) noteSize(payload []byte) error {
	var size Size
	if json.Unmarshal(payload, &size) != nil {
		return errProtocol("an invalid terminal size")
	}

	select {
	case <-s.sizes:
	default:
	}
	s.sizes <- size
	return nil
}

// run returns when the command is closed.
func (s *server) run(ctx context.Context, start func(context.Context) (Command, error)) (Exit, error) {
	cmd, err := start(ctx)
	if err != nil && ctx.Err() != nil {
		return Exit{}, context.Cause(ctx)
	}
	if err != nil {
		failure := failureOf(err)
		failure.NotStarted = true
		return Exit{}, failure
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	running, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { s.feed(running, cmd) })
	wg.Go(func() { s.resize(running, cmd) })
	wg.Go(func() {
		<-running.Done()
		cmd.Close()
	})

	if err := s.conn.Write(KindCredit, encodeCredit(window)); err != nil {
		return Exit{}, err
	}
	exit, err := cmd.Wait(output{s.conn, KindStdout}, output{s.conn, KindStderr})
	if ctx.Err() != nil { // the status may be that of the kill, and the output incomplete
		return Exit{}, context.Cause(ctx)
	}
	return exit, err
}

// feed passes the input to the command, and gives the client credit for what the command has accepted.
func (s *server) feed(ctx context.Context, cmd Command) {
	var data []byte
	for {
		var ended bool
		data, ended = s.input.take(ctx, data)

		for part := range slices.Chunk(data, chunk) {
			if _, err := cmd.Write(part); err != nil {
				return // it has closed its input
			}
			s.input.release(len(part))
			if s.conn.Write(KindCredit, encodeCredit(len(part))) != nil {
				return
			}
		}

		if ctx.Err() != nil {
			return
		}
		if ended {
			_ = cmd.CloseInput()
			return
		}
	}
}

func (s *server) resize(ctx context.Context, cmd Command) {
	for {
		select {
		case size := <-s.sizes:
			_ = cmd.Resize(size.Rows, size.Columns) // it may just have ended
		case <-ctx.Done():
			return
		}
	}
}

// output sends what is written to it as messages of one kind.
type output struct {
	conn *Conn
	kind Kind
}

// Write implements [io.Writer].
func (o output) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, chunk) {
		if err := o.conn.Write(o.kind, part); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}
