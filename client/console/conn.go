package console

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// ErrLost matches the errors of a connection that has ended or gone silent.
var ErrLost = errors.New("the connection was lost")

// lengthBytes stand before each message on a stream.
const lengthBytes = 4

// transport carries whole messages.
type transport interface {
	// read appends the next message to a buffer.
	read(to *bytes.Buffer) error
	// write sends a message, which begins with its length.
	write(message []byte) error
	close()
}

// Conn is one end of a console's connection. One goroutine may read while others write.
type Conn struct {
	transport transport
	in        bytes.Buffer
	timedOut  atomic.Pointer[string]

	// writing has an element while a message is written, which may take as long as the other side stalls.
	writing chan struct{}
	out     []byte
}

// OverStream returns the connection between two nodes.
func OverStream(c net.Conn) *Conn { return newConn(stream{c}) }

// OverWebSocket returns the connection between a client and a node.
func OverWebSocket(c *websocket.Conn) *Conn {
	c.SetReadLimit(maxMessage)
	return newConn(webSocket{c})
}

func newConn(t transport) *Conn { return &Conn{transport: t, writing: make(chan struct{}, 1)} }

// Read returns the next message. Its payload is valid until the next call.
func (c *Conn) Read() (Kind, []byte, error) {
	defer c.limit(silenceTimeout, "nothing was received").Stop()

	c.in.Reset()
	if err := c.transport.read(&c.in); err != nil {
		return 0, nil, c.lost()
	}

	message := c.in.Bytes()
	if len(message) == 0 {
		return 0, nil, errProtocol("an empty message")
	}
	return Kind(message[0]), message[1:], nil
}

// Write sends a message.
func (c *Conn) Write(kind Kind, payload []byte) error {
	if len(payload) >= maxMessage {
		return fsm.Errorf(fsm.TooLarge, "command", "", "is longer than %d KiB", maxMessage>>10).WithHint("pass the text on standard input, with -i")
	}

	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	defer c.limit(stallTimeout, "nothing was read").Stop()

	c.out = binary.BigEndian.AppendUint32(c.out[:0], uint32(1+len(payload)))
	c.out = append(c.out, byte(kind))
	c.out = append(c.out, payload...)
	if err := c.transport.write(c.out); err != nil {
		return c.lost()
	}
	return nil
}

// WriteJSON sends a message whose payload is JSON.
func (c *Conn) WriteJSON(kind Kind, v any) error {
	payload, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return c.Write(kind, payload)
}

// ReadOpen reads the first message.
func (c *Conn) ReadOpen(v any) error {
	kind, payload, err := c.Read()
	if err != nil {
		return err
	}
	if kind != KindOpen || json.Unmarshal(payload, v) != nil {
		return errProtocol("no valid request as its first message")
	}
	return nil
}

// Refuse sends an error as the last message, and closes the connection. Nobody else may be reading.
func (c *Conn) Refuse(err error) {
	defer c.Close()
	defer time.AfterFunc(farewellTimeout, c.Close).Stop()

	var wg sync.WaitGroup
	wg.Go(c.drain)
	_ = c.WriteJSON(KindFailure, failureOf(err))
	wg.Wait()
}

// Close ends the connection, and interrupts reads and writes.
func (c *Conn) Close() { c.transport.close() }

// drain reads until the other side hangs up. Closing with unread data would reset the connection, and discard what is on its way.
func (c *Conn) drain() {
	for {
		if _, _, err := c.Read(); err != nil {
			return
		}
	}
}

// ping shows that this side lives, until ctx ends.
func (c *Conn) ping(ctx context.Context) {
	for async.Sleep(ctx, pingEvery) {
		if c.Write(KindPing, nil) != nil {
			return
		}
	}
}

// limit closes the connection after a time, unless the timer is stopped.
func (c *Conn) limit(d time.Duration, what string) *time.Timer {
	return time.AfterFunc(d, func() {
		c.timedOut.CompareAndSwap(nil, new(fmt.Sprintf("%s for %s", what, d)))
		c.Close()
	})
}

// closeAfter closes the connection soon after ctx has ended, until stop is called.
func (c *Conn) closeAfter(ctx context.Context) (stop func()) {
	timer := time.AfterFunc(stallTimeout, c.Close)
	timer.Stop()

	release := context.AfterFunc(ctx, func() { timer.Reset(farewellTimeout) })
	return func() {
		release()
		timer.Stop()
	}
}

func (c *Conn) lost() error {
	if why := c.timedOut.Load(); why != nil {
		return fmt.Errorf("%w: %s", ErrLost, *why)
	}
	return ErrLost
}

type stream struct{ conn net.Conn }

func (s stream) read(to *bytes.Buffer) error {
	var head [lengthBytes]byte
	if _, err := io.ReadFull(s.conn, head[:]); err != nil {
		return err
	}

	n := binary.BigEndian.Uint32(head[:])
	if n > maxMessage {
		return errProtocol("a message that is too long")
	}
	_, err := io.CopyN(to, s.conn, int64(n))
	return err
}

func (s stream) write(message []byte) error {
	_, err := s.conn.Write(message)
	return err
}

func (s stream) close() { _ = s.conn.Close() }

type webSocket struct{ conn *websocket.Conn }

func (w webSocket) read(to *bytes.Buffer) error {
	_, r, err := w.conn.Reader(context.Background())
	if err != nil {
		return err
	}
	_, err = to.ReadFrom(r)
	return err
}

func (w webSocket) write(message []byte) error {
	return w.conn.Write(context.Background(), websocket.MessageBinary, message[lengthBytes:])
}

func (w webSocket) close() { _ = w.conn.CloseNow() }
