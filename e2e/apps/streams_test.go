//go:build linux

package apps_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// errStreamCut marks a stream that had opened, and ended without a goodbye from its server.
var errStreamCut = errors.New("the stream was cut")

// openStream sends a request on a new connection, and calls read with the response if it has the status.
func (c *caller) openStream(ctx context.Context, req *http.Request, status int, read func(*http.Response) error) error {
	release, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer release()
	defer c.close()

	c.extendDeadline()
	resp, err := c.roundTrip(req)
	if err != nil {
		return err
	}
	if resp.StatusCode != status {
		return errors.New(resp.Status)
	}
	return read(resp)
}

func (c *caller) extendDeadline() { _ = c.conn.SetDeadline(time.Now().Add(patience)) }

// eventStream reads numbered server-sent events until the server ends the body or the load stops.
func eventStream(ctx context.Context, c *caller, id string) error {
	return c.openStream(ctx, c.newRequest(http.MethodGet, "/events", id), http.StatusOK, func(resp *http.Response) error {
		for count := 1; c.load.running.Err() == nil; count++ {
			want := fmt.Sprintf("data: %d\n\n", count)
			got := make([]byte, len(want))

			c.extendDeadline()
			_, err := io.ReadFull(resp.Body, got)
			switch {
			case errors.Is(err, io.EOF):
				return nil
			case err != nil:
				return fmt.Errorf("%w: %w", errStreamCut, err)
			case string(got) != want:
				return fmt.Errorf("got the event %q, want %q", got, want)
			}
		}
		return nil
	})
}

// The first bytes of unfragmented WebSocket frames, and the close code of a server that stops (RFC 6455).
const (
	textFrame  = 0x81
	closeFrame = 0x88
	goingAway  = 1001
)

// webSocket has numbered messages echoed until the server says that it is going away or the load stops.
func webSocket(ctx context.Context, c *caller, id string) error {
	req := c.newRequest(http.MethodGet, "/echo", id)
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", "websocket")
	req.Header.Set("Sec-WebSocket-Version", "13")
	req.Header.Set("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==")

	return c.openStream(ctx, req, http.StatusSwitchingProtocols, func(*http.Response) error {
		for count := 1; async.Sleep(c.load.running, 2*quickPause); count++ {
			want := strconv.Itoa(count)

			c.extendDeadline()
			c.writeFrame(textFrame, []byte(want))
			frame, got, err := c.readFrame()
			switch {
			case err != nil:
				return fmt.Errorf("%w: %w", errStreamCut, err)
			case frame == closeFrame && len(got) == 2 && binary.BigEndian.Uint16(got) == goingAway:
				c.writeFrame(closeFrame, got)
				return nil
			case frame != textFrame || string(got) != want:
				return fmt.Errorf("got the frame %#x with %q, want the text %q", frame, got, want)
			}
		}
		return nil
	})
}

// writeFrame sends up to 125 bytes, with a mask of zeros. If it fails, the next read reports
// that, unless a close frame arrived first.
func (c *caller) writeFrame(frame byte, payload []byte) {
	const masked = 0x80
	head := []byte{frame, masked | byte(len(payload)), 0, 0, 0, 0}
	_, _ = c.conn.Write(append(head, payload...))
}

// readFrame reads a frame of up to 125 bytes.
func (c *caller) readFrame() (frame byte, payload []byte, err error) {
	var head [2]byte
	_, err = io.ReadFull(c.reader, head[:])
	if err != nil {
		return 0, nil, err
	}

	payload = make([]byte, head[1])
	_, err = io.ReadFull(c.reader, payload)
	return head[0], payload, err
}
