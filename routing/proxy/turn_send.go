package proxy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/ownership/shardtrial"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// The proxy of a stored shard's leader sends each run of a turn to the key's owner. A run counts at the instance and in
// rollouts with the status of its reply: that of a client's request as such a request, and any other as an alarm.

// SendTurn implements [durablekeys.TurnSender]. It is for Paceline's own use.
func (p *Proxy) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	t, err := p.ownTarget(run.Group)
	if err != nil {
		return fsm.Errorf(durablekeys.NotLeader, "", "", "%v", err)
	}
	if !t.isDurable() {
		return fsm.Errorf(fsm.Unavailable, "group", run.Group, "has no durable keys")
	}

	r := &ownRequest{ctx: ctx, head: t.turnHead(run), body: run.JSON, shard: shardState{key: run.Key, turn: run}, run: (*exchange).runTurn}
	if run.Cause == "" {
		r.isRelayed, r.shard.isCounted = true, true
	} else {
		r.shard.delivery = &durablekeys.Delivery{Group: run.Group, Key: run.Key, FailingSince: run.FailingSince, IsLast: true}
	}

	_, err = p.sendOwn(t, r)
	return err
}

// turnHead returns the head of a turn's request, without the fields of its shard.
func (t *target) turnHead(run *durablekeys.Run) []byte {
	head := append(make([]byte, 0, 160), "POST / HTTP/1.1\r\n"...)
	head = http1.AppendField(head, "Host", t.ownHostFor(run.Key))
	head = append(append(append(head, "User-Agent: paceline-"...), cmp.Or(run.Cause, "turn")...), "\r\n"...)
	head = http1.AppendField(head, "Content-Type", "application/json")
	head = header.AppendNumber(head, "Content-Length", uint64(len(run.JSON)))
	return append(head, "\r\n"...)
}

// turnAttempt is how an attempt of a turn has ended.
type turnAttempt struct {
	outcome retry.Outcome
	// status is that of the reply, 502 for a bad one, and 0 for none.
	status int
	// err is nil for a reply that was accepted.
	err error
}

// runTurn sends a turn until an owner has got it.
func (x *exchange) runTurn() (status int, err error) {
	var a turnAttempt
	var owner string
	for x.find() {
		owner = x.up.id
		a = x.attemptTurn()
		took := x.now() - x.attemptAt
		if x.shard.isBackground() {
			x.recordAlarm(x.judgeAlarm(a.outcome, cmp.Or(a.status, statusWithoutResponse(a.err, a.outcome))))
			x.step = x.attempts.Next(a.outcome, retry.Allowance{})
			continue
		}

		if x.isTurnSuperseded(a.status) {
			a = turnAttempt{outcome: retry.Superseded, err: errSuperseded}
		}
		x.settle(a.outcome, a.status, took)
	}

	x.status, x.latency = a.status, x.now()-x.began
	if a.status != 0 {
		x.err = a.err
		return a.status, a.err
	}
	return 0, asLost(x.turnError(a.err), owner, x.attempts.Last())
}

// attemptTurn sends the turn to x.up, and reads the reply.
func (x *exchange) attemptTurn() turnAttempt {
	if x.shard.isBackground() {
		x.up.alarms.Add(1)
		defer x.up.alarms.Add(-1)
	}

	c, o, err := x.attempt()
	if err != nil {
		return turnAttempt{outcome: o, err: err}
	}

	reply, o, err := x.readReply(c)
	took := x.now() - x.attemptAt
	if o != retry.Answered {
		x.drop(c, took)
		return turnAttempt{outcome: o, err: err}
	}

	a := turnAttempt{outcome: o, status: http.StatusBadGateway, err: err}
	if err == nil {
		a.status, a.err = x.shard.turn.Accept(reply)
	}
	x.countTurn(c.inst, a.status, took)

	x.release(c, took)
	x.parkOrClose(c)
	return a
}

// readReply reads the body of a response whose head has arrived. The outcome Answered comes with an error if it is no reply.
func (x *exchange) readReply(c *upConn) ([]byte, retry.Outcome, error) {
	if c.resp.Status != http.StatusOK {
		c.mustClose = true
		return nil, retry.Answered, errNoReply(c.resp.Status, len(x.shard.turn.JSON))
	}
	if c.resp.Body == http1.BodyLength && hasArrived(c) {
		return append([]byte(nil), c.reader.Take(int(c.resp.Length))...), retry.Answered, nil
	}

	body := writeBuffer{claim: x.claim}
	c.startWait(x.attemptAt, false) // an owner may freeze between the head and the body
	_, err := c.reader.CopyBody(&body, c.resp.Body, c.resp.Length, http1.CopyOptions{MaxBytes: durablekeys.MaxBody})
	bad, isBad := errors.AsType[*http1.Error](err)
	switch isCancelled := !c.endWait(); {
	case isCancelled:
		return nil, retry.Hung, errUnresponsive
	case err == nil && c.call == nil && c.resp.Body == http1.BodyUntilClose && endsEarly(body.bytes):
		return nil, retry.CutOff, io.ErrUnexpectedEOF // without a length, only the JSON shows that the owner has died
	case err == nil:
		return body.bytes, retry.Answered, nil
	case isBad:
		c.mustClose = true
		return nil, retry.Answered, fsm.Errorf(durablekeys.BadReply, "", "", "cannot read the program's reply, which may have up to %d MiB: %s", durablekeys.MaxBody>>20, bad.Reason)
	case errors.Is(err, errOverloaded):
		return nil, retry.Starved, err
	case isTimeout(err):
		return nil, retry.TimedOut, err
	}
	return nil, retry.CutOff, err
}

// errNoReply returns the error for a response to a turn whose status is not 200.
func errNoReply(status, turnSize int) error {
	if status == http.StatusRequestEntityTooLarge {
		return fsm.Errorf(durablekeys.BadReply, "", "", "the program's web server has refused a turn of %d bytes with status 413; "+
			"a turn carries its key's values, so raise that server's limit for request bodies to 16 MiB", turnSize)
	}
	return fsm.Errorf(durablekeys.BadReply, "", "", "the program has responded to the turn with status %d instead of 200; its log may say why", status)
}

// endsEarly reports whether a reply is empty, or only the beginning of JSON.
func endsEarly(reply []byte) bool {
	reply = bytes.TrimPrefix(reply, []byte("\uFEFF"))
	if json.Valid(reply) { // which copies nothing
		return false
	}

	err := json.NewDecoder(bytes.NewReader(reply)).Decode(new(json.RawMessage))
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// countTurn counts a reply at its instance.
func (x *exchange) countTurn(i *instance, status int, took time.Duration) {
	i.backlog.Answered(took, x.alone)
	if x.shard.isBackground() {
		i.stats.countLoad(took)
	} else {
		i.stats.count(status, took)
	}

	switch {
	case x.shard.isBackground() && status/100 == 2:
		i.noteHandledAlarm(x.now())
	case !x.shard.isBackground() && status < http.StatusBadRequest:
		i.noteCompleted(x.now())
	}
}

// isTurnSuperseded counts a reply in a trial, unless it is a failure. It reports whether the reply must not be committed,
// because the trial of its version is sealed.
func (x *exchange) isTurnSuperseded(status int) (isSuperseded bool) {
	if status != 0 && status < http.StatusInternalServerError {
		x.countInTrial(x.attemptAt, func(m *shardtrial.Meter, a shardtrial.Attempt) { isSuperseded = !m.Serve(a) })
	}
	return isSuperseded
}

// turnError returns the error for a turn that has got no reply; err is that of its last attempt.
func (x *exchange) turnError(err error) error {
	o := x.attempts.Last()
	a := x.failureProblem(o, err)
	x.status, x.reason = a.Status, a.Message

	switch {
	case errors.Is(x.shard.err, errOtherProtocol):
		x.reason = x.shard.err.Error()
		return fsm.Errorf(durablekeys.NoTurns, "", "", "the key's owner has a version without turns")
	case o == retry.ClientGone && x.claim.IsShed():
		return errorOf(overloaded())
	case o == retry.ClientGone, o == retry.Superseded, x.p.life.Err() != nil:
		return fsm.Errorf(durablekeys.NotLeader, "", "", "the turn was interrupted")
	case o == retry.TimedOut:
		return fsm.Errorf(durablekeys.TimedOut, "", "", "the program has not replied within %s", x.turnTimeoutName())
	case o == retry.Invalid:
		return fsm.Errorf(durablekeys.BadReply, "", "", "%s", a.Message)
	case o == retry.Unanswered, o == retry.Stale, o == retry.CutOff, o == retry.Hung, o == retry.StreamReset:
		return fsm.Errorf(durablekeys.OwnerLost, "", "", "the program has ended or closed the connection before its reply, in several runs")
	}
	return errorOf(a)
}

func (x *exchange) turnTimeoutName() string {
	if x.shard.isBackground() {
		return fmt.Sprintf("%s (--alarm-timeout)", durablekeys.AlarmTimeout(&x.t.spec))
	}
	return fmt.Sprintf("%s (the service's timeouts.request)", x.t.spec.Timeouts.Request.Std())
}
