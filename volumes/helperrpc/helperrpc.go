// Package helperrpc lets a node and its helper call each other through two unix sockets in a shared directory.
//
// Each call is one connection, so calls run side by side, and the death of either end ends them all. A caller cancels
// by closing its half, and still waits for the response: when Call returns, the handler has returned, or the error
// is [ErrBroken].
package helperrpc

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	maxFrame = 64 << 20
	// cancelTimeout is how long a handler may take to return once its call is canceled.
	cancelTimeout = time.Minute
	// maxSentErrors is how many errors an end remembers.
	maxSentErrors = 64
)

// ErrBroken matches the error of a call that has got no response. Its handler may still run.
var ErrBroken = errors.New("the volume helper does not respond")

// Handler responds to a call.
type Handler func(ctx context.Context, request []byte) ([]byte, error)

// End is one of the two ends.
type End struct {
	other    string
	handlers map[string]Handler
	listener net.Listener
	cancel   context.CancelFunc
	serving  sync.WaitGroup

	mu sync.Mutex
	// sent has the newest errors of handlers by their numbers, so that one which comes back is itself again.
	sent      map[int]error
	sentCount int
}

// Listen serves handlers at one socket, and makes calls to another. Their directory must keep out other users.
func Listen(own, other string, handlers map[string]Handler) (*End, error) {
	listener, err := net.Listen("unix", own)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(own, 0o666); err != nil { // the ends have different users
		return nil, errors.Join(err, listener.Close())
	}

	ctx, cancel := context.WithCancel(context.Background())
	e := &End{other: other, handlers: handlers, listener: listener, cancel: cancel, sent: map[int]error{}}
	e.serving.Go(func() { e.accept(ctx) })
	return e, nil
}

// Close cancels the handlers that run, and waits for them.
func (e *End) Close() {
	e.cancel()
	_ = e.listener.Close()
	e.serving.Wait()
}

// accept closes the listener at an error, so that calls fail and do not hang.
func (e *End) accept(ctx context.Context) {
	defer e.listener.Close() //nolint:errcheck // it may be closed already

	for {
		conn, err := e.listener.Accept()
		if err != nil {
			return
		}
		e.serving.Go(func() { e.serve(ctx, conn) })
	}
}

func (e *End) serve(life context.Context, conn net.Conn) {
	defer conn.Close() //nolint:errcheck // the caller sees an incomplete response
	stop := context.AfterFunc(life, func() { _ = conn.SetDeadline(time.Now()) })
	defer stop()

	method, request, err := readMessage(conn)
	handler := e.handlers[string(method)]
	if err != nil || handler == nil {
		return
	}

	ctx, cancel := context.WithCancel(life)
	defer cancel()
	e.serving.Go(func() {
		_, _ = conn.Read(make([]byte, 1)) // it returns when either side closes
		cancel()
	})

	response, failure := handler(ctx, request)
	_ = writeMessage(conn, e.encodeError(failure), response)
}

// Call calls a handler of the other end.
func (e *End) Call(ctx context.Context, method string, request []byte) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}

	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: e.other})
	if err != nil {
		return nil, broken(err)
	}
	defer conn.Close() //nolint:errcheck // the response is complete, or has failed

	stop := context.AfterFunc(ctx, func() {
		_ = conn.CloseWrite()
		_ = conn.SetDeadline(time.Now().Add(cancelTimeout))
	})
	defer stop()

	if err := writeMessage(conn, []byte(method), request); err != nil {
		return nil, broken(err)
	}
	failure, response, err := readMessage(conn)
	switch {
	case err != nil:
		return nil, broken(err)
	case len(failure) == 0:
		return response, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}
	return nil, e.decodeError(failure)
}

func broken(cause error) error {
	return &remoteError{
		text:   fmt.Sprintf("%v: %v", ErrBroken, cause),
		causes: []error{ErrBroken, fsm.Errorf(fsm.Unavailable, "", "", "%v: %v", ErrBroken, cause)},
	}
}

// JSON returns a handler whose request and response are JSON.
func JSON[In, Out any](handle func(context.Context, In) (Out, error)) Handler {
	return func(ctx context.Context, request []byte) ([]byte, error) {
		var in In
		if err := json.Unmarshal(request, &in); err != nil {
			return nil, err
		}
		out, err := handle(ctx, in)
		if err != nil {
			return nil, err
		}
		return json.Marshal(out)
	}
}

// Caller is what makes calls, such as an [End].
type Caller interface {
	Call(ctx context.Context, method string, request []byte) ([]byte, error)
}

// CallJSON calls a [JSON] handler.
func CallJSON[Out any](ctx context.Context, c Caller, method string, in any) (out Out, err error) {
	request, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	response, err := c.Call(ctx, method, request)
	if err != nil {
		return out, err
	}
	err = json.Unmarshal(response, &out)
	return out, err
}

// writeMessage writes two frames, each after its length.
func writeMessage(w io.Writer, head, body []byte) error {
	length := func(frame []byte) []byte { return binary.BigEndian.AppendUint32(nil, uint32(len(frame))) }
	frames := net.Buffers{length(head), head, length(body), body}
	_, err := frames.WriteTo(w)
	return err
}

func readMessage(r io.Reader) (head, body []byte, err error) {
	head, err = readFrame(r)
	if err != nil {
		return nil, nil, err
	}
	body, err = readFrame(r)
	return head, body, err
}

func readFrame(r io.Reader) ([]byte, error) {
	var length uint32
	if err := binary.Read(r, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	if length > maxFrame {
		return nil, fmt.Errorf("a message has %d bytes", length)
	}

	frame := make([]byte, length)
	_, err := io.ReadFull(r, frame)
	return frame, err
}
