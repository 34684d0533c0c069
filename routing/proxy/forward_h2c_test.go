package proxy_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/pacelinehq/paceline/fsm"
)

func h2cService() fsm.Service {
	return fsm.Service{
		InstanceProtocol: fsm.InstanceH2C,
		Balancer:         fsm.Balancer{Policy: fsm.BalanceRoundRobin},
		Timeouts:         fsm.Timeouts{Connect: fsm.Duration(patience)},
	}
}

// h2cHandler runs an instance that speaks only HTTP/2.
func (f *fleet) h2cHandler(id string, h http.HandlerFunc) { f.instance(id, f.h2cServer(h)) }

// h2cServer serves a handler, and returns its address.
func (f *fleet) h2cServer(h http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(h)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	f.t.Cleanup(func() {
		f.stop()
		s.Close()
	})
	return s.Listener.Addr().String()
}

// grpcCaller returns a function that begins calls of gRPC, all on one connection.
func (f *fleet) grpcCaller() func(ctx context.Context, body io.Reader) *http.Response {
	tr := h2c.transport()
	f.t.Cleanup(tr.CloseIdleConnections)
	return func(ctx context.Context, body io.Reader) *http.Response {
		req, err := http.NewRequestWithContext(ctx, "POST", "http://"+f.addr+"/shop.Cart/Add", body)
		must(f.t, err)
		req.Header.Set("Content-Type", "application/grpc")
		resp, err := tr.RoundTrip(req)
		must(f.t, err)
		f.t.Cleanup(func() { _ = resp.Body.Close() })
		return resp
	}
}

// unsized returns a body whose length a client does not know, as with gRPC.
func unsized(body string) io.Reader { return io.MultiReader(strings.NewReader(body)) }

func wantBody(t *testing.T, resp *http.Response, status int, body string) {
	t.Helper()
	b, err := io.ReadAll(resp.Body)
	reply{resp, string(b), err}.want(t, status, body)
}

func TestH2CBalancesEachCall(t *testing.T) {
	f := newFleet(t, h2cService())
	for _, id := range []string{"a", "b"} {
		f.h2cHandler(id, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
			w.Header().Set("Connection-Of", id+" "+r.RemoteAddr)
			_, _ = io.Copy(w, r.Body)
		})
	}

	call, calls := f.grpcCaller(), map[string]int{}
	for _, size := range []int{0, 1, 5000, 300_000} {
		message := strings.Repeat("x", size)
		resp := call(t.Context(), unsized(message))
		wantBody(t, resp, 200, message)
		if resp.Trailer.Get("Grpc-Status") != "0" {
			t.Errorf("%d bytes: the trailers are %v", size, resp.Trailer)
		}
		calls[resp.Header.Get("Connection-Of")]++
	}
	if len(calls) != 2 || f.p.Answers("web", "a") != 2 {
		t.Errorf("the calls by connection are %v, want two at each instance", calls)
	}
}

func TestH2CRequestsAreFiltered(t *testing.T) {
	f := newFleet(t, h2cService())
	f.h2cHandler("a", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = fmt.Fprint(w, r.Proto, " ", r.Host, r.RequestURI, " ", string(body), " ", r.Header.Get("Te"), " ", r.Header.Get("X-Forwarded-For"))
		for _, name := range []string{"Private", "X-Real-Ip", "User-Agent", "Accept-Encoding", "Expect"} {
			_, _ = fmt.Fprint(w, r.Header.Get(name))
		}
	})

	c := dial(t, f.addr)
	const forged = "Host: a.test\r\nConnection: private\r\nPrivate: 1\r\nX-Real-IP: 192.0.2.1\r\nX-Forwarded-For: 192.0.2.1\r\n"
	for _, target := range []string{"/a%2Fb|c?q=%zz&", "//a/b?"} {
		c.ask("GET "+target+" HTTP/1.1\r\n"+forged+"\r\n").want(t, 200, "HTTP/2.0 a.test"+target+"  trailers 127.0.0.1")
	}
	c.ask("HEAD / HTTP/1.1\r\n"+forged+"\r\n").want(t, 200, "")
	c.ask(post("hi")).want(t, 200, "HTTP/2.0 a.test/ hi trailers 127.0.0.1")

	c.ask("PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n").want(t, 100, "")
	c.send("hi")
	c.read("PUT").want(t, 200, "HTTP/2.0 a.test/ hi trailers 127.0.0.1")
}

// A stream flows both ways, is quiet for longer than timeouts.stall, outlives the routing table, and is cancelled.
func TestH2CStream(t *testing.T) {
	s := h2cService()
	s.Timeouts.Stall = fsm.Duration(10 * time.Millisecond)
	f := newFleet(t, s)
	cancelled := make(chan struct{})
	f.h2cHandler("a", func(w http.ResponseWriter, r *http.Request) {
		for b, n := make([]byte, 1), 1; n > 0; {
			w.(http.Flusher).Flush()
			n, _ = r.Body.Read(b)
			_, _ = w.Write(bytes.ToUpper(b[:n]))
		}
		<-r.Context().Done()
		close(cancelled)
	})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	messages, send := io.Pipe()
	resp := f.grpcCaller()(ctx, messages)
	f.Report("a", fsm.Stopping, "")
	f.wantInFlight("a", 1, false)

	pause := time.NewTicker(30 * time.Millisecond)
	defer pause.Stop()
	for _, message := range []string{"a", "b", "c"} {
		<-pause.C
		_, err := io.WriteString(send, message)
		must(t, err)
		got := make([]byte, 1)
		_, err = io.ReadFull(resp.Body, got)
		if err != nil || string(got) != strings.ToUpper(message) {
			t.Fatalf("got %q (%v) for %q", got, err, message)
		}
	}

	must(t, send.Close())
	cancel()
	<-cancelled
	f.wantInFlight("a", 0, false)
}

// gRPC clients read the status from the head only if the head ends the stream.
func TestH2CTrailersOnly(t *testing.T) {
	f := newFleet(t, h2cService())
	f.h2cHandler("a", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", "12")
	})

	fr, send := h2frames(t, f)
	send(false, ":method", "POST", ":scheme", "http", ":authority", "a.test", ":path", "/a.B/C", "content-type", "application/grpc")
	for {
		frame, err := fr.ReadFrame()
		must(t, err)
		if head, ok := frame.(*http2.MetaHeadersFrame); ok {
			if !head.StreamEnded() || !strings.Contains(fmt.Sprint(head.Fields), `"grpc-status" = "12"`) {
				t.Errorf("got %v with %v", head, head.Fields)
			}
			return
		}
	}
}

func TestH2CBrokenResponseIsNotWhole(t *testing.T) {
	f := newFleet(t, h2cService())
	abort := make(chan bool, 1)
	f.h2cHandler("a", func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		select {
		case <-abort:
		case <-r.Context().Done():
		}
		panic(http.ErrAbortHandler)
	})

	resp := f.grpcCaller()(t.Context(), unsized("hi"))
	abort <- true
	_, err := io.ReadAll(resp.Body)
	if err == nil {
		t.Error("the response has ended well")
	}
}

// echoesAfter is an instance that lets first end the first stream when its body has come, and echoes later ones.
func echoesAfter(streams *atomic.Int64, first func(fr *http2.Framer, id uint32) error) func(*rawConn) {
	return func(c *rawConn) {
		_, _ = c.r.Discard(len(http2.ClientPreface))
		fr := http2.NewFramer(c, c.r)
		_ = fr.WriteSettings()
		var status bytes.Buffer
		_ = hpack.NewEncoder(&status).WriteField(hpack.HeaderField{Name: ":status", Value: "200"})

		var body []byte
		for {
			frame, err := fr.ReadFrame()
			if err != nil {
				return
			}
			data, ok := frame.(*http2.DataFrame)
			if !ok {
				continue
			}
			body = append(body, data.Data()...)
			switch {
			case !data.StreamEnded():
				continue
			case streams.Add(1) > 1:
				_ = fr.WriteHeaders(http2.HeadersFrameParam{StreamID: data.StreamID, BlockFragment: status.Bytes(), EndHeaders: true})
				_ = fr.WriteData(data.StreamID, true, body)
			case first(fr, data.StreamID) != nil:
				return
			}
			body = nil
		}
	}
}

func TestH2CResendsOnlyWhatWasNotProcessed(t *testing.T) {
	reset := func(code http2.ErrCode) func(*http2.Framer, uint32) error {
		return func(fr *http2.Framer, id uint32) error { return fr.WriteRSTStream(id, code) }
	}
	for name, tt := range map[string]struct {
		first  func(*http2.Framer, uint32) error
		detail string // of the 502; "" if the call succeeds
	}{
		"refused stream": {first: reset(http2.ErrCodeRefusedStream)},
		"GOAWAY below":   {first: func(fr *http2.Framer, _ uint32) error { return fr.WriteGoAway(0, http2.ErrCodeNo, nil) }},
		"protocol error": {reset(http2.ErrCodeProtocol), "reset the stream"},
		"GOAWAY above, and the end": {func(fr *http2.Framer, id uint32) error {
			_ = fr.WriteGoAway(id, http2.ErrCodeNo, nil)
			return io.EOF
		}, "closed the connection"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, h2cService())
			var streams atomic.Int64
			f.script("a", echoesAfter(&streams, tt.first))

			resp := f.grpcCaller()(t.Context(), unsized("hi"))
			if tt.detail == "" {
				wantBody(t, resp, 200, "hi")
				return
			}
			body, err := io.ReadAll(resp.Body)
			reply{resp, string(body), err}.wantProblem(t, 502, tt.detail)
			if n := streams.Load(); n != 1 {
				t.Errorf("the call was sent %d times", n)
			}
		})
	}
}

func TestH2CToAnInstanceOfHTTP1(t *testing.T) {
	f := newFleet(t, h2cService())
	f.script("a", answersOnce("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n"))
	f.ask(post(strings.Repeat("x", 20_000))).wantProblem(t, 502, "does not speak h2c")
}

// One client's request must not get healthy instances ejected.
func TestH2CUnsendableRequestBlamesNoInstance(t *testing.T) {
	s := h2cService()
	s.Health.ConsecutiveFailures = 1
	f := newFleet(t, s, withoutProbes())
	for _, id := range []string{"a", "b"} {
		f.script(id, func(c *rawConn) {
			_ = http2.NewFramer(c, nil).WriteSettings(http2.Setting{ID: http2.SettingMaxHeaderListSize, Val: 8 << 10})
			var streams atomic.Int64
			streams.Store(1)
			echoesAfter(&streams, nil)(c)
		})
	}
	for range 2 { // after a response, the proxy knows the instance's limit
		f.ask(post("hi")).want(t, 200, "hi")
	}

	f.ask("GET / HTTP/1.1\r\nHost: a.test\r\nCookie: "+strings.Repeat("x", 9<<10)+"\r\n\r\n").wantProblem(t, 400, "cannot be sent")

	fr, send := h2frames(t, f)
	fields := []string{":method", "GET", ":scheme", "http", ":authority", "a.test", ":path", "/"}
	for range 300 {
		fields = append(fields, "a", "b")
	}
	send(true, fields...)
	got := outcome(t, fr)
	if got != "400" {
		t.Errorf("too many fields: got %s", got)
	}

	f.wantFailures("a", 0)
	f.wantFailures("b", 0)
}
