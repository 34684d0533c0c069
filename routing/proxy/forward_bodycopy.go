package proxy

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/spool"
)

const (
	// copiedBodyLimit is the largest streamed body that can be sent again after its owner has refused it.
	copiedBodyLimit = 16 << 20
	// copiedBytes bounds a copy, which includes the framing of chunks.
	copiedBytes = copiedBodyLimit + copiedBodyLimit/8
)

var (
	errUploadStopped = errors.New("the upload was stopped")
	errCopyDropped   = errors.New("its copy was dropped")
)

// bodyCopy streams a request's body to the owner of a shard, and keeps a copy in case that owner refuses the request.
//
//	client ── receive ──► one piece at a time ── sendBody ──► owner
//	                                               │   ▲ first, in a later attempt
//	                                               ▼   │
//	                                               spool
//
// One goroutine reads from the client for the whole request, so an attempt can end without cutting the body. It waits
// while no attempt takes its piece. A copy that grows too large, or finds no space, is dropped, and the body streams on.
type bodyCopy struct {
	from       downstream
	pieces     chan []byte   // as they are written to an instance, with their framing
	taken      chan struct{} // the last piece's buffer is free again
	interrupts chan struct{} // ends the present sendBody
	closed     chan struct{}

	received chan struct{} // closed when the next three are set
	n        int64
	gone     bool
	err      error

	kept       *spool.Body // nil once it is dropped. It belongs to the upload while one runs
	isUnneeded atomic.Bool
	isInvited  bool // the client has got 100 Continue
}

// mayCopyBody reports whether a streamed body is to be copied.
func (x *exchange) mayCopyBody() bool {
	return x.attempts.IsSharded && x.req.Length <= copiedBodyLimit
}

// startBodyCopy begins to read the body. The reader of the client's connection belongs to the copy until it is closed.
func (x *exchange) startBodyCopy() *bodyCopy {
	b := &bodyCopy{
		from: x.to, kept: x.newSpool(), pieces: make(chan []byte), taken: make(chan struct{}, 1),
		interrupts: make(chan struct{}, 1), closed: make(chan struct{}), received: make(chan struct{}),
	}
	b.kept.MakeOptional()

	req, stall, limit := x.req, x.stall(), x.maxBodyBytes()
	go func() {
		defer close(b.received)
		b.n, b.gone, b.err = b.from.sendBody(b, req, stall, limit)
	}()
	return b
}

// writer implements [bodySink].
func (b *bodyCopy) writer() io.Writer { return b }

// moves implements [bodySink]. sendBody sets the instance's deadlines.
func (*bodyCopy) moves(time.Duration) {}

// Write implements [io.Writer] for the client's side. It returns when an attempt has taken p.
func (b *bodyCopy) Write(p []byte) (int, error) {
	select {
	case b.pieces <- p:
		<-b.taken
		return len(p), nil
	case <-b.closed:
		return 0, errUploadStopped
	}
}

// sendBody implements [bodySource]. It sends what earlier attempts have sent, and then the rest as it arrives.
func (b *bodyCopy) sendBody(to bodySink, req *http1.Request, stall time.Duration, limit int64) (n int64, gone bool, err error) {
	if b.kept == nil {
		return 0, true, &spool.Error{Err: errCopyDropped}
	}
	defer b.dropIfUnneeded()

	n, gone, err = spooledBody{body: b.kept, mayResend: true}.sendBody(to, req, stall, limit)
	for err == nil {
		select {
		case p := <-b.pieces:
			b.keep(p)
			to.moves(stall)
			_, err = to.writer().Write(p)
			n += int64(len(p))
			b.taken <- struct{}{}
		case <-b.received:
			return b.n, b.gone, b.err
		case <-b.interrupts:
			err = errUploadStopped
		}
	}
	return n, gone, err
}

// interruptBody implements [bodySource]. The client's side goes on.
func (b *bodyCopy) interruptBody() {
	select {
	case b.interrupts <- struct{}{}:
	default:
	}
}

// keep adds a piece to the copy, or else drops the copy.
func (b *bodyCopy) keep(p []byte) {
	b.dropIfUnneeded()
	if b.kept == nil {
		return
	}
	if b.kept.Size()+int64(len(p)) > copiedBytes {
		b.drop()
		return
	}

	_, err := b.kept.Write(p)
	if err != nil { // only a refusal would fail the request now
		b.drop()
	}
}

func (b *bodyCopy) drop() {
	if b.kept != nil {
		b.kept.Close()
		b.kept = nil
	}
}

func (b *bodyCopy) dropIfUnneeded() {
	if b.isUnneeded.Load() {
		b.drop()
	}
}

// forget frees the copy as soon as the upload allows, because the owner has accepted the request.
func (b *bodyCopy) forget(u *upload) {
	b.isUnneeded.Store(true)
	if u.ended() {
		b.drop()
	}
}

// rewind prepares another attempt after an upload has stopped, and reports whether that can get the whole body.
func (b *bodyCopy) rewind() bool {
	select {
	case <-b.interrupts:
	default:
	}
	return b.kept != nil
}

// close stops reading from the client, and frees the copy. No upload may be running. It may be called again.
func (b *bodyCopy) close() {
	select {
	case <-b.received:
	default:
		close(b.closed)
		b.from.interruptBody()
		<-b.received
	}
	b.drop()
}

// rewindBody ends an attempt that the owner has not begun, and reports whether another can get the whole body.
func (x *exchange) rewindBody() bool {
	if x.upload == nil { // it is kept, or nothing of it was read in this attempt
		return true
	}

	x.claim.Give(memory(x.uploadCharge))
	x.upload, x.uploadCharge = nil, 0
	return x.isBuffered || (x.bodyCopy != nil && x.bodyCopy.rewind())
}

// passInterim passes a 1xx response on. A client whose request is sent again is invited to send its body only once.
func (x *exchange) passInterim(c *upConn) error {
	if x.to == nil { // an own request
		return nil
	}
	if b := x.bodyCopy; b != nil && c.resp.Status == http.StatusContinue {
		if b.isInvited {
			return nil
		}
		b.isInvited = true
	}
	return x.to.interim(x, c)
}
