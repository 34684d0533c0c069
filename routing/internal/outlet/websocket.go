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

	"github.com/pacelinehq/paceline/durablekeys"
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
// Nothing is read meanwhile, so a client cannot send faster than its frames take effect. A client's end is read after all
// that it has sent, so each whole message before that is passed.
func (w *WebSocket) Serve(take func(durablekeys.Frame) durablekeys.Reason) {
	defer func() { _ = w.conn.CloseNow() }() // which only frees the library's state

	for {
		kind, message, err := w.conn.Reader(context.Background())
		if err == nil {
			err = w.pass(message, kind == websocket.MessageBinary, take)
		}

		switch {
		case errors.Is(err, errConnectionEnded):
			return
		case err != nil: // the library sends no close frame for some violations, such as a frame without a mask
			w.closeAsClient(encodeClose(websocket.StatusProtocolError, ""))
			return
		}
	}
}

// pass reads a message, and has it taken if it is whole and the outlet is open. It closes the outlet if the message is refused.
func (w *WebSocket) pass(message io.Reader, isBinary bool, take func(durablekeys.Frame) durablekeys.Reason) error {
	charged := chargedReader{Reader: io.LimitReader(message, durablekeys.MaxFrame+1), claim: w.claim}
	data, err := io.ReadAll(&charged)

	var why durablekeys.Reason
	switch {
	case errors.Is(err, errOverloaded):
		why = durablekeys.FrameFailed
	case err != nil:
	case len(data) > durablekeys.MaxFrame:
		why = durablekeys.LargeFrame
	case !isBinary && !utf8.Valid(data):
		why = durablekeys.InvalidFrame
	case !w.HasLeft():
		why = take(durablekeys.Frame{Data: data, IsBinary: isBinary})
	}
	charged.giveBack()
	if why == "" {
		return err
	}

	w.Close(why)
	_, err = io.Copy(io.Discard, message) // the client's close frame follows the rest
	return err
}

// closeAsClient closes the outlet for what its client has sent, with a close frame of any status.
func (o *Outlet) closeAsClient(frame []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closeWith(durablekeys.ByClient, frame)
}

var (
	errOverloaded = errors.New("the node is at its capacity for traffic")
	// errConnectionEnded replaces each error of the socket. The library would report [io.EOF] as the end of a message that it has cut.
	errConnectionEnded = errors.New("the connection has ended")
)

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
	return encodeClose(code, why)
}

func encodeClose(code websocket.StatusCode, why durablekeys.Reason) []byte {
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
	n, err := c.socket.ReadWithin(b, untilKeepAlive())
	if n == 0 && isTimeout(err) {
		c.outlet.SendRaw(ping)
		n, err = c.socket.ReadWithin(b, untilKeepAlive())
	}

	if err != nil {
		return n, errConnectionEnded
	}
	return n, nil
}

// Write implements [net.Conn]. The library writes only pongs, and the frames with which it answers a closing or a violation.
func (c *libraryConn) Write(b []byte) (int, error) {
	const reasonAt = 4 // after the header and the status
	switch {
	case b[0] != closeFrame:
		c.outlet.SendRaw(slices.Clone(b))
	case len(b) > reasonAt && bytes.Contains(b[reasonAt:], []byte("\uFFFD")): // the library's echo of a reason that is not UTF-8
		c.outlet.closeAsClient(encodeClose(websocket.StatusInvalidFramePayloadData, ""))
	default:
		c.outlet.closeAsClient(slices.Clone(b))
	}
	return len(b), nil
}

// Close implements [net.Conn]. The socket's owner closes it after the last write.
func (*libraryConn) Close() error { return nil }

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
