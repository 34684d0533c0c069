package peer

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// errConnLost is a stream that ended while a request was under way.
var errConnLost = errors.New("the connection was lost")

// frameConn exchanges frames, each a u32 length and its bytes. One goroutine
// writes, so that nobody holds a lock while the network is slow and so that
// frames which wait together share a system call.
type frameConn struct {
	conn  net.Conn
	out   chan []byte
	done  chan struct{}
	once  sync.Once
	calls atomic.Int32 // under way
}

func newFrameConn(c net.Conn) *frameConn {
	return &frameConn{conn: c, out: make(chan []byte, maxFrameQueue), done: make(chan struct{})}
}

// bufferSize returns the size of the read and the write buffer. TLS moves one record with each system call, so
// more than a record would only take memory, on hundreds of streams.
func (f *frameConn) bufferSize() int {
	if s, is := f.conn.(*Stream); is && s.Key() != nil {
		return tlsRecord
	}
	return plainBuffer
}

// close ends the stream and everybody who waits for it.
func (f *frameConn) close() {
	f.once.Do(func() {
		close(f.done)
		discard(f.conn)
	})
}

// send queues a frame that begins with 4 spare bytes for its length, and takes it over.
func (f *frameConn) send(frame []byte, stop <-chan struct{}) error {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	select {
	case f.out <- frame:
		return nil
	case <-f.done:
		return errConnLost
	case <-stop:
		return errConnLost
	}
}

// writeLoop writes frames until the stream ends.
func (f *frameConn) writeLoop() {
	defer f.close()
	w := bufio.NewWriterSize(f.conn, f.bufferSize())
	for {
		select {
		case frame := <-f.out:
			if _, err := w.Write(frame); err != nil {
				return
			}
			recycleFrame(frame)
		case <-f.done:
			return
		}
		if len(f.out) == 0 && f.calls.Load() > 1 {
			runtime.Gosched() // others may be about to send
		}
		if len(f.out) == 0 {
			if err := w.Flush(); err != nil {
				return
			}
		}
	}
}

// readLoop calls use for each frame until the stream ends.
func (f *frameConn) readLoop(use func(frame []byte) error) {
	defer f.close()
	r := bufio.NewReaderSize(f.conn, f.bufferSize())
	var head [4]byte
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return
		}
		n := binary.BigEndian.Uint32(head[:])
		if n > maxFrame {
			return
		}
		frame, err := f.readBody(r, int(n))
		if err != nil {
			return
		}
		if err := use(frame); err != nil {
			return
		}
	}
}

// readBody reads the n bytes of a frame. They have to arrive in time, and take
// memory only as they arrive: a peer that announces a large frame and never
// ends it would hold both for as long as it likes.
func (f *frameConn) readBody(r *bufio.Reader, n int) ([]byte, error) {
	if n <= r.Buffered() {
		frame := make([]byte, n)
		_, err := io.ReadFull(r, frame)
		return frame, err
	}
	if err := f.conn.SetReadDeadline(time.Now().Add(frameTimeout)); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	b.Grow(min(n, firstBodyBytes) + bytes.MinRead) // with less to spare, the last read would double the buffer
	if _, err := io.CopyN(&b, r, int64(n)); err != nil {
		return nil, err
	}
	return b.Bytes(), f.conn.SetReadDeadline(time.Time{})
}

// Frames from minPooledFrame to pooledFrame bytes are built in recycled buffers. A bulk copy would
// otherwise leave all that it sends to the garbage collector, which delays requests.
const (
	minPooledFrame = 96 << 10
	pooledFrame    = 384 << 10
)

var framePool = sync.Pool{New: func() any { return new([pooledFrame]byte) }}

// newFrame returns the 4 spare bytes of a frame, with capacity for size more.
func newFrame(size int) []byte {
	if size < minPooledFrame || 4+size > pooledFrame {
		return make([]byte, 4, 4+size)
	}
	return framePool.Get().(*[pooledFrame]byte)[:4]
}

// recycleFrame takes back a frame that was written.
func recycleFrame(frame []byte) {
	if cap(frame) == pooledFrame {
		framePool.Put((*[pooledFrame]byte)(frame[:pooledFrame]))
	}
}

// The status of a reply.
const (
	replyOK byte = iota
	replyError
	replyNotLeader
)

// A request is id u64, method (u8 length), payload; a reply is id u64, status,
// payload.
func requestFrame(id uint64, method string, payload []byte) []byte {
	b := newFrame(8 + 1 + len(method) + len(payload))
	b = binary.BigEndian.AppendUint64(b, id)
	b = append(b, byte(len(method)))
	b = append(b, method...)
	return append(b, payload...)
}

func replyFrame(id uint64, status byte, payload []byte) []byte {
	b := newFrame(8 + 1 + len(payload))
	b = binary.BigEndian.AppendUint64(b, id)
	b = append(b, status)
	return append(b, payload...)
}

// errBadFrame is a frame that no peer of this version sends.
var errBadFrame = errors.New("malformed frame")

func splitRequest(b []byte) (id uint64, method string, payload []byte, err error) {
	if len(b) < 9 || len(b) < 9+int(b[8]) || b[8] > maxMethod {
		return 0, "", nil, errBadFrame
	}
	n := 9 + int(b[8])
	return binary.BigEndian.Uint64(b), string(b[9:n]), b[n:], nil
}

func splitReply(b []byte) (id uint64, status byte, payload []byte, err error) {
	if len(b) < 9 {
		return 0, 0, nil, errBadFrame
	}
	return binary.BigEndian.Uint64(b), b[8], b[9:], nil
}
