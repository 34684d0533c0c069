package proxy

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/h2c"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// Each attempt of an alarm gets one verdict, which goes to the alarms' own meter for trials and watches. Alarms and
// clients' requests run different code, so an alarm counts in no ejection, error rate or comparison of the latter. It is
// only load, and a sign that its instance is alive.

// alarmVerdict is what an attempt of an alarm says of the owner's version.
type alarmVerdict uint8

const (
	alarmNeutral alarmVerdict = iota
	alarmHandled
	alarmFailed
)

// runAlarm sends an alarm until an owner has got it, and returns the status of the delivery.
func (x *exchange) runAlarm() (status int, err error) {
	var owner string
	for x.find() {
		var o retry.Outcome
		owner = x.up.id
		status, o, err = x.attemptAlarm()
		x.recordAlarm(x.judgeAlarm(o, status))
		x.step = x.attempts.Next(o, retry.Allowance{})
	}

	switch {
	case errors.Is(x.shard.err, errOtherOwner), errors.Is(x.shard.err, errOtherProtocol):
		x.reason = x.shard.err.Error()
		return http.StatusMisdirectedRequest, nil
	case status == 0:
		a := x.failureProblem(x.attempts.Last(), err)
		x.status, x.reason = a.Status, a.Message
		return 0, asLost(errorOf(a), owner, x.attempts.Last())
	case status == durablekeys.StatusTimedOut:
		x.status = http.StatusGatewayTimeout
	}

	if !durablekeys.IsHTTPStatus(status) {
		x.reason = durablekeys.DescribeFailure(status)
	}
	return status, nil
}

// asLost marks the error of an alarm or a turn whose last attempt has lost its connection to an owner.
func asLost(err error, owner string, o retry.Outcome) error {
	if o == retry.Unanswered || o == retry.Stale || o == retry.CutOff || o == retry.StreamReset {
		return &durablekeys.LostError{Instance: owner, Err: err}
	}
	return err
}

// attemptAlarm sends the alarm to x.up, and reads the response. The status is 0 if it has got none, and has not timed out.
func (x *exchange) attemptAlarm() (status int, o retry.Outcome, err error) {
	x.up.alarms.Add(1)
	defer x.up.alarms.Add(-1)

	c, o, err := x.attempt()
	if err != nil {
		return statusWithoutResponse(err, o), o, err
	}

	x.status, x.latency = c.resp.Status, x.now()-x.began
	status, err = x.readAlarmResponse(c)
	took := x.now() - x.attemptAt
	if err != nil {
		x.drop(c, took)
		return statusWithoutResponse(err, retry.CutOff), retry.CutOff, err
	}

	c.inst.stats.countLoad(took)
	c.inst.backlog.Answered(took, x.alone)
	if status/100 == 2 {
		c.inst.noteHandledAlarm(x.now())
	}

	x.release(c, took)
	x.parkOrClose(c)
	return status, retry.Answered, nil
}

// statusWithoutResponse returns the status of an attempt that has failed. A timeout of the connection is not the handler's.
func statusWithoutResponse(err error, o retry.Outcome) int {
	if o == retry.TimedOut || (o == retry.CutOff && isTimeout(err)) {
		return durablekeys.StatusTimedOut
	}
	return 0
}

// readAlarmResponse returns the status of a response whose head has arrived. That of gRPC follows its body. Any other body
// is read only if it has arrived, and otherwise costs the connection.
func (x *exchange) readAlarmResponse(c *upConn) (status int, err error) {
	isGRPC := c.call != nil && c.resp.Status/100 == 2 && (x.isGRPCCall() || c.hasGRPCResponse() || header.Has(c.resp.Fields, h2c.GRPCStatusField))
	if !isGRPC && (!hasArrived(c) || c.resp.Status == http.StatusSwitchingProtocols) {
		c.mustClose = true
		return c.resp.Status, nil
	}

	_, err = c.reader.CopyBody(io.Discard, c.resp.Body, c.resp.Length, http1.CopyOptions{})
	if err != nil || !isGRPC {
		return c.resp.Status, err
	}

	switch grpcStatus := c.call.GRPCStatus(); {
	case grpcStatus == h2c.GRPCOK:
		return http.StatusOK, nil
	case c.call.BeginsWithRefusal(), c.call.EndsWithRefusal():
		return http.StatusMisdirectedRequest, nil
	default:
		return durablekeys.GRPCFailure(grpcStatus), nil
	}
}

// judgeAlarm classifies the attempt at x.up.
func (x *exchange) judgeAlarm(o retry.Outcome, status int) alarmVerdict {
	d := x.shard.delivery
	switch {
	case status/100 == 2:
		return alarmHandled
	case status == http.StatusMisdirectedRequest && !d.IsLast: // its key or the alarm itself may have moved
		return alarmNeutral
	case x.claim.IsShed(), x.isOwnersNodeFailing(), x.t.compared.predates(d.FailingSince):
		return alarmNeutral
	case status != 0:
		return alarmFailed
	case o == retry.Unanswered, o == retry.Stale, o == retry.Invalid, o == retry.CutOff, o == retry.StreamReset, o == retry.Hung:
		return alarmFailed
	}
	return alarmNeutral // the owner may not have got it
}

// recordAlarm counts the verdict on the attempt at x.up.
func (x *exchange) recordAlarm(v alarmVerdict) {
	if v == alarmHandled {
		x.t.handledAlarms.Add(1)
	}

	c := x.t.compared
	if v == alarmNeutral || c == nil || c.alarms == nil {
		return
	}
	a, isCounted := x.trialAttempt(x.attemptAt)
	if !isCounted {
		return
	}
	a.IsMessage = x.shard.turn != nil && x.shard.turn.Cause == durablekeys.CauseMessage

	c.mu.Lock()
	defer c.mu.Unlock()
	if v == alarmHandled {
		c.alarms.Serve(a)
	} else {
		c.alarms.Fail(a)
	}
}

// predates reports whether an alarm was failing before the rollout began, so that it says nothing of the new version.
// c may be nil.
func (c *comparedVersions) predates(failingSince time.Time) bool {
	return c != nil && !failingSince.IsZero() && failingSince.Before(c.startedAt)
}
