package proxy_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var webSocketFields = []string{"Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=="}

// rawSocket is a WebSocket whose client writes its own frames, and ends as a killed process does.
type rawSocket struct {
	*client
	tcp      *net.TCPConn
	listener *fakeListener
}

// withRawSockets runs a test with and without TLS. open returns a WebSocket that has read all that it was sent.
func withRawSockets(t *testing.T, test func(t *testing.T, open func() rawSocket)) {
	for name, isSecure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			var opts []option
			if isSecure {
				opts = append(opts, withTLS(t))
			}
			f := newListenFleet(t, fsm.Service{}, opts...)

			test(t, func() rawSocket {
				c := dial(t, f.addr)
				tcp := c.Conn.(*net.TCPConn)
				if isSecure {
					secured := tls.Client(tcp, clientConfig("a.test"))
					c = &client{t, secured, bufio.NewReader(secured)}
				}

				c.send(getOf("/lots/a", webSocketFields...))
				_, err := http.ReadResponse(c.r, nil)
				must(t, err)
				_, err = c.r.Discard(len("\x81\x05hello"))
				must(t, err)
				return rawSocket{c, tcp, <-f.opened}
			})
		})
	}
}

// kilobyteFrame returns a client's frame with 1,024 bytes.
func kilobyteFrame(first string) string {
	return first + "\xfe\x04\x00mask" + strings.Repeat("x", 1024)
}

func TestAKilledClientLeavesNoPartOfAMessage(t *testing.T) {
	tier.Require(t, tier.CI)
	fragments := kilobyteFrame("\x02") + strings.Repeat(kilobyteFrame("\x00"), 24)
	withRawSockets(t, func(t *testing.T, open func() rawSocket) {
		for n := range 100 {
			s := open()
			s.listener.onFrame.Store(new(func(f durablekeys.Frame) { t.Errorf("client %d has had %d bytes taken", n, len(f.Data)) }))
			s.send(fragments[:(n+1)*len(fragments)/100]) // every fourth ends between two fragments

			switch n % 3 {
			case 0:
				_ = s.tcp.SetLinger(0)
			case 1:
				_ = s.Close() // with the end of TLS
			}
			_ = s.tcp.Close()
			if why := <-s.listener.ended; why != durablekeys.ByClient {
				t.Fatalf("the reason is %q", why)
			}
		}
	})
}

func TestMessagesThatHaveArrivedOutlastTheirConnection(t *testing.T) {
	withRawSockets(t, func(t *testing.T, open func() rawSocket) {
		s := open()
		var taken atomic.Int64
		s.listener.onFrame.Store(new(func(durablekeys.Frame) {
			if taken.Add(1) == 1 { // so no echo can be written
				_ = s.tcp.SetLinger(0)
				_ = s.tcp.Close()
			}
		}))

		// They fit into one segment and one record of TLS. The pace of 100 frames a second lets a write fail before the last is read.
		const small, messages = "\x82\x81maskx", 120
		_, _ = io.WriteString(s.Conn, strings.Repeat(small, messages))
		if why := <-s.listener.ended; why != durablekeys.ByClient || taken.Load() != messages {
			t.Errorf("it has taken %d of %d, and the reason is %q", taken.Load(), messages, why)
		}
	})
}

func TestAnEventStreamIsChunkedFromHTTP11(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	large := strings.Repeat("x", 0x10000-len("data: \n\n"))
	events := []string{"data: hello\n\n", "data: " + large + "\n\n", "event: close\ndata: gap\n\n"}

	for version, want := range map[string][]string{
		"HTTP/1.0": events,
		"HTTP/1.1": {"d\r\n" + events[0] + "\r\n", "10000\r\n" + events[1] + "\r\n", "18\r\n" + events[2] + "\r\n0\r\n\r\n"},
	} {
		c := f.begin(strings.Replace(getOf("/lots/a", "Accept: text/event-stream"), "HTTP/1.1", version, 1))
		response, err := http.ReadResponse(c.r, nil)
		must(t, err)
		if isChunked := len(response.TransferEncoding) > 0; isChunked != (version == "HTTP/1.1") {
			t.Errorf("%s has the transfer encoding %q", version, response.TransferEncoding)
		}

		expect := func(want string) {
			got := make([]byte, len(want))
			if _, err := io.ReadFull(c.r, got); err != nil || string(got) != want {
				t.Fatalf("%s has got %.40q, want %.40q: %v", version, got, want, err)
			}
		}
		l := <-f.opened
		expect(want[0])
		l.send(large, false)
		expect(want[1])
		l.to.Close(durablekeys.Gap)
		expect(want[2])

		if rest, err := io.ReadAll(c.r); len(rest) > 0 || err != nil {
			t.Errorf("%s ends with %q: %v", version, rest, err)
		}
	}
}

func TestStatus204StopsOnlyAnEventStream(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	f.ask(getOf("/lots/over", "Accept: text/event-stream")).want(t, 204, "")
	if why := <-(<-f.opened).ended; why != durablekeys.ByProgram {
		t.Errorf("the reason is %q", why)
	}

	f.change(func(s *fsm.Service) {
		route := *s.RouteByShard
		route.Origins, s.RouteByShard = &[]string{"https://b.test"}, &route
	})
	eventually(t, "a page of a listed origin may read the response", func() bool {
		response := f.ask(getOf("/lots/over", "Accept: text/event-stream", "Origin: https://b.test"))
		return response.StatusCode == 204 && response.Header.Get("Access-Control-Allow-Origin") == "https://b.test"
	})

	c, _, err := websocket.Dial(t.Context(), "ws://"+f.addr+"/lots/over", nil)
	must(t, err)
	_ = c.CloseNow()
}

func TestAHandshakeNamesItsSubprotocolOrTheVersionToUse(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	c, _, err := websocket.Dial(t.Context(), "ws://"+f.addr+"/lots/chat", &websocket.DialOptions{Subprotocols: []string{"other", "chat"}})
	must(t, err)
	if c.Subprotocol() != "chat" {
		t.Errorf("the subprotocol is %q", c.Subprotocol())
	}
	_ = c.CloseNow()

	refusal := f.ask(strings.Replace(getOf("/lots/a", webSocketFields...), "Version: 13", "Version: 8", 1))
	refusal.wantProblem(t, 400, "invalid")
	if got := refusal.Header.Get("Sec-WebSocket-Version"); got != "13" {
		t.Errorf("the refusal names the version %q", got)
	}
}
