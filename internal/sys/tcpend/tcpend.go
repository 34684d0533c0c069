// Package tcpend tells the clean end of a TCP connection from a reset.
//
// A socket reports a reset only once. If a write gets that error, a read sees a clean end, and a program that copies the
// connection would pass on a part for the whole.
package tcpend

import (
	"io"
	"sync/atomic"
	"time"
)

// verdictTime is how long the end of a socket waits for a write that is under way. After a reset, that fails at once.
const verdictTime = time.Second

// Writer writes to a socket, and remembers a failure for the socket's reader.
type Writer struct {
	socket    io.Writer
	hasFailed atomic.Bool
	// writing holds a token from the start of a write until hasFailed has its outcome.
	writing chan struct{}
}

// NewWriter returns the writer through which all writes to a socket must go.
func NewWriter(socket io.Writer) *Writer {
	return &Writer{socket: socket, writing: make(chan struct{}, 1)}
}

// Write implements [io.Writer].
func (w *Writer) Write(data []byte) (int, error) {
	w.writing <- struct{}{}
	defer func() { <-w.writing }()

	n, err := w.socket.Write(data)
	if err != nil {
		w.hasFailed.Store(true)
	}
	return n, err
}

// HasFailed reports whether the end that a read has seen is a reset. A reset wakes the read and the write together,
// so it waits for a write that is under way. One that stays blocked has an intact socket.
func (w *Writer) HasFailed() bool {
	select {
	case w.writing <- struct{}{}:
		<-w.writing
	case <-time.After(verdictTime):
	}
	return w.hasFailed.Load()
}
