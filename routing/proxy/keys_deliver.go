package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// Turns and plain alarms share one loop of attempts. It returns a status, or an error whose kind classifies the last attempt.

// keyAttempt is how an attempt at a key's owner has ended.
type keyAttempt struct {
	outcome retry.Outcome
	// status is that of the response or the reply, 502 for a bad reply, and 0 for none.
	status int
	// err is nil for a response that was accepted.
	err error
}

// isOwnersFailure reports whether an attempt that was no success has reached the owner, and has failed there.
func (a keyAttempt) isOwnersFailure() bool {
	return a.status != 0 || a.outcome == retry.TimedOut || a.outcome == retry.Invalid || a.outcome == retry.Hung || isConnectionLost(a.outcome)
}

// deliver sends a turn or an alarm until an owner has got it.
func (x *exchange) deliver() (status int, err error) {
	var a keyAttempt
	var owner string
	for x.find() {
		owner = x.up.id
		if x.shard.turn != nil {
			x.shard.turn.Instance.Store(&x.up.id)
			a = x.attemptTurn()
		} else {
			a = x.attemptAtOwner()
		}
		took := x.now() - x.attemptAt
		if a.status == durablekeys.StatusReads {
			a.status, x.step = http.StatusOK, x.attempts.Next(a.outcome, retry.Allowance{})
			continue
		}
		if x.shard.isBackground() {
			x.recordAlarm(x.judgeAlarm(a))
			x.noteTask(a, took)
			x.step = x.attempts.Next(a.outcome, retry.Allowance{})
			continue
		}

		if x.shard.isQuestion() {
			x.recordQuestion(a, took)
		}
		if x.isTurnSuperseded(a.status) {
			a = keyAttempt{outcome: retry.Superseded, err: errSuperseded}
		}
		x.settle(a.outcome, a.status, took)
	}

	if x.shard.isQuestion() {
		x.recordRefusedQuestion()
	}
	x.status, x.latency = a.status, x.now()-x.began
	if a.status == 0 {
		return 0, x.classify(owner, a.err)
	}
	x.err = a.err
	if !durablekeys.IsHTTPStatus(a.status) { // gRPC's status follows one of HTTP
		x.status, x.reason = http.StatusOK, durablekeys.DescribeFailure(a.status)
	}
	return a.status, a.err
}

// attemptAtOwner sends the request to x.up, and reads the response.
func (x *exchange) attemptAtOwner() keyAttempt {
	if x.shard.isTask() {
		x.up.tasks.Add(1)
		defer x.up.tasks.Add(-1)
	} else if x.shard.isBackground() {
		x.up.alarms.Add(1)
		defer x.up.alarms.Add(-1)
	} else if x.shard.isQuestion() {
		x.up.questions.Add(1)
		defer x.up.questions.Add(-1)
	}

	c, o, err := x.attempt()
	if err != nil {
		return keyAttempt{outcome: asTimeout(o, err), err: err}
	}

	read := x.readAlarmResponse
	if x.shard.turn != nil {
		read = x.readTurnResponse
	}
	a := read(c)
	took := x.now() - x.attemptAt
	if a.outcome != retry.Answered {
		x.drop(c, took)
		return a
	}

	x.countResponse(c.inst, a.status, took)
	x.release(c, took)
	x.parkOrClose(c)
	return a
}

// asTimeout returns an outcome, or TimedOut for a response that was cut off because it took too long.
func asTimeout(o retry.Outcome, err error) retry.Outcome {
	if o == retry.CutOff && isTimeout(err) {
		return retry.TimedOut
	}
	return o
}

// countResponse counts a response at its instance.
func (x *exchange) countResponse(i *instance, status int, took time.Duration) {
	if !x.shard.isTask() {
		i.backlog.Answered(took, x.alone)
	}
	if x.shard.isBackground() || status == durablekeys.StatusReads {
		i.stats.countLoad(took)
	} else {
		i.stats.count(status, took)
		i.rounds.NoteReply(took)
	}

	switch {
	case status == durablekeys.StatusReads:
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

// classify returns the error for a request that has got no response. owner and err are those of its last attempt.
func (x *exchange) classify(owner string, err error) error {
	o := x.attempts.Last()
	a := x.failureProblem(o, err)
	x.status, x.reason = a.Status, a.Message

	switch {
	case errors.Is(x.shard.err, errOtherProtocol):
		x.reason = x.shard.err.Error()
		return fsm.Errorf(durablekeys.NoTurns, "", "", "the key's owner has a version without turns")
	case errors.Is(x.shard.err, errUnhandled):
		x.reason = x.shard.err.Error()
		return fsm.Errorf(durablekeys.Unhandled, "", "", "the key's owner has a version without --handles %s", x.shard.turn.Needs)
	case errors.Is(x.shard.err, errOtherVersion):
		x.reason = x.shard.err.Error()
		return fsm.Errorf(durablekeys.OtherVersion, "", "", "%v", errOtherVersion)
	case errors.Is(x.shard.err, errOtherOwner):
		x.reason = x.shard.err.Error()
		return fsm.Errorf(durablekeys.NotLeader, "", "", "%v", errOtherOwner)
	case o == retry.ClientGone && x.claim.IsShed():
		return errorOf(overloaded())
	case o == retry.ClientGone, o == retry.Superseded, x.p.life.Err() != nil:
		return fsm.Errorf(durablekeys.NotLeader, "", "", "the turn was interrupted")
	case o == retry.LinkLost:
		return fsm.Errorf(durablekeys.NotLeader, "", "", "the node of the key's owner cannot be reached")
	case o == retry.TimedOut:
		return &durablekeys.LostError{Instance: owner, Err: fsm.Errorf(durablekeys.TimedOut, "", "", "the program has not replied within %s", x.timeoutName())}
	case o == retry.Invalid:
		return fsm.Errorf(durablekeys.BadReply, "", "", "%s", a.Message)
	case o == retry.Hung, isConnectionLost(o):
		return &durablekeys.LostError{Instance: owner, Err: errOwnerLost()}
	}
	return errorOf(a)
}

func isConnectionLost(o retry.Outcome) bool {
	return o == retry.Unanswered || o == retry.Stale || o == retry.CutOff || o == retry.StreamReset
}

func errOwnerLost() error {
	return fsm.Errorf(durablekeys.OwnerLost, "", "", "the program has ended or closed the connection before its reply")
}

func (x *exchange) timeoutName() string {
	if x.shard.isTask() {
		return fmt.Sprintf("%s (the task's timeout)", x.shard.delivery.TaskTimeout)
	}
	if x.shard.isBackground() {
		return fmt.Sprintf("%s (--alarm-timeout)", durablekeys.AlarmTimeout(&x.t.spec))
	}
	return fmt.Sprintf("%s (the service's timeouts.request)", x.t.spec.Timeouts.Request.Std())
}
