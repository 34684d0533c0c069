package proxy

import (
	"context"
	"math"
	"net"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/h2c"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// connectH2C returns a connection for one attempt, or else releases the instance, as [picker.connectTo] does.
func (x *exchange) connectH2C() (*upConn, error) {
	e, i, timeout := x.p.env, x.up.instance, x.t.spec.Timeouts.Connect.Std()
	client := context.Background()
	if s, ok := x.to.(*h2stream); ok { // a cancelled call is cancelled at the instance, too
		client = s.r.Context()
	}

	call, isNew, err := h2c.Start(client, h2c.Instance{
		Addr: i.addr, Pool: &i.h2c, Works: i.noteCompleted,
		Dial: func(ctx context.Context) (net.Conn, error) { return i.dial(ctx, e.clock, i.addr, timeout) },
		Life: e.life, Clock: e.clock, WriteTimeout: e.timing.stuck,
		IsOwner: x.attempts.IsSharded, LateRefusal: e.timing.lateRefusal,
	})
	if err != nil {
		x.releaseInstance(i, unknownLatency)
		return nil, err
	}
	if isNew {
		x.t.paused.Signal(math.MaxInt)
	}

	c := &upConn{Socket: timed.Socket{Conn: call, Clock: e.clock}, inst: i, call: call, mustClose: true, isLinkCut: i.watchLink()}
	c.reader = http1.NewReader(call, header.ResponseLimits())
	i.dialled.Add(c, math.MaxInt)
	return c, nil
}

// speaksH2C reports whether the service's instances get HTTP/2.
func (t *target) speaksH2C() bool { return t.spec.InstanceProtocol == fsm.InstanceH2C }

// exchangeH2CHeads is exchangeHeads for a call, which may send for ever before it gets a response.
func (x *exchange) exchangeH2CHeads(c *upConn) (retry.Outcome, error) {
	unwatch := x.closeWhenInternal(x.w.visit.t, c)
	o, err := x.exchangeHeads(c)
	isClosed := !unwatch()
	switch {
	case isClosed:
		return retry.ClientGone, errClientGone
	case err != nil:
		return x.h2cOutcome(c.call, o, err)
	}
	return o, nil
}

// h2cOutcome returns the outcome of an attempt whose pipe has ended without a response, and its true error.
func (x *exchange) h2cOutcome(call *h2c.Call, o retry.Outcome, err error) (retry.Outcome, error) {
	f := call.Failure()
	switch {
	case x.hasClientLeft():
		return retry.ClientGone, errClientGone
	case f == nil || (o != retry.Unanswered && o != retry.CutOff):
		return o, err
	case f.Unsendable:
		return retry.Unsendable, f.Err
	case f.Unprocessed && x.isBodyKept():
		return dialOutcome(f.Err), f.Err
	case f.Unprocessed && x.attempts.IsSharded && dialOutcome(f.Err) == retry.Refused:
		return retry.Refused, f.Err
	}

	if h2c.IsStreamReset(f.Err) {
		return retry.StreamReset, f.Err
	}
	return retry.Unanswered, f.Err
}

// isGRPCCall reports whether the request is a call of gRPC to an instance that speaks h2c. Its
// streams may be quiet for as long as a tunnel.
func (x *exchange) isGRPCCall() bool {
	return x.t.speaksH2C() && header.IsGRPC(http1.Lookup(x.req.Fields, "Content-Type"))
}
