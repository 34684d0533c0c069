package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/keystate"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/h2c"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/spool"
)

// An alarm finds its owner, and is sent, as a client's request is. But it has its own loop of attempts, so its outcome
// reaches nothing that judges the clients' requests. See alarmattempt.go.

// errOtherOwner ends a delivery that is bound to an instance which no longer owns the key.
var errOtherOwner = errors.New("the key has another owner")

// DeliverAlarm sends the request of an alarm to the owner of a durable key, and returns the status of its response. alarm
// is the revision that set it. A timeout and a gRPC error are errors; see [Proxy.SendAlarm] for the rest.
func (p *Proxy) DeliverAlarm(ctx context.Context, group, key string, alarm uint64) (status int, err error) {
	status, err = p.SendAlarm(ctx, keystate.Delivery{Group: group, Key: key, Alarm: alarm})
	if err == nil && !keystate.IsHTTPStatus(status) {
		return 0, fsm.Errorf(fsm.Unavailable, "group", group, "has failed the alarm: %s", keystate.DescribeFailure(status))
	}
	return status, err
}

// SendAlarm makes one delivery of an alarm, and returns its status. It is for Paceline's own use. Like a client's request,
// the alarm waits for the owner and wakes a group of size 0, but no access rule or rate limit applies.
//
// The proxy's own responses are errors. A 421 is not retried, because it may mean that the alarm was moved or cancelled.
func (p *Proxy) SendAlarm(ctx context.Context, delivery keystate.Delivery) (status int, err error) {
	if p.plans.current.Load() == nil || p.life.Err() != nil {
		return 0, fsm.Errorf(fsm.Unavailable, "node", p.cfg.Node, "is not routing requests")
	}
	t := p.plans.caughtUp().targets[delivery.Group]
	switch {
	case !t.isDurable() || delivery.Alarm == 0:
		return 0, fsm.Errorf(fsm.NotFound, "group", delivery.Group, "has no durable keys with this alarm")
	case t.stamp.maintenance != nil:
		return 0, fsm.Errorf(fsm.Unavailable, "group", delivery.Group, "is in maintenance")
	}

	// An attempt that has begun goes on without its caller, as it does when a client leaves.
	d := &alarmDelivery{Delivery: delivery, ctx: ctx}
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.status, d.err = d.run(p, t)
	}()

	select {
	case <-done:
		return d.status, d.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// alarmDelivery is the client's side of an alarm's exchange.
type alarmDelivery struct {
	keystate.Delivery
	ctx   context.Context
	claim budget.Claim

	status int
	err    error
}

func (d *alarmDelivery) run(p *Proxy, t *target) (status int, err error) {
	from := &party{p: p, at: &endpoint{kind: kindKeys}, peer: netip.AddrFrom4([4]byte{127, 0, 0, 1}), proto: "http"}
	w := workPool.Get().(*work)
	defer w.put()

	head, body := t.alarmRequest(d.Key)
	if _, err := http1.ParseRequest(head, &w.req); err != nil {
		return 0, err
	}
	w.body = body

	p.budget.Open(&d.claim, d, from.owner(t.group, from.peer))
	defer d.claim.Close()
	t.arrivals.Add(1)
	if !d.claim.Take(requestCost(&w.req)) {
		return 0, errorOf(overloaded())
	}

	now := p.clock.Now()
	w.visit = visit{from: from, began: now, t: t}
	x := &w.x
	x.to, x.watched, x.w, x.began, x.claim = d, d, w, now, &d.claim
	x.shard = shardState{key: d.Key, alarm: d.Alarm, delivery: &d.Delivery}
	x.begin(from, t, &w.req, from.peer, now)

	t.stats.inflight.Add(1)
	defer t.stats.inflight.Add(-1)
	defer x.log()
	return x.runAlarm()
}

// emptyGRPCMessage is the flag and the length of a message without fields.
var emptyGRPCMessage = make([]byte, h2c.GRPCPrefixSize)

// alarmRequest returns the request that the owner of a key gets, without the fields of its shard.
func (t *target) alarmRequest(key string) (head, body []byte) {
	settings := t.spec.RouteByShard.Alarms
	path := cmp.Or(settings.Path, "/")
	if settings.GRPCMethod != "" {
		path, body = "/"+strings.TrimPrefix(settings.GRPCMethod, "/"), emptyGRPCMessage
	}

	head = fmt.Appendf(nil, "POST %s HTTP/1.1\r\n", path)
	head = http1.AppendField(head, "Host", t.ownHostFor(key))
	head = http1.AppendField(head, "User-Agent", "paceline-alarm")
	if settings.GRPCMethod != "" {
		head = http1.AppendField(head, "Content-Type", "application/grpc")
	}
	head = header.AppendNumber(head, "Content-Length", uint64(len(body)))
	return append(head, "\r\n"...), body
}

// errorOf returns a response of the proxy itself as an error.
func errorOf(a problem.Response) error {
	return fsm.Errorf(fsm.Unavailable, "", "", "%s", cmp.Or(a.Message, http.StatusText(a.Status)))
}

func (d *alarmDelivery) assign(*target, netip.Addr) *budget.Claim { return &d.claim }
func (d *alarmDelivery) hasLeft() bool                            { return d.ctx.Err() != nil }

// The rest of [downstream] and [budget.Holder] is for a client's connection, which an alarm does not have.

func (*alarmDelivery) readSmall(int64) ([]byte, error)                      { return nil, nil }
func (*alarmDelivery) receiveBody(*spool.Body, *http1.Request, int64) error { return nil }
func (*alarmDelivery) interruptBody()                                       {}
func (*alarmDelivery) interim(*exchange, *upConn) error                     { return nil }
func (*alarmDelivery) reply(*exchange, *upConn, bool) (bool, error) {
	return false, errors.ErrUnsupported
}
func (*alarmDelivery) upgrade(*exchange, *upConn) error  { return errors.ErrUnsupported }
func (*alarmDelivery) sendProblem(problem.Response) bool { return false }
func (*alarmDelivery) reset()                            {}

// IdleSince implements [budget.Holder].
func (*alarmDelivery) IdleSince() (time.Duration, bool) { return 0, false }

// Shed implements [budget.Holder].
func (*alarmDelivery) Shed() {}

func (*alarmDelivery) sendBody(bodySink, *http1.Request, time.Duration, int64) (int64, bool, error) {
	return 0, false, nil
}
