package outlet

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
)

// The first byte of a frame that is a whole message (RFC 6455, 5.2).
const (
	textFrame   = 0x81
	binaryFrame = 0x82
	closeFrame  = 0x88
	pingFrame   = 0x89
)

const (
	// bufferSize holds any control frame, so that the library writes each in one piece.
	bufferSize = 256
	// frameCopies is how often a client's frame is in memory: as it came, twice in its turn's JSON, and in the call.
	frameCopies = 5
)

var ping = []byte{pingFrame, 0}

// closeCodes has the status for each reason. All others have 1013, "try again later".
var closeCodes = map[durablekeys.Reason]websocket.StatusCode{
	durablekeys.ByClient:     websocket.StatusNormalClosure,
	durablekeys.ByProgram:    websocket.StatusNormalClosure,
	durablekeys.NodeStopping: websocket.StatusGoingAway,
	durablekeys.InvalidFrame: websocket.StatusInvalidFramePayloadData,
	durablekeys.LargeFrame:   websocket.StatusMessageTooBig,
	durablekeys.RateLimited:  websocket.StatusPolicyViolation,
	durablekeys.Restricted:   websocket.StatusPolicyViolation,
	durablekeys.FrameFailed:  websocket.StatusInternalError,
}

// Socket is a transport that can also be read.
type Socket interface {
	Transport
	// ReadWithin fails with [os.ErrDeadlineExceeded] after a wait without bytes, and can be called again.
	ReadWithin(b []byte, wait time.Duration) (int, error)
}

// WebSocket is an outlet that also reads its client's frames.
type WebSocket struct {
	*Outlet
	conn *websocket.Conn
	// Accept is the value of the response's Sec-WebSocket-Accept.
	Accept string
}

// NewWebSocket checks a handshake, and neither reads nor writes. The caller sends the response before it uses the result.
func NewWebSocket(req *http1.Request, socket Socket, claim *budget.Claim) (*WebSocket, error) {
	r := &http.Request{Method: string(req.Method), ProtoMajor: 1, ProtoMinor: req.Minor, Header: http.Header{}}
	for _, f := range req.Fields {
		r.Header.Add(string(f.Name), string(f.Value))
	}

	o := newOutlet(webSocketProtocol{}, socket, claim)
	response := &handshake{header: http.Header{}, conn: &libraryConn{outlet: o, socket: socket}}
	conn, err := websocket.Accept(response, r, &websocket.AcceptOptions{InsecureSkipVerify: true}) // [CheckOrigin] is stricter
	if err != nil {
		return nil, errors.New(string(bytes.TrimSpace(response.refusal)))
	}

	conn.SetReadLimit(-1) // Serve has its own, with a reason
	return &WebSocket{Outlet: o, conn: conn, Accept: response.header.Get("Sec-WebSocket-Accept")}, nil
}

// Serve passes each frame to take, which returns "" or else a reason to close. It returns once the connection has ended.
// Nothing is read meanwhile, so a client cannot send faster than its frames take effect.
func (w *WebSocket) Serve(take func(durablekeys.Frame) durablekeys.Reason) {
	defer func() { _ = w.conn.CloseNow() }() // which only frees the library's state

	for {
		kind, message, err := w.conn.Reader(context.Background())
		if err != nil {
			return
		}

		why := w.pass(message, kind == websocket.MessageBinary, take)
		if why != "" {
			w.Close(why)
		}
		if why == durablekeys.ByClient {
			return
		}
		if why != "" { // the client's close frame follows the rest
			_, _ = io.Copy(io.Discard, message)
		}
	}
}

// pass reads a message, and has it taken unless the outlet is closed.
func (w *WebSocket) pass(message io.Reader, isBinary bool, take func(durablekeys.Frame) durablekeys.Reason) durablekeys.Reason {
	charged := chargedReader{Reader: io.LimitReader(message, durablekeys.MaxFrame+1), claim: w.claim}
	defer charged.giveBack()

	data, err := io.ReadAll(&charged)
	switch {
	case errors.Is(err, errOverloaded):
		return durablekeys.FrameFailed
	case err != nil:
		return durablekeys.ByClient
	case len(data) > durablekeys.MaxFrame:
		return durablekeys.LargeFrame
	case !isBinary && !utf8.Valid(data):
		return durablekeys.InvalidFrame
	case w.HasLeft():
		return ""
	}
	return take(durablekeys.Frame{Data: data, IsBinary: isBinary})
}

var errOverloaded = errors.New("the node is at its capacity for traffic")

// chargedReader charges a claim for what it reads.
type chargedReader struct {
	io.Reader
	claim *budget.Claim
	cost  budget.Cost
}

// Read implements [io.Reader].
func (r *chargedReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	cost := budget.Cost{Bytes: frameCopies * int64(n)}
	if !r.claim.Take(cost) {
		return 0, errOverloaded
	}

	r.cost = r.cost.Plus(cost)
	return n, err
}

func (r *chargedReader) giveBack() { r.claim.Give(r.cost) }

type webSocketProtocol struct{}

func (webSocketProtocol) frame(f *durablekeys.SharedFrame) []byte {
	switch {
	case f.AsWebSocket != nil:
	case f.IsBinary:
		f.AsWebSocket = encodeFrame(binaryFrame, f.Data)
	default:
		f.AsWebSocket = encodeFrame(textFrame, f.Data)
	}
	return f.AsWebSocket
}

func (webSocketProtocol) closing(why durablekeys.Reason) []byte {
	code, isKnown := closeCodes[why]
	if !isKnown {
		code = websocket.StatusTryAgainLater
	}
	return encodeFrame(closeFrame, append(binary.BigEndian.AppendUint16(nil, uint16(code)), why...))
}

func encodeFrame(first byte, payload []byte) []byte {
	b := append(make([]byte, 0, 10+len(payload)), first)
	switch size := len(payload); {
	case size < 126:
		b = append(b, byte(size))
	case size <= math.MaxUint16:
		b = binary.BigEndian.AppendUint16(append(b, 126), uint16(size))
	default:
		b = binary.BigEndian.AppendUint64(append(b, 127), uint64(size))
	}
	return append(b, payload...)
}

// handshake is a response for the library, which sends nothing.
type handshake struct {
	header  http.Header
	refusal []byte
	conn    *libraryConn
}

// Header implements [http.ResponseWriter].
func (h *handshake) Header() http.Header { return h.header }

// WriteHeader implements [http.ResponseWriter].
func (*handshake) WriteHeader(int) {}

// Write implements [http.ResponseWriter].
func (h *handshake) Write(b []byte) (int, error) {
	h.refusal = append(h.refusal, b...)
	return len(b), nil
}

// Hijack implements [http.Hijacker].
func (h *handshake) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return h.conn, bufio.NewReadWriter(bufio.NewReaderSize(h.conn, bufferSize), bufio.NewWriterSize(h.conn, bufferSize)), nil
}

// libraryConn is the library's connection. It has no other methods than these.
type libraryConn struct {
	net.Conn
	outlet *Outlet
	socket Socket
}

// Read implements [net.Conn]. It pings a silent client, and gives up on one that stays silent.
func (c *libraryConn) Read(b []byte) (int, error) {
	n, err := c.socket.ReadWithin(b, KeepAlive)
	if n == 0 && isTimeout(err) {
		c.outlet.SendRaw(ping)
		return c.socket.ReadWithin(b, KeepAlive)
	}
	return n, err
}

// Write implements [net.Conn]. The library writes only pongs, and the frames with which it answers a closing or a violation.
func (c *libraryConn) Write(b []byte) (int, error) {
	if b[0] != closeFrame {
		c.outlet.SendRaw(slices.Clone(b))
		return len(b), nil
	}

	c.outlet.mu.Lock()
	defer c.outlet.mu.Unlock()
	c.outlet.closeWith(durablekeys.ByClient, slices.Clone(b))
	return len(b), nil
}

// Close implements [net.Conn]. The socket's owner closes it after the last write.
func (*libraryConn) Close() error { return nil }

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
