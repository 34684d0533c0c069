package proxy_test

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

// stream opens an event stream.
func (f *listenFleet) stream(t *testing.T, transport *http.Transport, cookies ...*http.Cookie) (*http.Response, *fakeListener) {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+f.addr+"/lots/a", nil)
	r.Header.Set("Accept", "text/event-stream")
	for _, c := range cookies {
		r.AddCookie(c)
	}

	response, err := transport.RoundTrip(r)
	must(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })
	return response, <-f.opened
}

func TestIdleListenersAreNoDemandAndTakeOnlyTheirConnections(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	h2 := &http.Transport{Protocols: &http.Protocols{}}
	h2.Protocols.SetUnencryptedHTTP2(true)

	socket, _ := f.connect(t)
	first, _ := f.stream(t, &http.Transport{})
	second, _ := f.stream(t, h2)
	third, _ := f.stream(t, h2)
	if used, busy := f.p.Used(), f.p.UnderWay(); used.Files != 3 || busy.Requests+busy.Instances != 0 {
		t.Errorf("they take %+v, and %+v is under way", used, busy)
	}

	_ = socket.CloseNow()
	for _, response := range []*http.Response{first, second, third} {
		_ = response.Body.Close()
	}
	eventually(t, "the budget is free", func() bool {
		h2.CloseIdleConnections()
		return f.p.Used() == budget.Cost{}
	})
}

func TestAListenerRenewsItsSessionAsAnyStreamDoes(t *testing.T) {
	f := newListenFleet(t, fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared}})
	page := f.ask(getOf("/lots/a"))
	response, _ := f.stream(t, &http.Transport{}, page.Cookies()...)

	isRenewed := func(c *http.Cookie) bool { return c.Name == "paceline" && c.MaxAge > 0 }
	if !slices.ContainsFunc(response.Cookies(), isRenewed) {
		t.Errorf("the page has set %v, and the stream %v", page.Cookies(), response.Cookies())
	}
}

func TestAConnectionEndsBeforeItsKeyLearnsOfThat(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	c := f.begin(getOf("/lots/a", "Accept: text/event-stream"))
	l := <-f.opened
	l.ended <- "" // End now waits, as in an outage

	l.to.Close(durablekeys.Lost)
	if _, err := io.ReadAll(c.r); err != nil {
		t.Error(err)
	}
	<-l.ended
}

// Without the pace, these frames would exceed the service's rate.
func TestFramesPastTheirPaceWait(t *testing.T) {
	f := newListenFleet(t, fsm.Service{Limits: fsm.ServiceLimits{RequestsPerSecondPerClient: 105}})
	c, _ := f.connect(t)
	before := f.p.Arrivals("web")
	for range 150 {
		must(t, c.Write(t.Context(), websocket.MessageText, []byte("x")))
	}
	for range 150 {
		wantFrame(t, c, websocket.MessageText, "x")
	}

	if demand := f.p.Arrivals("web") - before; demand != 150 {
		t.Errorf("they have counted as %d requests", demand)
	}
}

func TestMaintenanceClosesAListenerAtItsNextFrame(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	c, l := f.connect(t)
	f.Must(fsm.StartMaintenance{Group: "web"})
	f.sync()
	f.ask(getOf("/lots/a", "Accept: text/event-stream")).wantProblem(t, 503, "maintenance")

	must(t, c.Write(t.Context(), websocket.MessageText, []byte("x")))
	if _, _, err := c.Read(t.Context()); websocket.CloseStatus(err) != websocket.StatusPolicyViolation {
		t.Fatalf("got %v", err)
	}
	if why := <-l.ended; why != durablekeys.Restricted {
		t.Errorf("the reason is %q", why)
	}
}

func TestFramesBeforeAClientsCloseFrameAreTaken(t *testing.T) {
	const frame, closing = "\x81\x81\x00\x00\x00\x00", "\x88\x82\x00\x00\x00\x00\x03\xe8"
	f := newListenFleet(t, fsm.Service{})
	head := getOf("/lots/a", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==")
	c := f.begin(head + frame + "a" + frame + "b" + closing) // without waiting for the response

	all, err := io.ReadAll(c.r)
	if _, frames, _ := strings.Cut(string(all), "\r\n\r\n"); err != nil || frames != "\x81\x05hello\x81\x01a\x81\x01b\x88\x02\x03\xe8" {
		t.Errorf("got %q: %v", frames, err)
	}
}

func TestARetiredProxyKeepsItsListenersUntilTheirGroupIsRestricted(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	c, l := f.connect(t)
	go f.p.Retire(t.Context())
	eventually(t, "the proxy has retired", f.p.IsRetired)

	f.p.Follow(&oldproxy.Endpoints{}, nil) // a deploy has replaced all instances that it knows
	must(t, c.Write(t.Context(), websocket.MessageText, []byte("x")))
	wantFrame(t, c, websocket.MessageText, "x")

	f.p.Follow(&oldproxy.Endpoints{}, []string{"web"})
	if _, _, err := c.Read(t.Context()); websocket.CloseStatus(err) != websocket.StatusPolicyViolation || <-l.ended != durablekeys.Restricted {
		t.Errorf("got %v", err)
	}
}

func TestWhatEndsAResponseWithProgress(t *testing.T) {
	tier.Require(t, tier.CI)
	line := strings.Repeat("x", 99_999) + "\n"
	lines := durablekeys.MaxBody/len(line) + 1
	for name, c := range map[string]struct {
		end  func(http.ResponseWriter)
		want fsm.Kind
	}{
		"a reply":       {func(w http.ResponseWriter) { _, _ = io.WriteString(w, "{}") }, ""},
		"a large reply": {func(w http.ResponseWriter) { _, _ = io.WriteString(w, "{"+strings.Repeat(" ", durablekeys.MaxBody)) }, durablekeys.BadReply},
		"a crash":       {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, durablekeys.OwnerLost},
	} {
		for _, s := range []fsm.Service{{}, {InstanceProtocol: fsm.InstanceH2C}} {
			t.Run(name+" "+string(s.InstanceProtocol), func(t *testing.T) {
				var seen atomic.Int64
				f := newTurnFleet(t, s, func(w http.ResponseWriter, _ *http.Request) {
					for range lines { // together they are larger than a reply may be
						_, _ = io.WriteString(w, line)
					}
					_ = http.NewResponseController(w).Flush()
					if comesTrue(func() bool { return seen.Load() == int64(lines) }) {
						c.end(w)
					}
				})

				run := &durablekeys.Run{Group: "web", Key: "a", Kind: durablekeys.KindTask}
				run.Delivery = &durablekeys.Delivery{Group: "web", Key: "a", TaskTimeout: patience, IsLast: true}
				run.Progress = func(got []byte) bool { return string(got) == line && seen.Add(1) > 0 }
				run.Accept = func(reply []byte) (int, error) {
					if string(reply) != "{}" {
						t.Errorf("the reply is %.20q", reply)
					}
					return http.StatusOK, nil
				}
				if err := f.p.SendTurn(t.Context(), run); fsm.KindOf(err) != c.want || seen.Load() != int64(lines) {
					t.Errorf("got %v after %d lines", err, seen.Load())
				}
			})
		}
	}
}
