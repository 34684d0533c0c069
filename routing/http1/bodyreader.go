package http1

import (
	"io"
	"math"
)

// Body is the body of a request as an [io.Reader], for a server that reads it itself. It is as
// strict as [Reader.CopyBody], and has the same errors. It is valid until the next head is read.
type Body struct {
	r          *Reader
	left       int64 // of the body, or of its present chunk
	chunked    bool
	begun      bool  // a chunk was read, so its line break comes before the next
	extensions int64 // see nextChunk
	err        error // io.EOF once all is read
}

// Body returns the body of the request that was just read.
func (r *Reader) Body(q *Request) Body {
	b := Body{r: r, left: q.Length, chunked: q.Body == BodyChunked}
	if q.Body == BodyNone {
		b.err = io.EOF
	}
	return b
}

// Read implements [io.Reader]. An error is final.
func (b *Body) Read(p []byte) (int, error) {
	var none sink // nothing waits to be written
	if b.err == nil && b.left == 0 && b.begun {
		b.err = b.r.chunkEnd(&none)
	}
	if b.err == nil && b.left == 0 {
		b.begun = true
		if b.left, b.err = b.r.nextChunk(&none, &b.extensions); b.err == nil && b.left == 0 {
			b.err = io.EOF
		}
	}
	if b.err == nil && b.r.Buffered() == 0 {
		if err := b.r.fillBody(int(min(b.left, bodyWindow)), math.MaxInt64); err != nil {
			b.err = readError(unexpected(err, true))
		}
	}
	if b.err != nil {
		return 0, b.err
	}
	n := copy(p, b.r.next(min(b.left, int64(len(p)))))
	if b.left -= int64(n); b.left == 0 && !b.chunked {
		b.err = io.EOF
	}
	return n, b.err
}
