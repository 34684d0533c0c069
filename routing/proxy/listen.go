package proxy

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/outlet"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/throttle"
)

// A stream for an owner that handles listeners does not reach that owner. This proxy holds the connection, and its opening,
// frames and closing are turns (ADR 136). Such a listener is a client of a durable key, and not one of the proxy's ports.

// maxFrameRate is how many frames a second are read from one client. Further ones wait.
const maxFrameRate = 100

// noContent begins a response with status 204, which stops an EventSource from reconnecting.
var noContent = []byte("HTTP/1.1 204 ")

// keyListener is one such connection.
type keyListener struct {
	x *exchange
	// socket is nil for an event stream. shared is the response's Access-Control-Allow-Origin, or "".
	socket *outlet.WebSocket
	conn   *listenerConn
	shared string

	listener durablekeys.Listener
	pace     throttle.Bucket
}

func (u *upstream) hasListeners() bool { return slices.Contains(u.handles, fsm.HandlesListeners) }

func asksForWebSocket(req *http1.Request) bool {
	return len(req.Upgrade) > 0 && header.HasElement(req.Fields, "Upgrade", "websocket")
}

// opensListener reports whether a request that needs a turn asks for a listener.
func (x *exchange) opensListener() bool {
	return x.up.hasListeners() && isBodylessGet(x.req) && (asksForWebSocket(x.req) || header.PrefersEvents(x.req.Fields))
}

// listen is [exchange.takeTurn] for such a request. It returns when the connection has ended.
func (x *exchange) listen() (again, isDone bool) {
	l := &keyListener{x: x}
	if refusal := l.check(); refusal != nil {
		return x.replyError(*refusal), true
	}

	x.w.toInstance = x.appendRequestHead(x.w.toInstance[:0])
	response, listener, err := x.p.cfg.Listeners.Open(x.p.life, x.t.group, x.shard.key, x.w.toInstance, x.turnClient())
	if listener == nil {
		return x.settleTurn(response, err)
	}

	if l.socket == nil && bytes.HasPrefix(response, noContent) {
		life := x.p.life
		x.p.wg.Go(func() { listener.End(life, durablekeys.ByProgram) }) // it takes long in an outage
		return x.replyTurn(l.withSharingFields(response)), true
	}

	l.listener = listener
	why := l.serve(response)
	x.reason = "the listener was closed: " + string(why)
	if why == durablekeys.FrameFailed && x.err != nil {
		x.reason += ": " + x.err.Error()
	}
	if l.conn != nil {
		l.conn.closeWrite() // the client reconnects only after that, and End takes long in an outage
	}
	listener.End(x.p.life, why)
	return false, true
}

// check refuses a request that must not get an opening turn.
func (l *keyListener) check() *problem.Response {
	x := l.x
	var isAllowed bool
	if l.shared, isAllowed = outlet.CheckOrigin(x.req, x.isSecure(x.req), originsOf(&x.t.spec)); !isAllowed {
		return &problem.Response{Status: http.StatusForbidden, Code: "forbidden", Message: outlet.OriginRefusal(x.req, x.isSecure(x.req))}
	}

	if c, isHTTP1 := x.to.(*conn); isHTTP1 {
		l.conn = &listenerConn{conn: c, stall: x.stall()}
	}
	if l.conn == nil || !asksForWebSocket(x.req) {
		return nil
	}

	var err error
	if l.socket, err = outlet.NewWebSocket(x.req, l.conn, x.claim); err != nil {
		return &problem.Response{Status: http.StatusBadRequest, Code: "invalid", Message: err.Error(), RefusesWebSocket: true}
	}
	return nil
}

func originsOf(s *fsm.Service) []string {
	if s.RouteByShard == nil || s.RouteByShard.Origins == nil {
		return nil
	}
	return *s.RouteByShard.Origins
}

// dropsOrigin reports whether a new list of origins refuses a page that an old one has allowed.
func dropsOrigin(before, after []string) bool {
	return !slices.Contains(after, "*") && slices.ContainsFunc(before, func(origin string) bool { return !slices.Contains(after, origin) })
}

// serve sends the response that has accepted the listener, and returns why the connection has ended.
func (l *keyListener) serve(response []byte) durablekeys.Reason {
	x := l.x
	endStream := x.session.beginStream()
	defer endStream()

	head, first, err := l.splitResponse(response)
	if err != nil {
		x.err = err
		x.replyError(turnProblem(fsm.Errorf(fsm.UnknownOutcome, "", "", "%s", invalidResponse(err))))
		return durablekeys.FrameFailed
	}

	// An idle listener is no demand, and no shutdown waits for it.
	x.status, x.latency = head.Status, x.now()-x.began
	x.finish()
	x.w.visit.t.stats.inflight.Add(-1)
	defer x.w.visit.t.stats.inflight.Add(1)

	x.boundOwnSocket()
	var o *outlet.Outlet
	var run func()
	switch stream, _ := x.to.(*h2stream); {
	case l.socket != nil:
		x.t.events.upgrades.Add(1)
		o, run = l.socket.Outlet, func() { l.socket.Serve(l.take) }
		l.conn.begin(head, framingAsIs)
	case l.conn != nil:
		l.conn.conn.closeIfVanished(new(socket.AckLimit)) // the connection ends with the stream
		events := outlet.NewEvents(l.conn, x.claim)
		o, run = events.Outlet, func() { l.conn.serveEvents(events) }
		l.conn.beginEvents(head)
	default:
		defer stream.conn.c.closeIfVanished(&stream.conn.ackLimit)()
		events := outlet.NewEvents(beginListenerStream(stream, head, x.stall()), x.claim)
		o, run = events.Outlet, func() { events.Serve(stream.r.Context()) }
	}

	if len(first.Data) > 0 {
		o.Send(&durablekeys.SharedFrame{Frame: first})
	}
	l.listener.Start(o)
	defer l.closeWhenOutdated(o)()

	run()
	o.Finish()
	return o.Reason()
}

// splitResponse makes an opening's response the head of its stream, and its first frame.
func (l *keyListener) splitResponse(response []byte) (head *http1.Response, first durablekeys.Frame, err error) {
	head = &http1.Response{}
	reader := http1.NewReader(bytes.NewReader(response), header.ResponseLimits())
	if err := reader.ReadResponse([]byte(http.MethodGet), head); err != nil {
		return nil, first, err
	}

	_, first.Data, _ = bytes.Cut(response, []byte("\r\n\r\n"))
	first.IsBinary = string(http1.Lookup(head.Fields, "Content-Type")) == "application/octet-stream" || !utf8.Valid(first.Data)
	header.Drop(head.Fields, "Content-Type", "Content-Length", "Content-Encoding", "Sec-WebSocket-Accept", "Sec-WebSocket-Extensions")

	if l.socket != nil {
		head.Status, head.Upgrade = http.StatusSwitchingProtocols, []byte("websocket")
		addField(head, "Sec-WebSocket-Accept", l.socket.Accept)
	} else {
		head.Status = http.StatusOK
		l.addEventFields(head)
	}
	head.Reason = []byte(http.StatusText(head.Status))
	l.x.applyOwnHeaders(head)
	l.x.session.setCookies(head)
	return head, first, nil
}

func (l *keyListener) addEventFields(head *http1.Response) {
	addField(head, "Content-Type", "text/event-stream")
	addField(head, "Cache-Control", "no-store")
	addField(head, "X-Accel-Buffering", "no") // for an nginx in front
	for _, field := range l.sharingFields() {
		addField(head, field[0], field[1])
	}
}

// sharingFields returns the names and values of the fields that let a page of another origin read an event stream's response.
func (l *keyListener) sharingFields() (fields [][2]string) {
	if l.shared != "" {
		fields = append(fields, [2]string{"Access-Control-Allow-Origin", l.shared})
	}
	if l.shared != "" && l.shared != "*" {
		fields = append(fields, [2]string{"Access-Control-Allow-Credentials", "true"})
	}
	return fields
}

// withSharingFields returns a response without a body in which the sharing fields replace the program's own.
func (l *keyListener) withSharingFields(response []byte) []byte {
	lines := strings.Split(strings.TrimSpace(string(response)), "\r\n")
	for _, field := range l.sharingFields() {
		lines = slices.DeleteFunc(lines, func(line string) bool {
			name, _, _ := strings.Cut(line, ":")
			return strings.EqualFold(name, field[0])
		})
		lines = append(lines, field[0]+": "+field[1])
	}
	return []byte(strings.Join(lines, "\r\n") + "\r\n\r\n")
}

// addField replaces the fields of a name.
func addField(head *http1.Response, name, value string) {
	header.Drop(head.Fields, name)
	head.Fields = append(head.Fields, http1.Field{Name: []byte(name), Value: []byte(value)})
}

// closeWhenOutdated closes a listener once its client is locked out, or the node stops.
func (l *keyListener) closeWhenOutdated(o *outlet.Outlet) (stop func()) {
	stopAccess := neverClosed
	if !l.x.at.kind.isLocal() {
		stopAccess = context.AfterFunc(l.x.w.visit.t.exposure.ended, func() { o.Close(durablekeys.Restricted) })
	}
	stopNode := context.AfterFunc(l.x.p.listening, func() { o.Close(durablekeys.NodeStopping) })

	return func() {
		stopAccess()
		stopNode()
	}
}

// take admits a frame as a request of its client, and runs its turn. It returns "", or why the connection must end.
func (l *keyListener) take(f durablekeys.Frame) durablekeys.Reason {
	x := l.x
	for wait, ok := l.pace.Take(x.now(), maxFrameRate); !ok; wait, ok = l.pace.Take(x.now(), maxFrameRate) {
		if !async.Sleep(x.p.life, wait) {
			return durablekeys.NodeStopping
		}
	}

	t := x.newest()
	if t == nil || t.stamp.maintenance != nil {
		return durablekeys.Restricted
	}
	if !t.isWithinRates(x.client, x.now()) {
		t.events.denied[deniedRate].Add(1)
		return durablekeys.RateLimited
	}

	t.arrivals.Add(1)
	t.stats.inflight.Add(1)
	defer t.stats.inflight.Add(-1)
	switch err := l.listener.Take(x.p.life, f, l.socket); {
	case err == nil:
		return ""
	case fsm.KindOf(err) == durablekeys.Unhandled, fsm.KindOf(err) == durablekeys.NoTurns:
		return durablekeys.NoListeners
	case fsm.KindOf(err) == fsm.Exhausted:
		return durablekeys.RateLimited
	default:
		x.err = err
		return durablekeys.FrameFailed
	}
}
