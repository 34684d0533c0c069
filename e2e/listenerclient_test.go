//go:build linux

package e2e_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
)

// listenerClient is the client's end of a WebSocket or of an event stream.
type listenerClient struct {
	// Only one of socket and events is set.
	socket *websocket.Conn
	events *bufio.Reader
	// hangUp ends the connection without a closing handshake.
	hangUp func()
}

// closedBy is the error of a listener that its node has closed with this reason.
type closedBy string

func (reason closedBy) Error() string { return "closed with the reason " + string(reason) }

// refusedWith is the error of an opening that has got this status.
type refusedWith int

func (status refusedWith) Error() string { return fmt.Sprint("refused with status ", int(status)) }

// listenerDialer opens a listener, which lasts until its context ends.
type listenerDialer func(ctx context.Context, c *http.Client, url string, header http.Header) (*listenerClient, error)

func dialSocket(ctx context.Context, c *http.Client, url string, header http.Header) (*listenerClient, error) {
	socket, resp, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: c, HTTPHeader: header, Host: header.Get("Host")})
	if err != nil && resp != nil {
		return nil, refusedWith(resp.StatusCode)
	}
	if err != nil {
		return nil, err
	}

	socket.SetReadLimit(-1)
	l := &listenerClient{socket: socket, hangUp: func() { _ = socket.CloseNow() }}
	context.AfterFunc(ctx, l.hangUp)
	return l, nil
}

func dialEvents(ctx context.Context, c *http.Client, url string, header http.Header) (*listenerClient, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Host = header.Get("Host")
	maps.Copy(req.Header, header)
	req.Header.Set("Accept", "text/event-stream")

	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	l := &listenerClient{events: bufio.NewReader(resp.Body), hangUp: func() { _ = resp.Body.Close() }}
	if resp.StatusCode != http.StatusOK {
		l.hangUp()
		return nil, refusedWith(resp.StatusCode)
	}
	return l, nil
}

// listenAt opens a listener at a node's plain port, for the rest of the test.
func listenAt(t *testing.T, dial listenerDialer, n *node, path string) *listenerClient {
	t.Helper()
	l, err := dial(t.Context(), &http.Client{Transport: &http.Transport{}}, "http://"+n.traffic()+path, nil)
	must(t, err)
	return l
}

func (l *listenerClient) send(text string) error {
	return l.socket.Write(context.Background(), websocket.MessageText, []byte(text))
}

// read waits for the next frame.
func (l *listenerClient) read() ([]byte, error) {
	if l.socket == nil {
		return l.readEvent()
	}

	_, frame, err := l.socket.Read(context.Background())
	if closing := (websocket.CloseError{}); errors.As(err, &closing) {
		return nil, closedBy(closing.Reason)
	}
	return frame, err
}

// readEvent reads an event whose data has one line.
func (l *listenerClient) readEvent() ([]byte, error) {
	isClosing := false
	for {
		line, err := l.events.ReadString('\n')
		if err != nil {
			return nil, err
		}

		data, isData := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "data: ")
		switch {
		case line == "event: close\n":
			isClosing = true
		case isData && isClosing:
			return nil, closedBy(data)
		case isData:
			return []byte(data), nil
		}
	}
}

// readSoon is read with a deadline, after which it hangs up.
func (l *listenerClient) readSoon() ([]byte, error) {
	defer time.AfterFunc(2*settleDeadline, l.hangUp).Stop()
	return l.read()
}

// expect fails the test unless the next frame is an object with the members of want, and returns that object.
func (l *listenerClient) expect(t testing.TB, want string) (got map[string]any) {
	t.Helper()
	var members map[string]any
	must(t, json.Unmarshal([]byte(want), &members))

	frame, err := l.readSoon()
	if err != nil || json.Unmarshal(frame, &got) != nil {
		t.Fatalf("got the frame %q (%v), want %s", frame, err, want)
	}
	for name, value := range members {
		if !reflect.DeepEqual(got[name], value) {
			t.Fatalf("got the frame %s, want %s", frame, want)
		}
	}
	return got
}
