package h2c

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"sync"

	"github.com/pacelinehq/paceline/routing/http1"
)

const (
	// resendLimit is how much of a body is kept, to be sent again if an instance declines its stream.
	resendLimit = 64 << 10
	// piecesAhead is how many pieces of a body are accepted before the instance reads any. An exchange writes a
	// kept body before it reads the response, so all of that must fit.
	piecesAhead = 8
)

// resendableBody is the body of a call on its way from the pipe to net/http. It owns all its bytes, because
// net/http may still read when the exchange has ended and its buffers serve another client.
type resendableBody struct {
	ctx    context.Context
	pieces chan []byte
	err    error // why pieces is closed; io.EOF at the end of a whole body

	last *bodyReader // the call's own

	mu   sync.Mutex // held while a reader waits for a piece
	kept [][]byte   // all pieces that were read, while size is within resendLimit
	size int
}

func newResendableBody(ctx context.Context) *resendableBody {
	return &resendableBody{ctx: ctx, pieces: make(chan []byte, piecesAhead)}
}

// receive reads the body behind a head, until it or the call ends.
func (b *resendableBody) receive(r *http1.Reader, head *http1.Request) {
	_, err := r.CopyBody(b, head.Body, head.Length, http1.CopyOptions{})
	b.err = cmp.Or(err, io.EOF)
	close(b.pieces)
}

// Write implements [io.Writer] for receive.
func (b *resendableBody) Write(p []byte) (int, error) {
	select {
	case b.pieces <- bytes.Clone(p):
		return len(p), nil
	case <-b.ctx.Done():
		return 0, b.ctx.Err()
	}
}

// open returns a reader of the body from its beginning. Any but the first needs a successful rewind.
func (b *resendableBody) open() io.ReadCloser {
	b.last = &bodyReader{body: b, closed: make(chan struct{})}
	return b.last
}

// rewind closes the last reader, and reports whether another can begin anew. A nil body is an empty one.
func (b *resendableBody) rewind() bool {
	if b == nil {
		return true
	}
	_ = b.last.Close()

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.size <= resendLimit
}

// piece returns the nth piece, and waits for it if no reader has had it yet.
func (b *resendableBody) piece(n int, closed <-chan struct{}) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	select {
	case <-closed: // it must not take a piece from its successor
		return nil, io.ErrClosedPipe
	default:
	}
	if n < len(b.kept) {
		return b.kept[n], nil
	}

	select {
	case <-closed:
		return nil, io.ErrClosedPipe
	case p, ok := <-b.pieces:
		if !ok {
			return nil, b.err
		}
		b.keep(p)
		return p, nil
	}
}

// keep remembers a piece, or forgets all once there are too many. b.mu is held.
func (b *resendableBody) keep(p []byte) {
	b.size = min(b.size+len(p), resendLimit+1)
	if b.size > resendLimit {
		b.kept = nil
		return
	}
	b.kept = append(b.kept, p)
}

// bodyReader is the body of one stream. Close interrupts a Read, as net/http needs it to.
type bodyReader struct {
	body   *resendableBody
	next   int    // the number of the next piece
	rest   []byte // of the last piece
	closed chan struct{}
	once   sync.Once
}

// Read implements [io.Reader].
func (r *bodyReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		piece, err := r.body.piece(r.next, r.closed)
		if err != nil {
			return 0, err
		}
		r.rest = piece
		r.next++
	}

	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// Close implements [io.Closer].
func (r *bodyReader) Close() error {
	r.once.Do(func() { close(r.closed) })
	return nil
}
