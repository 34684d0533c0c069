package proxy_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// listenFleet is a proxy whose owner handles listeners. The key "locked" refuses them, "chat" names a subprotocol, and "over" replies with 204.
type listenFleet struct {
	*turnFleet
	opened chan *fakeListener
	log    accessLog
}

// fakeListener sends each frame back, and fails for the frame "fail".
type fakeListener struct {
	opened chan<- *fakeListener
	to     durablekeys.Connection
	ended  chan durablekeys.Reason
	// onFrame, unless it is nil, sees each frame before its echo.
	onFrame atomic.Pointer[func(durablekeys.Frame)]
}

func (f *listenFleet) Open(_ context.Context, _, key string, _ []byte, _ durablekeys.Client) ([]byte, durablekeys.Listener, error) {
	if key == "locked" {
		return turnResponse("403", "text/plain", "locked"), nil, nil
	}
	if key == "chat" {
		return []byte("HTTP/1.1 200 OK\r\nSec-WebSocket-Protocol: chat\r\nContent-Length: 0\r\n\r\n"), &fakeListener{opened: f.opened, ended: make(chan durablekeys.Reason, 1)}, nil
	}
	if key == "over" {
		l := &fakeListener{opened: f.opened, ended: make(chan durablekeys.Reason, 1)}
		f.opened <- l
		return turnResponse("204", "text/plain", ""), l, nil
	}
	response := bytes.Replace(turnResponse("200", "text/plain", "hello"), []byte("\r\n"), []byte("\r\nSet-Cookie: a=1\r\n"), 1)
	return response, &fakeListener{opened: f.opened, ended: make(chan durablekeys.Reason, 1)}, nil
}

func (l *fakeListener) Start(to durablekeys.Connection) {
	l.to = to
	l.opened <- l
}

func (l *fakeListener) Take(_ context.Context, f durablekeys.Frame, _ durablekeys.Client) error {
	if see := l.onFrame.Load(); see != nil {
		(*see)(f)
	}
	if string(f.Data) == "fail" {
		return fsm.Errorf(durablekeys.BadReply, "", "", "why")
	}
	l.to.Send(&durablekeys.SharedFrame{Frame: f})
	return nil
}

func (l *fakeListener) End(_ context.Context, why durablekeys.Reason) { l.ended <- why }

func (l *fakeListener) send(data string, isBinary bool) {
	l.to.Send(&durablekeys.SharedFrame{Data: []byte(data), IsBinary: isBinary})
}

func newListenFleet(t *testing.T, s fsm.Service, opts ...option) *listenFleet {
	f := &listenFleet{turnFleet: &turnFleet{}, opened: make(chan *fakeListener, 10), log: make(accessLog, 1)}
	opts = append(opts, withoutProbes(), withConfig(func(c *proxy.Config) { c.Turns, c.Listeners, c.Recorder = f, f, f.log }))
	f.keysFleet = newKeysFleet(t, unhurried(s), describesRequest, opts...)
	f.addTurns(echoesTurn, fsm.HandlesListeners)
	f.giveTo("n")
	return f
}

func (f *listenFleet) change(edit func(*fsm.Service)) {
	old, _ := f.State().Groups.Get("web")
	g, service := *old, *old.Service
	edit(&service)
	g.Service = &service
	f.Must(fsm.PutGroup{Group: g})
}

// connect returns a WebSocket that has got its first frame.
func (f *listenFleet) connect(t *testing.T) (*websocket.Conn, *fakeListener) {
	c, response, err := websocket.Dial(t.Context(), "ws://"+f.addr+"/lots/a", nil)
	if err != nil || response.Header.Get("Set-Cookie") != "a=1" {
		t.Fatalf("got %+v: %v", response, err)
	}
	t.Cleanup(func() { _ = c.CloseNow() })

	c.SetReadLimit(-1)
	wantFrame(t, c, websocket.MessageText, "hello")
	return c, <-f.opened
}

func wantFrame(t *testing.T, c *websocket.Conn, wantKind websocket.MessageType, want string) {
	t.Helper()
	if kind, data, err := c.Read(t.Context()); err != nil || kind != wantKind || string(data) != want {
		t.Fatalf("got %v %.40q, want %.40q: %v", kind, data, want, err)
	}
}

func TestAWebSocketsFramesAreTakenInOrder(t *testing.T) {
	f := newListenFleet(t, fsm.Service{Compress: true})
	c, l := f.connect(t)
	for _, size := range []int{0, 125, 126, 65535, 65536, durablekeys.MaxFrame} {
		for _, kind := range []websocket.MessageType{websocket.MessageText, websocket.MessageBinary} {
			_ = c.Write(t.Context(), kind, bytes.Repeat([]byte("x"), size))
			wantFrame(t, c, kind, strings.Repeat("x", size))
		}
	}

	c.CloseRead(t.Context())
	if err := errors.Join(c.Ping(t.Context()), c.Close(websocket.StatusNormalClosure, "")); err != nil || <-l.ended != durablekeys.ByClient {
		t.Error(err)
	}
}

func TestWhyAWebSocketIsClosed(t *testing.T) {
	says := func(text string, times int) func(*listenFleet, *websocket.Conn, *fakeListener) {
		return func(_ *listenFleet, c *websocket.Conn, _ *fakeListener) {
			for range times {
				_ = c.Write(t.Context(), websocket.MessageText, []byte(text))
			}
		}
	}

	for name, c := range map[string]struct {
		service fsm.Service
		cause   func(*listenFleet, *websocket.Conn, *fakeListener)
		code    websocket.StatusCode
		why     durablekeys.Reason
	}{
		"a failed turn": {cause: says("fail", 1), code: 1011, why: durablekeys.FrameFailed},
		"a large frame": {cause: says(strings.Repeat("x", 2*durablekeys.MaxFrame), 1), code: 1009, why: durablekeys.LargeFrame},
		"no UTF-8":      {cause: says("\xff", 1), code: 1007, why: durablekeys.InvalidFrame},
		"a rate":        {service: fsm.Service{Limits: fsm.ServiceLimits{RequestsPerSecondPerClient: 1}}, cause: says("x", 50), code: 1008, why: durablekeys.RateLimited},
		"the program": {code: 1000, why: durablekeys.ByProgram, cause: func(_ *listenFleet, _ *websocket.Conn, l *fakeListener) {
			l.to.Close(durablekeys.ByProgram)
		}},
		"a client that does not read": {code: 1013, why: durablekeys.TooSlow, cause: func(_ *listenFleet, _ *websocket.Conn, l *fakeListener) {
			for range 200 {
				l.send(strings.Repeat("x", 200_000), false)
			}
		}},
		"other addresses": {code: 1008, why: durablekeys.Restricted, cause: func(f *listenFleet, _ *websocket.Conn, _ *fakeListener) {
			f.change(func(s *fsm.Service) { s.AllowFrom = []string{"192.0.2.1"} })
		}},
		"fewer origins": {code: 1008, why: durablekeys.Restricted, cause: func(f *listenFleet, _ *websocket.Conn, _ *fakeListener) {
			for _, list := range [][]string{{"https://a.test"}, {"https://b.test"}} {
				f.change(func(s *fsm.Service) {
					route := *s.RouteByShard
					route.Origins, s.RouteByShard = &list, &route
				})
				f.sync()
			}
		}},
		"a shutdown": {code: 1001, why: durablekeys.NodeStopping, cause: func(f *listenFleet, _ *websocket.Conn, _ *fakeListener) {
			go f.p.Finish(t.Context())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newListenFleet(t, c.service)
			conn, l := f.connect(t)
			c.cause(f, conn, l)

			var err error
			for err == nil {
				_, _, err = conn.Read(t.Context())
			}
			closed, _ := errors.AsType[websocket.CloseError](err)
			if why := <-l.ended; closed.Code != c.code || closed.Reason != string(c.why) || why != c.why {
				t.Errorf("the client has got %v, and the program %q", err, why)
			}
		})
	}
}

// accessLog gets the first record.
type accessLog chan proxy.AccessRecord

func (l accessLog) RecordAccess(a proxy.AccessRecord) {
	select {
	case l <- a:
	default:
	}
}

func TestTheAccessLogSaysWhyAFrameHasFailed(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	conn, _ := f.connect(t)
	_ = conn.Write(t.Context(), websocket.MessageText, []byte("fail"))
	_, _, _ = conn.Read(t.Context())

	if got := (<-f.log).Reason; got != "the listener was closed: failed: why" {
		t.Errorf("the reason is %q", got)
	}
}

func TestRefusedListenersGetAResponse(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	upgrade := []string{"Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=="}

	f.ask(getOf("/lots/locked", upgrade...)).want(t, 403, "locked")
	f.ask(getOf("/lots/locked", "Accept: text/event-stream")).want(t, 403, "locked")
	f.ask(getOf("/lots/a", append(upgrade, "Origin: http://evil.test")...)).wantProblem(t, 403, "forbidden")
	f.ask(getOf("/lots/a", append(upgrade, "Origin: http://a.test:8080")...)).wantProblem(t, 403, "http://a.test:8080 may not listen to this service at http://a.test,")
	f.ask(getOf("/lots/a", "Accept: text/event-stream", "Sec-Fetch-Site: same-site")).wantProblem(t, 403, "forbidden")
	f.ask(getOf("/lots/a", upgrade[:3]...)).wantProblem(t, 400, "invalid")
	f.ask(getOf("/lots/a", "Connection: Upgrade", "Upgrade: other")).want(t, 200, "POST /|GET /lots/a ")
	if len(f.opened) > 0 {
		t.Error("one has been opened")
	}
}

func TestAnEventStreamKeepsTextApartFromItsFields(t *testing.T) {
	for name, enable := range map[string]func(*http.Protocols, bool){"HTTP/1": (*http.Protocols).SetHTTP1, "HTTP/2": (*http.Protocols).SetUnencryptedHTTP2} {
		t.Run(name, func(t *testing.T) {
			f := newListenFleet(t, fsm.Service{Compress: true})
			transport := &http.Transport{Protocols: &http.Protocols{}}
			enable(transport.Protocols, true)
			defer transport.CloseIdleConnections()

			open := func() (*http.Response, *fakeListener) {
				r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+f.addr+"/lots/a", nil)
				r.Header.Set("Accept", "text/event-stream")
				response, err := transport.RoundTrip(r)
				if err != nil || response.Header.Get("Content-Type") != "text/event-stream" {
					t.Fatalf("got %+v: %v", response, err)
				}
				return response, <-f.opened
			}

			response, l := open()
			l.send("a\n\nevent: close\rb\r\nc", false)
			l.send("\x00", true)
			l.to.Close(durablekeys.Gap)
			body, err := io.ReadAll(response.Body)
			const want = "data: hello\n\ndata: a\ndata: \ndata: event: close\ndata: b\ndata: c\n\nevent: base64\ndata: AA==\n\nevent: close\ndata: gap\n\n"
			if string(body) != want || err != nil || <-l.ended != durablekeys.Gap {
				t.Errorf("got %q: %v", body, err)
			}

			response, l = open()
			_ = response.Body.Close()
			if why := <-l.ended; why != durablekeys.ByClient {
				t.Errorf("a client that has left has the reason %q", why)
			}
		})
	}
}

func TestATasksProgressIsNoPartOfItsReply(t *testing.T) {
	seen := make(chan string, 1)
	f := newTurnFleet(t, fsm.Service{}, func(w http.ResponseWriter, _ *http.Request) {
		for _, part := range []string{"one\n", "\ntw", "o\n"} {
			_, _ = io.WriteString(w, part)
			_ = http.NewResponseController(w).Flush()
		}
		if got := <-seen + <-seen; got != "one\ntwo\n" { // so they have arrived before the end
			t.Errorf("the progress is %q", got)
		}
		_, _ = io.WriteString(w, "{\nthree\n}")
	})

	var reply string
	run := &durablekeys.Run{Group: "web", Key: "a", Kind: durablekeys.KindTask, Delivery: &durablekeys.Delivery{Group: "web", Key: "a", IsLast: true}}
	run.Accept = func(text []byte) (int, error) {
		reply = string(text)
		return http.StatusOK, nil
	}
	run.Progress = func(line []byte) bool {
		if line[0] != '{' {
			seen <- string(line)
		}
		return line[0] != '{'
	}
	if err := f.p.SendTurn(t.Context(), run); err != nil || reply != "{\nthree\n}" {
		t.Errorf("got %q: %v", reply, err)
	}
}
