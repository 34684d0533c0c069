package portstream

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/internal/sys/tcpend"
)

// A frame is a length of 16 bits and that many bytes. The empty frame is the end mark: its sender's program has closed
// its direction. A stream that ends without the mark becomes a reset, so that no program takes a part for the whole.
const (
	headerSize = 2
	maxPayload = 16<<10 - headerSize // a frame fills one TLS record
	// lastWordsTime is how long a side that has broken may take to deliver what it has sent before.
	lastWordsTime = 15 * time.Second
)

// stream is what a link needs of the way to another node. Close ends a read and a write that are under way.
type stream interface {
	io.ReadWriteCloser
	SetWriteDeadline(time.Time) error
}

// link copies bytes between a program's socket and a stream to another node.
type link struct {
	socket   *net.TCPConn
	toSocket *tcpend.Writer
	stream   stream
	// hasSentMark is set just before the end mark is written, because the other node may close as soon as it has it.
	hasSentMark atomic.Bool
}

// newLink makes the socket reset when it is closed, which it also does if the node is killed.
func newLink(socket *net.TCPConn, to stream) *link {
	_ = socket.SetLinger(0) // or the first read fails too
	return &link{socket: socket, toSocket: tcpend.NewWriter(socket), stream: to}
}

// carry copies until both directions have ended or ctx ends, and closes both sides.
func (l *link) carry(ctx context.Context) {
	defer context.AfterFunc(ctx, l.abort)()

	var isSent bool
	var sending sync.WaitGroup
	sending.Go(func() { isSent = l.send() })
	isReceived := l.receive()
	sending.Wait()

	if isSent && isReceived {
		_ = l.socket.SetLinger(-1) // so that the program still gets the last bytes
	}
	l.abort()
}

// abort closes both sides. The socket is reset, unless carry has seen both directions end.
func (l *link) abort() {
	_ = l.socket.Close()
	_ = l.stream.Close()
}

// send copies from the socket to the stream, and reports whether it has passed on a clean end.
func (l *link) send() (isClean bool) {
	frame := make([]byte, headerSize+maxPayload)
	for {
		n, err := l.socket.Read(frame[headerSize:]) // a socket returns either bytes or an error
		isEnd := errors.Is(err, io.EOF) && !l.toSocket.HasFailed()
		if err != nil && !isEnd {
			l.abort()
			return false
		}

		if endsWithLine(frame[headerSize : headerSize+n]) {
			socket.AckNow(l.socket)
		}

		l.hasSentMark.Store(isEnd)
		binary.BigEndian.PutUint16(frame, uint16(n))
		if _, err := l.stream.Write(frame[:headerSize+n]); err != nil {
			_ = l.socket.SetWriteDeadline(time.Now().Add(lastWordsTime))
			return false
		}
		if isEnd {
			return true
		}
	}
}

// endsWithLine reports whether bytes end as an HTTP head, a line of one, or a chunk does. A server with Nagle's algorithm
// may then hold back the rest until they are acknowledged. A whole reply with a length ends with its JSON instead.
func endsWithLine(payload []byte) bool { return bytes.HasSuffix(payload, []byte("\r\n")) }

// receive copies from the stream to the socket, and reports whether it has passed on a clean end.
func (l *link) receive() (isClean bool) {
	buffer := make([]byte, maxPayload)
	for {
		payload, err := readFrame(l.stream, buffer)
		if err != nil {
			l.abort()
			return false
		}
		if len(payload) == 0 {
			_ = l.socket.CloseWrite() // or send fails too
			return l.awaitOwnMark()
		}

		if _, err := l.toSocket.Write(payload); err != nil {
			_ = l.stream.SetWriteDeadline(time.Now().Add(lastWordsTime))
			return false
		}
	}
}

// awaitOwnMark watches a stream that has delivered its mark, and reports whether it lasts until this side has sent its
// own. Otherwise a server that ignores the end of its input would keep the link after the other node has died.
func (l *link) awaitOwnMark() bool {
	if !l.hasSentMark.Load() {
		_, _ = l.stream.Read(make([]byte, 1)) // the other node sends no more, and closes when it has both marks
	}
	if !l.hasSentMark.Load() {
		l.abort()
		return false
	}
	return true
}

// readFrame returns the payload of the next frame, in the buffer.
func readFrame(stream io.Reader, buffer []byte) ([]byte, error) {
	if _, err := io.ReadFull(stream, buffer[:headerSize]); err != nil {
		return nil, err
	}

	size := int(binary.BigEndian.Uint16(buffer))
	if size > len(buffer) {
		return nil, errors.New("the frame is too long")
	}
	_, err := io.ReadFull(stream, buffer[:size])
	return buffer[:size], err
}
