package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// line is one connection to a server that listens.
type line struct {
	t    *testing.T
	conn net.Conn
	r    *bufio.Reader
}

// listening runs the server's own listener until the test ends.
func listening(t *testing.T, a *api) (dial func() *line) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	serveOn(t, a, l)
	return func() *line {
		conn, err := net.Dial("tcp", l.Addr().String())
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(patience))
		return &line{t, conn, bufio.NewReader(conn)}
	}
}

func serveOn(t *testing.T, a *api, l net.Listener) {
	t.Helper()
	served := make(chan error, 1)
	go func() { served <- a.server.Serve(l) }()
	t.Cleanup(func() {
		_ = a.server.Shutdown(context.Background())
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
}

func (l *line) ask(method, path string, headers ...string) {
	l.t.Helper()
	head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: n1\r\n", method, path)
	for _, h := range headers {
		head += h + "\r\n"
	}
	if _, err := io.WriteString(l.conn, head+"\r\n"); err != nil {
		l.t.Fatal(err)
	}
}

// answer reads the head of an answer, which has to be a success.
func (l *line) answer(method string) *http.Response {
	l.t.Helper()
	res, err := http.ReadResponse(l.r, &http.Request{Method: method})
	must(l.t, err)
	if res.StatusCode != 200 {
		l.t.Fatalf("%s: %v", res.Status, res.Header)
	}
	return res
}

// whole reads all of an answer.
func (l *line) whole(method string) string {
	l.t.Helper()
	body, err := io.ReadAll(l.answer(method).Body)
	must(l.t, err)
	return string(body)
}

// web is the path of a read that waits until the service changes.
func web(a *api, wait string) string {
	row, _ := a.cluster.State().ServiceIndexes.Get("web")
	return fmt.Sprintf("/v1/services/web?wait=%s&index=%d", wait, row.Index)
}

const stream = "Accept: text/event-stream"

// A client may wait as often as it wants on one connection.
func TestReadersWait(t *testing.T) {
	a := newAPI(t)
	dial := listening(t, a)
	l := dial()
	for n := range 4 {
		method := []string{"GET", "HEAD"}[n%2]
		l.ask(method, web(a, "10m"))
		awaitWatchers(t, a, 1)
		a.cluster.Report(httpapitest.InstanceID(1), "", []fsm.Health{fsm.Unhealthy, fsm.Healthy}[n%2])
		l.whole(method)
		awaitWatchers(t, a, 0)
	}
	l.ask("GET", web(a, "1ms")) // the wait ends by itself
	l.whole("GET")
	l.ask("GET", web(a, "10m"))
	awaitWatchers(t, a, 1)
	must(t, a.server.Shutdown(t.Context()))
	l.whole("GET")
}

// A reader that goes makes room for another one, and nobody waits for news of its
// service.
func TestAReaderThatGoesLeavesNothing(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.Connections = 1 })
	dial := listening(t, a)
	for _, headers := range [][]string{nil, {stream}} {
		l := dial()
		l.ask("GET", strings.Replace(web(a, "10m"), "?", "?zone=a&", 1), headers...)
		awaitWatchers(t, a, 1)
		_ = l.conn.Close()
		awaitWatchers(t, a, 0)
		if n := a.server.Feeds(); n != 0 {
			t.Errorf("%d services are waited for by nobody", n)
		}
	}
	next := dial()
	next.ask("GET", "/v1/services/web")
	next.whole("GET")
}

// How long a request has waited says nothing about the server.
func TestWaitsAreNotTimed(t *testing.T) {
	a := newAPI(t)
	a.do("GET", web(a, "1ms"), "")
	metrics := a.do("GET", "/metrics", "").Body.String()
	const of = `method="GET",route="/v1/services/{group}"} `
	for _, text := range []string{`paceline_http_requests_total{code="2xx",` + of + "1\n", "paceline_http_request_seconds_count{" + of + "0\n"} {
		if !strings.Contains(metrics, text) {
			t.Errorf("the metrics lack %s", text)
		}
	}
}

// hooked calls a hook between a look at the state and its use.
type hooked struct {
	*httpapitest.Cluster
	hook atomic.Pointer[func()]
	// noted is the index of the last change set that the server has processed.
	noted atomic.Uint64
}

// Watch implements httpapi.Cluster.
func (h *hooked) Watch(ctx context.Context, from uint64) iter.Seq2[fsm.ChangeSet, error] {
	return func(yield func(fsm.ChangeSet, error) bool) {
		for set, err := range h.Cluster.Watch(ctx, from) {
			if !yield(set, err) {
				return
			}
			h.noted.Store(set.Index)
		}
	}
}

// State implements httpapi.Cluster.
func (h *hooked) State() *fsm.State {
	s := h.Cluster.State()
	if f := h.hook.Load(); f != nil {
		(*f)()
	}
	return s
}

// newHooked returns once the server has caught up. Until then it looks at the state in the
// background, and would fire a hook that is meant for a request.
func newHooked(t *testing.T) (*api, *hooked) {
	t.Helper()
	h := &hooked{}
	a := newAPI(t, func(c *httpapi.Config) {
		h.Cluster = c.Cluster.(*httpapitest.Cluster)
		c.Cluster = h
	})

	sets := h.Changes()
	await(t, "the server to catch up", func() bool { return h.noted.Load() == sets[len(sets)-1].Index })
	return a, h
}

// News that come while a reader looks are not lost.
func TestNewsThatComeWhileAReaderLooks(t *testing.T) {
	a, h := newHooked(t)
	path := web(a, "10m")
	first, second := make(chan struct{}), make(chan struct{})
	read := func(done chan struct{}) {
		a.do("GET", path, "")
		close(done)
	}
	// A reader counts as a watcher before its first look, and that look must not fire the hook below.
	var looked atomic.Bool
	noteLook := func() {
		if a.server.Watchers() == 1 {
			looked.Store(true)
		}
	}
	h.hook.Store(&noteLook)
	go read(first)
	await(t, "the first reader's look", looked.Load)

	var fired atomic.Bool
	hook := func() {
		if a.server.Watchers() == 2 && fired.CompareAndSwap(false, true) { // the second reader's first look
			a.cluster.Report(httpapitest.InstanceID(1), "", fsm.Unhealthy)
			<-first // all are woken
		}
	}
	h.hook.Store(&hook)
	go read(second)
	await(t, "answers", func() bool {
		select {
		case <-second:
			return true
		default:
			return false
		}
	})
}

// A request that comes to wait during a shutdown is answered at once.
func TestNobodyWaitsInAShutdown(t *testing.T) {
	a, h := newHooked(t)
	l := listening(t, a)()
	path := web(a, "10m")
	entered, shut := make(chan struct{}), make(chan struct{})
	var fired atomic.Bool
	hook := func() {
		if fired.CompareAndSwap(false, true) {
			close(entered)
			<-shut
		}
	}
	h.hook.Store(&hook)
	l.ask("GET", path)
	<-entered
	stopped := make(chan error, 1)
	go func() { stopped <- a.server.Shutdown(t.Context()) }()
	await(t, "refused connections", func() bool {
		conn, err := net.Dial("tcp", l.conn.RemoteAddr().String())
		if err == nil {
			_ = conn.Close()
		}
		return err != nil
	})
	close(shut)
	l.whole("GET")
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// A stream ends as a whole at a shutdown: it was not cut.
func TestShutdownEndsStreams(t *testing.T) {
	a := newAPI(t)
	l := listening(t, a)()
	l.ask("GET", "/v1/services/web", stream, "X-Request-Id: the-one")
	awaitWatchers(t, a, 1)
	must(t, a.server.Shutdown(t.Context()))
	res := l.answer("GET")
	if h := res.Header; h.Get(client.HeaderRequestID) != "the-one" || h.Get(client.HeaderServedBy) != "n1" || h.Get("Content-Type") != "text/event-stream" {
		t.Errorf("the head is %v", h)
	}
	if body, err := io.ReadAll(res.Body); err != nil || strings.Count(string(body), "data: ") != 1 {
		t.Errorf("got %q (%v), want one event and an end", body, err)
	}
}

// HEAD of what may be a stream is answered, and the connection goes on.
func TestHeadOfStream(t *testing.T) {
	a := newAPI(t)
	l := listening(t, a)()
	for _, path := range []string{"/v1/services/web", "/v1/events"} {
		l.ask("HEAD", path, stream)
		if res := l.answer("HEAD"); res.Close {
			t.Errorf("%s: %v", path, res.Header)
		}
	}
	awaitWatchers(t, a, 0)
}

// onePipe is a listener without a network, for virtual time. It has one connection.
type onePipe chan net.Conn

func (p onePipe) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p onePipe) Close() error   { close(p); return nil }
func (p onePipe) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

func piped(t *testing.T, a *api) *line {
	t.Helper()
	p := make(onePipe, 1)
	ours, theirs := net.Pipe()
	p <- theirs
	serveOn(t, a, p)
	t.Cleanup(func() { _ = ours.Close() })
	return &line{t, ours, bufio.NewReader(ours)}
}

// A client that does not take what it is sent is cut off.
func TestStuckReadersAreCutOff(t *testing.T) {
	for name, c := range map[string]struct {
		headers []string
		after   time.Duration
	}{
		"stream": {[]string{stream}, 10 * time.Second}, "blocking read": {nil, time.Minute + time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAPI(t)
				l := piped(t, a)
				l.ask("GET", web(a, "1ms"), c.headers...)
				<-time.After(c.after + time.Second) // of the bubble
				if n, err := l.conn.Read(make([]byte, 1)); err != io.EOF {
					t.Errorf("after %s it was still sent %d bytes, %v", c.after, n, err)
				}
			})
		})
	}
}

// A client that does not take what it is sent holds up a shutdown no longer than
// its context lasts.
func TestShutdownCutsStuckStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t)
		piped(t, a).ask("GET", "/v1/services/web", stream)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		_ = a.server.Shutdown(ctx)
		if took := time.Since(began); took > time.Second { // of the bubble
			t.Errorf("it took %s", took)
		}
	})
}
