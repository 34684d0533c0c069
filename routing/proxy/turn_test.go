package proxy_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// turnFleet is a proxy that also leads the stored shards. Its turn is the client's request as text, and a reply is a status
// with the response's body.
type turnFleet struct {
	*keysFleet
	// taker, if it is set, takes the place of that leader.
	taker atomic.Pointer[func(head, body []byte) ([]byte, error)]
}

// TakeTurn implements [durablekeys.TurnTaker].
func (f *turnFleet) TakeTurn(ctx context.Context, _, key string, head, body []byte, client durablekeys.Client) ([]byte, error) {
	client.(durablekeys.LoggedClient).NoteTurn("turn-of-" + key)
	if taker := f.taker.Load(); taker != nil {
		return (*taker)(head, body)
	}

	line, _, _ := strings.Cut(string(head), " HTTP/1.1")
	reply, err := f.run(ctx, "", key, fmt.Sprintf("%s %s", line, body))
	if err != nil {
		return nil, err
	}
	status, text, _ := strings.Cut(reply, " ")
	return turnResponse(status, "text/plain", text), nil
}

func turnResponse(status, contentType, body string) []byte {
	return fmt.Appendf(nil, "HTTP/1.1 %s X\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", status, contentType, len(body), body)
}

func (f *turnFleet) run(ctx context.Context, cause, key, turn string) (string, error) {
	var reply string
	accept := func(text []byte) (int, error) {
		reply = string(text)
		status, err := strconv.Atoi(reply[:min(len(reply), 3)])
		if err != nil {
			return http.StatusBadGateway, fsm.Errorf(durablekeys.BadReply, "", "", "it has no status")
		}
		return status, nil
	}

	run := &durablekeys.Run{Group: "web", Key: key, JSON: []byte(turn), Kind: cause, Accept: accept}
	if cause != "" && cause != durablekeys.KindQuestion {
		run.Delivery = &durablekeys.Delivery{Group: "web", Key: key, IsLast: true}
	}
	if cause == durablekeys.KindTask {
		run.Delivery.TaskTimeout = time.Hour
	}
	if err := f.p.SendTurn(ctx, run); err != nil {
		return "", err
	}
	return reply, nil
}

func (f *turnFleet) takeWith(taker func(head, body []byte) ([]byte, error)) { f.taker.Store(&taker) }

// newPlainFleet has the owner i1, which has the storage protocol.
func newPlainFleet(t *testing.T, s fsm.Service, owner http.HandlerFunc) *turnFleet {
	f := &turnFleet{}
	f.keysFleet = newKeysFleet(t, unhurried(s), owner, withoutProbes(), withConfig(func(c *proxy.Config) { c.Turns = f }))
	return f
}

// addTurns begins a rollout whose instance n has turns.
func (f *turnFleet) addTurns(program http.HandlerFunc, handles ...string) {
	old, _ := f.State().Groups.Get("web")
	g := *old
	g.Version++
	f.Must(fsm.PutTemplate{Template: fsm.Template{Name: g.Template, Driver: "process", Command: fsm.SampleCommand, Turns: true, Handles: handles}}, fsm.PutGroup{Group: g})

	serve := f.server
	if g.Service.InstanceProtocol == fsm.InstanceH2C {
		serve = f.h2cServer
	}
	f.RunIn(fsm.PoolCanary, "web", "n", "n1", serve(program))
}

// newTurnFleet has the owner n, which has turns, and is on trial.
func newTurnFleet(t *testing.T, s fsm.Service, program http.HandlerFunc) *turnFleet {
	f := newPlainFleet(t, s, describesRequest)
	f.addTurns(program)
	f.giveTo("n")
	return f
}

// echoesTurn replies with the request that it has got. Any other request than a turn gets the same as its response.
func echoesTurn(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = fmt.Fprintf(w, "200 %s %s|%s", r.Method, r.RequestURI, body)
}

func replies(status int, reply string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, reply)
	}
}

func TestOnlyAStreamReachesAnOwnerWithTurns(t *testing.T) {
	const events, socket = "Accept: text/event-stream", "Connection: Upgrade\r\nUpgrade: websocket"
	withBody := func(method, fields string) string {
		return method + " /lots/a HTTP/1.1\r\nHost: a.test\r\n" + fields + "\r\nContent-Length: 2\r\n\r\n{}"
	}

	f := newTurnFleet(t, fsm.Service{}, echoesTurn)
	for request, want := range map[string]string{
		getOf("/lots/a?x=1"):     "POST /|GET /lots/a?x=1 ",
		postTo("/lots/a", "{}"):  "POST /|POST /lots/a {}",
		getOf("/lots/a", events): "200 GET /lots/a|",
		getOf("/lots/a", socket): "200 GET /lots/a|",

		withBody("POST", events): "POST /|POST /lots/a {}",
		withBody("POST", socket): "POST /|POST /lots/a {}",
		withBody("GET", events):  "POST /|GET /lots/a {}",
		withBody("GET", socket):  "POST /|GET /lots/a {}",
		getOf("/lots/a", events, "Transfer-Encoding: chunked") + "2\r\n{}\r\n0\r\n\r\n": "POST /|GET /lots/a {}",
		getOf("/lots/a", "Connection: Upgrade", "Upgrade: h2c"):                         "POST /|GET /lots/a ",

		getOf("/lots/a", "Accept: Text/Event-Stream;q=0.5, text/html"):     "200 GET /lots/a|",
		getOf("/lots/a", "Accept: application/json, text/event-stream"):    "POST /|GET /lots/a ",
		getOf("/lots/a", "Accept: text/event-stream; q=0.0, */*"):          "POST /|GET /lots/a ",
		getOf("/lots/a", "Connection: Upgrade", "Upgrade: TLS/1.2"):        "POST /|GET /lots/a ",
		getOf("/lots/a", "Connection: Upgrade", "Upgrade: websocket, tls"): "POST /|GET /lots/a ",
	} {
		f.ask(request).want(t, 200, want)
	}

	call := dial(t, f.keys).ask("POST /service/lots/b HTTP/1.1\r\nHost: a.test\r\nAuthorization: Bearer web\r\nContent-Length: 2\r\n\r\n{}")
	call.want(t, 200, "POST /|POST /lots/b {}")
}

func TestAStreamOpensNoTunnelThatCouldCarryATurn(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "switches" {
			w.Header().Set("Connection", "Upgrade")
			w.Header().Set("Upgrade", "TLS/1.2")
			w.WriteHeader(http.StatusSwitchingProtocols)
			return
		}
		_, _ = fmt.Fprintf(w, "%s[%s]", r.Method, r.Header.Get("Upgrade"))
	})

	const events, upgrade = "Accept: text/event-stream", "Connection: Upgrade\r\nUpgrade: "
	for _, protocols := range []string{"TLS/1.2", "websocket, tls/1.0", "HTTP/2.0", "h2", "H2C/1"} {
		f.ask(getOf("/lots/a", events, upgrade+protocols)).want(t, 200, "GET[]")
	}
	f.ask(getOf("/lots/a", events, upgrade+"websocket")).want(t, 200, "GET[websocket]")
	f.ask(getOf("/lots/a?switches", events, upgrade+"TLS/1.2")).want(t, 502, "*")
}

func TestATurnCarriesAnyBodyUpToItsLimit(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, s := range map[string]fsm.Service{"plain": {}, "buffered": {BufferRequests: true}, "h2c": h2cService()} {
		t.Run(name, func(t *testing.T) {
			f := newTurnFleet(t, s, echoesTurn)
			chunked := func(body string) string {
				return fmt.Sprintf("POST /lots/a HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body)
			}

			c := dial(t, f.addr)
			for _, size := range []int{1, 10_000, 100_000, durablekeys.MaxRequest} {
				body := strings.Repeat("x", size)
				for _, request := range []string{postTo("/lots/a", body), chunked(body)} {
					if r := c.ask(request); r.StatusCode != 200 || r.body != "POST /|POST /lots/a "+body {
						t.Fatalf("%d bytes: got %d with %d bytes: %.100q", size, r.StatusCode, len(r.body), r.body)
					}
				}
			}
			c.ask("POST /lots/a HTTP/1.1\r\nHost: a.test\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n").want(t, 100, "")
			c.ask("{}").want(t, 200, "POST /|POST /lots/a {}")

			tooLarge := strings.Repeat("x", durablekeys.MaxRequest+1)
			f.ask(postTo("/lots/a", tooLarge)).wantProblem(t, 413, "nothing was changed")
			f.ask(chunked(tooLarge)).wantProblem(t, 413, "nothing was changed")
		})
	}
}

func TestATurnsResponseIsSentLikeAnInstances(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{Compress: true, ResponseHeaders: map[string]string{"X-Site": "1"}}, echoesTurn)
	for name, transport := range map[string]*http.Transport{"HTTP/1.1": {}, "HTTP/2": h2c.transport()} {
		defer transport.CloseIdleConnections()
		for _, contentType := range []string{"text/plain", "image/png", "text/event-stream"} {
			for _, size := range []int{0, 2000, 1 << 20} {
				want := strings.Repeat("x", size)
				f.takeWith(func(_, _ []byte) ([]byte, error) { return turnResponse("201", contentType, want), nil })

				req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+f.addr+"/lots/a", unsized("{}"))
				must(t, err)
				req.Header.Set("Accept-Encoding", "gzip")
				resp, err := transport.RoundTrip(req)
				must(t, err)

				got, isCompressed := decodedBody(t, resp)
				if resp.StatusCode != 201 || got != want || resp.Header.Get("X-Site") != "1" || (contentType == "text/plain" && size > 0 && !isCompressed) {
					t.Errorf("%s, %d bytes of %s: got %d with %d bytes and %v", name, size, contentType, resp.StatusCode, len(got), resp.Header)
				}
			}
		}
	}

	c := dial(t, f.addr)
	c.ask("HEAD /lots/a HTTP/1.1\r\nHost: a.test\r\n\r\n").want(t, 201, "")
	c.ask(getOf("/lots/a")).want(t, 201, "*")
}

func TestATurnsResponseHasOneDate(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, echoesTurn)
	if _, err := http.ParseTime(f.ask(getOf("/lots/a")).Header.Get("Date")); err != nil {
		t.Error(err)
	}

	f.takeWith(func(_, _ []byte) ([]byte, error) { return []byte("HTTP/1.1 204 X\r\ndate: mine\r\n\r\n"), nil })
	if got := f.ask(getOf("/lots/a")).Header["Date"]; len(got) != 1 || got[0] != "mine" {
		t.Errorf("the program's date has become %q", got)
	}
}

func TestATurnsResponseHasNothingOfEarlierOnes(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, echoesTurn)
	for _, unread := range []string{
		"HTTP/1.1 204 X\r\nSecret: 1\r\n\r\nHTTP/1.1 200 X\r\nContent-Length: 6\r\n\r\nsecret",
		"HTTP/1.1 200 X\r\nSecret: 1\r\nContent-Length: many\r\n\r\nsecret",
	} {
		for range 10 {
			f.takeWith(func(_, _ []byte) ([]byte, error) { return []byte(unread), nil })
			f.ask(getOf("/lots/a"))

			f.takeWith(func(_, _ []byte) ([]byte, error) { return turnResponse("201", "text/plain", "mine"), nil })
			if got := f.ask(getOf("/lots/a")); got.StatusCode != http.StatusCreated || got.Header["Secret"] != nil {
				t.Fatalf("after %q, the response is %d %v", unread, got.StatusCode, got.Header)
			}
		}
	}
}

func decodedBody(t *testing.T, resp *http.Response) (body string, isCompressed bool) {
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	must(t, err)
	if resp.Header.Get("Content-Encoding") != "gzip" {
		return string(raw), false
	}

	z, err := gzip.NewReader(bytes.NewReader(raw))
	must(t, err)
	raw, err = io.ReadAll(z)
	must(t, err)
	return string(raw), true
}

func TestATurnSeesTheRequestAsAnInstanceWould(t *testing.T) {
	s := fsm.Service{Hosts: []string{"a.test"}, PathPrefix: "/shop", StripPathPrefix: true}
	f := newTurnFleet(t, s, echoesTurn)
	f.takeWith(func(head, _ []byte) ([]byte, error) { return turnResponse("200", "text/plain", string(head)), nil })

	head := f.ask(getOf("/shop/lots/a?x=1", "X-Forwarded-User: root")).body
	if !strings.HasPrefix(head, "GET /lots/a?x=1 ") || !strings.Contains(head, "X-Forwarded-Prefix: /shop\r\n") || strings.Contains(head, "root") {
		t.Errorf("the head is %q", head)
	}
}

func TestOnlyA504MayFollowATurnThatTookEffect(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, echoesTurn)
	for kind, want := range map[fsm.Kind]int{
		fsm.Invalid: 400, fsm.TooLarge: 413, durablekeys.Compressed: 415, fsm.KeyReused: 422, fsm.Exhausted: 429, durablekeys.BadReply: 502, durablekeys.OwnerLost: 502,
		fsm.Unavailable: 503, durablekeys.NoAnswer: 503, durablekeys.TimedOut: 504, fsm.OutOfMemory: 507, fsm.UnknownOutcome: 504, fsm.Internal: 504,
	} {
		f.takeWith(func(_, _ []byte) ([]byte, error) { return nil, fsm.Errorf(kind, "", "", "why") })
		r := f.ask(postTo("/lots/a", "1"))

		isKnown := kind != fsm.UnknownOutcome && kind != fsm.Internal && kind != fsm.KeyReused
		if r.StatusCode != want || strings.Contains(r.body, "nothing was changed") != isKnown {
			t.Errorf("%s: got %d %q", kind, r.StatusCode, r.body)
		}
	}
}

func TestARunWithoutAReplyNamesItsCause(t *testing.T) {
	tier.Require(t, tier.CI)
	f := newTurnFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
		switch turn, _ := io.ReadAll(r.Body); string(turn) {
		case "crashes":
			panic(http.ErrAbortHandler)
		case "breaks off":
			w.Header().Set("Content-Length", "9")
			_, _ = io.WriteString(w, "200 ")
		case "fails":
			w.WriteHeader(http.StatusInternalServerError)
		case "babbles":
			_, _ = io.WriteString(w, "200 "+strings.Repeat("x", durablekeys.MaxBody))
		}
	})

	for turn, want := range map[string]fsm.Kind{
		"crashes": durablekeys.OwnerLost, "breaks off": durablekeys.OwnerLost,
		"fails": durablekeys.BadReply, "babbles": durablekeys.BadReply, "is silent": durablekeys.BadReply,
	} {
		for _, cause := range []string{"", "message"} {
			if _, err := f.run(t.Context(), cause, "a", turn); fsm.KindOf(err) != want {
				t.Errorf("a program that %s, for %q: %v", turn, cause, err)
			}
		}
	}
}

// respondsWithTurn writes its turn as the whole response, and closes the connection.
func respondsWithTurn(w http.ResponseWriter, r *http.Request) {
	response, _ := io.ReadAll(r.Body)
	if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
		_, _ = c.Write(response)
		_ = c.Close()
	}
}

func TestAReplyThatItsConnectionCutsShortIsALostRun(t *testing.T) {
	const unsized, sized = "HTTP/1.0 200 OK\r\n\r\n", "HTTP/1.0 200 OK\r\nContent-Length: "
	const chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
	f := newTurnFleet(t, fsm.Service{}, respondsWithTurn)
	for response, want := range map[string]fsm.Kind{
		unsized: durablekeys.OwnerLost, unsized + `{"body": [1`: durablekeys.OwnerLost, unsized + "\uFEFF{\"text\": \"\xc3": durablekeys.OwnerLost,
		unsized + `{"body": ]`: durablekeys.BadReply, unsized + "{}{": durablekeys.BadReply, unsized + "200 whole": "",
		sized + "0\r\n\r\n": durablekeys.BadReply, sized + "1\r\n\r\n{": durablekeys.BadReply,

		"HTTP/1.0 2": durablekeys.OwnerLost, "HTTP/1.0 200 OK\r\nA: b\r\n": durablekeys.OwnerLost, sized + "2\r\n\r\n{": durablekeys.OwnerLost,
		chunked: durablekeys.OwnerLost, chunked + "2": durablekeys.OwnerLost, chunked + "2\r\n{": durablekeys.OwnerLost, chunked + "2\r\n{}\r\n": durablekeys.OwnerLost,
	} {
		for _, cause := range []string{"", "message"} {
			if _, err := f.run(t.Context(), cause, "a", response); fsm.KindOf(err) != want {
				t.Errorf("%q, for %q: %v", response, cause, err)
			}
		}
	}

	// A handler that always fails after its head, for one key, costs the other keys nothing.
	for range 20 {
		_, _ = f.run(t.Context(), "", "a", unsized)
	}
	if _, err := f.run(t.Context(), "", "b", unsized+"200 whole"); err != nil {
		t.Errorf("another key's turn: %v", err)
	}
}

func TestAServersLimitOnBodiesNamesItsRemedy(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, replies(http.StatusRequestEntityTooLarge, ""))
	f.ask(postTo("/lots/a", "{}")).wantProblem(t, 502, "raise that server's limit")
}

func TestARolloutIsJudgedByRepliesWhichCountOnce(t *testing.T) {
	for _, c := range []struct {
		status         int
		reply          string
		clientGets     int
		acceptsMessage bool
	}{{200, "200 ", 200, true}, {200, "409 ", 409, false}, {200, "500 ", 500, false}, {200, "?", 502, false}, {404, "200 ", 502, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			f := newTurnFleet(t, fsm.Service{}, replies(c.status, c.reply))
			f.askRooms(8, c.clientGets)
			if got := f.p.Arrivals("web"); got != 8 {
				t.Errorf("%d requests have arrived", got)
			}
			for key := range 16 {
				_, _ = f.run(t.Context(), "message", fmt.Sprint(key/2), "")
			}

			hasFailed := c.clientGets >= 500
			if got := f.trialFinding(); (got.Failing == "n") != hasFailed || got.HasServed == hasFailed {
				t.Errorf("of the clients: %+v", got)
			}
			if got := f.alarmFinding(); (got.Failing == "n") == c.acceptsMessage || got.HasServed != c.acceptsMessage {
				t.Errorf("of the messages: %+v", got)
			}
			if got := f.alarmFinding().Failed; got.Alarms || got.Messages == c.acceptsMessage {
				t.Errorf("these have failed: %+v", got)
			}
			f.p.Counts(func(_, instance string, count proxy.Count) {
				if instance != "i1" && (count.Requests != 8 || (count.Errors == 8) != hasFailed) {
					t.Errorf("%q has %d requests and %d errors", instance, count.Requests, count.Errors)
				}
			})
		})
	}
}

func TestASealedTrialAcceptsNoReply(t *testing.T) {
	arrived, proceed := make(chan struct{}), make(chan struct{})
	f := newTurnFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-proceed
		echoesTurn(w, r)
	})
	ended := make(chan error)
	go func() {
		_, err := f.run(t.Context(), "", "a", "")
		ended <- err
	}()

	<-arrived
	r := f.State().ActiveRollout("web")
	p := r.RolloutProgress
	p.HandBack = fsm.HandBack{Since: f.Now(), From: "n"}
	f.Must(fsm.AdvanceRollout{Group: "web", Revision: r.Revision, Term: f.State().Term(), RolloutProgress: p})
	f.Must(fsm.PlanShards{Term: f.State().Term(), Keyspace: "web", Plans: []fsm.ShardPlan{{Epoch: f.epoch(), To: "i1"}}})
	f.sync()
	if got := f.trialFinding(); got.UnservedSince.IsZero() {
		t.Errorf("the trial is not sealed: %+v", got)
	}

	close(proceed)
	if err := <-ended; fsm.KindOf(err) != durablekeys.NotLeader {
		t.Errorf("the run has ended with %v", err)
	}
}

func TestARequestFollowsItsKeyToTurns(t *testing.T) {
	for size, want := range map[int]int{10: 200, 100_000: 503} { // a streamed body cannot be read again
		var f *turnFleet
		f = newPlainFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			f.giveTo("n")
			w.WriteHeader(http.StatusMisdirectedRequest)
		})
		f.addTurns(echoesTurn)

		// What follows the body on its connection must not be taken for it.
		body := strings.Repeat("x", size)
		r := f.ask(postTo("/lots/a", body) + postTo("/lots/b", body))
		if r.StatusCode != want || (want == 200 && r.body != "POST /|POST /lots/a "+body) {
			t.Errorf("%d bytes: got %d %.100q", size, r.StatusCode, r.body)
		}
	}
}

func TestARequestFollowsItsKeyBackToTheStorageProtocol(t *testing.T) {
	for _, size := range []int{10, 100_000} {
		f := newPlainFleet(t, fsm.Service{}, echoesTurn)
		f.addTurns(echoesTurn)
		f.giveTo("n")
		f.takeWith(func(_, _ []byte) ([]byte, error) {
			f.giveTo("i1")
			_, err := f.run(t.Context(), "", "a", "")
			return nil, err
		})

		body := strings.Repeat("x", size)
		f.ask(postTo("/lots/a", body)).want(t, 200, "200 POST /lots/a|"+body)
	}
}

func TestAPlainAlarmDoesNotReachAnOwnerWithTurns(t *testing.T) {
	newTurnFleet(t, fsm.Service{}, echoesTurn).wantAlarm(durablekeys.Delivery{Key: "a"}, http.StatusMisdirectedRequest)
}

func TestWorkWaitsForAVersionThatHandlesIt(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, func(http.ResponseWriter, *http.Request) { t.Error("the program has got a kind that it does not know") })
	run := &durablekeys.Run{Group: "web", Key: "a", Kind: durablekeys.KindMessage, Delivery: &durablekeys.Delivery{}, Needs: fsm.HandlesGroups}
	if err := f.p.SendTurn(t.Context(), run); fsm.KindOf(err) != durablekeys.Unhandled {
		t.Errorf("got %v", err)
	}
}

func TestAnAcceptedRequestIsNoFailure(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, echoesTurn)
	f.takeWith(func(_, _ []byte) ([]byte, error) { return nil, fsm.Errorf(durablekeys.Accepted, "", "", "why") })

	r := f.ask(postTo("/lots/a", "1"))
	r.wantProblem(t, 504, "accepted")
	if strings.Contains(r.body, "nothing was changed") {
		t.Errorf("got %q", r.body)
	}

	var count proxy.Count
	eventually(t, "the request is counted", func() bool {
		f.p.Counts(func(_, instance string, c proxy.Count) {
			if instance == "" {
				count = c
			}
		})
		return count.Requests == 1
	})
	if count.Errors != 0 {
		t.Errorf("the service has %d errors", count.Errors)
	}

	if _, err := f.sendAsOperator("a"); fsm.KindOf(err) != fsm.UnknownOutcome {
		t.Errorf("an operator has got %v", err)
	}
}
