package console

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// Streams are what a client connects to a command.
type Streams struct {
	// Stdin is read once the command has started. Without it the input is empty, or, for a terminal, stays open.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Sizes yields the new sizes of the terminal; it may be nil.
	Sizes <-chan Size
	// Started is called when the command has started, before any input or output. Its error ends the console.
	Started func() error
}

// Attach sends a request and connects the streams, until the command has ended. Any other end is an error, and
// closes the connection without ending the input. A read or write that blocks in one of the streams may outlast the call.
func Attach(ctx context.Context, conn *Conn, req Request, streams Streams) (Exit, error) {
	return attach(ctx, conn, &req, streams)
}

// Join is [Attach] for a connection on which a request without a terminal was sent already.
func Join(ctx context.Context, conn *Conn, streams Streams) (Exit, error) {
	return attach(ctx, conn, nil, streams)
}

func attach(ctx context.Context, conn *Conn, req *Request, streams Streams) (Exit, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer conn.Close()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, conn.Close)()

	if req != nil {
		if err := conn.WriteJSON(KindOpen, req); err != nil {
			return Exit{}, err
		}
	}

	a := &attachment{conn: conn, streams: streams, isTerminal: req != nil && req.Terminal != nil, credited: make(chan struct{}, 1), abort: cancel}
	wg.Go(func() { conn.ping(ctx) })
	wg.Go(func() { a.sendSizes(ctx) })

	type result struct {
		exit Exit
		err  error
	}
	done := make(chan result, 1)
	go func() {
		exit, err := a.receive(ctx)
		done <- result{exit, err}
	}()

	select {
	case r := <-done:
		if ctx.Err() == nil {
			return r.exit, r.err
		}
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(farewellTimeout):
		}
	}
	return Exit{}, context.Cause(ctx)
}

type attachment struct {
	conn       *Conn
	streams    Streams
	isTerminal bool
	abort      context.CancelCauseFunc

	started  bool // only receive uses it
	credit   atomic.Int64
	credited chan struct{}
}

// receive reads the node's messages up to the last one.
func (a *attachment) receive(ctx context.Context) (Exit, error) {
	for {
		kind, payload, err := a.conn.Read()
		if err != nil {
			return Exit{}, err
		}

		switch kind {
		case KindCredit:
			err = a.addCredit(ctx, payload)
		case KindStdout:
			err = writeOutput(a.streams.Stdout, payload)
		case KindStderr:
			err = writeOutput(a.streams.Stderr, payload)
		case KindExit:
			return decodeExit(payload)
		case KindFailure:
			err = decodeFailure(payload)
		}
		if err != nil {
			return Exit{}, err
		}
	}
}

func writeOutput(to io.Writer, b []byte) error {
	if to == nil {
		return nil
	}
	if _, err := to.Write(b); err != nil {
		return fmt.Errorf("cannot write the output: %w", err)
	}
	return nil
}

func decodeExit(payload []byte) (Exit, error) {
	exit := Exit{Code: -1}
	if json.Unmarshal(payload, &exit) != nil || exit.Code < 0 {
		return Exit{}, errProtocol("an invalid exit status")
	}
	return exit, nil
}

func decodeFailure(payload []byte) error {
	f := &Failure{}
	if json.Unmarshal(payload, f) != nil {
		return errProtocol("an invalid error")
	}
	return f
}

func (a *attachment) addCredit(ctx context.Context, payload []byte) error {
	if len(payload) != len(encodeCredit(0)) {
		return errProtocol("an invalid credit")
	}
	a.credit.Add(int64(binary.BigEndian.Uint32(payload)))
	notify(a.credited)

	if a.started {
		return nil
	}
	a.started = true

	if a.streams.Started != nil {
		if err := a.streams.Started(); err != nil {
			return err
		}
	}
	go a.sendInput(ctx)
	return nil
}

// sendInput sends the end of the input only for [io.EOF]. Another error of the input ends the console.
func (a *attachment) sendInput(ctx context.Context) {
	if a.streams.Stdin == nil {
		if !a.isTerminal {
			_ = a.conn.Write(KindEOF, nil)
		}
		return
	}

	buffer := make([]byte, chunk)
	for a.awaitCredit(ctx) {
		n, err := a.streams.Stdin.Read(buffer[:min(chunk, a.credit.Load())])
		a.credit.Add(-int64(n))
		if ctx.Err() != nil {
			return
		}
		if n > 0 && a.conn.Write(KindInput, buffer[:n]) != nil {
			return // receive reports why
		}

		if errors.Is(err, io.EOF) {
			_ = a.conn.Write(KindEOF, nil)
			return
		}
		if err != nil {
			a.abort(fmt.Errorf("cannot read the input: %w", err))
			return
		}
	}
}

func (a *attachment) awaitCredit(ctx context.Context) bool {
	for a.credit.Load() <= 0 {
		select {
		case <-a.credited:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (a *attachment) sendSizes(ctx context.Context) {
	for {
		select {
		case size, open := <-a.streams.Sizes:
			if !open || a.conn.WriteJSON(KindResize, size) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
