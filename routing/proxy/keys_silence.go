package proxy

import (
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// Owners returns, by instance, what this proxy's attempts at the owners of durable keys have shown. It is never nil.
func (p *Proxy) Owners() map[string]silence.Seen {
	now, owners := p.clock.Now(), map[string]silence.Seen{}
	for _, t := range p.plans.targets() {
		if !t.isDurable() {
			continue
		}

		for id, u := range t.all {
			if seen := u.silence.Read(now); seen.Tried != 0 {
				owners[id] = seen
			}
		}
	}
	return owners
}

// hungTaskTime is the time from which a task that fails counts as hung. A program's own timeout often precedes the task's.
const hungTaskTime = 5 * time.Second

// HungTasks calls visit for each service of which a task has timed out, or failed after a long wait, within some time.
func (p *Proxy) HungTasks(within time.Duration, visit func(group string)) {
	for _, t := range p.plans.targets() {
		if at := time.Duration(t.taskHungAt.Load()); at != 0 && p.clock.Now()-at <= within {
			visit(t.group)
		}
	}
}

// noteTask records a task that has hung. That is not held against its owner, because tasks wait for other servers.
func (x *exchange) noteTask(a keyAttempt, took time.Duration) {
	hasHung := a.outcome == retry.TimedOut || (took >= hungTaskTime && x.judgeAlarm(a) == alarmFailed)
	if x.shard.isTask() && hasHung {
		x.t.taskHungAt.Store(int64(x.now()))
	}
}

// noteNoConnection records an attempt that has got no connection. A frozen owner accepts none once its backlog is full.
func (x *exchange) noteNoConnection(err error) {
	if !x.t.isDurable() || dialOutcome(err) == retry.LinkLost {
		return
	}

	x.up.silence.NoteAttempt(x.attemptAt)
	if isTimeout(err) || dialOutcome(err) == retry.Unreachable {
		x.noteTimeout()
	}
}

// beginWaitForOwner records that an attempt has a connection. endWaitForOwner must follow.
func (x *exchange) beginWaitForOwner() {
	if !x.t.isDurable() || x.shard.isTask() {
		return
	}

	x.up.silence.NoteAttempt(x.attemptAt)
	if x.shard.isBackground() {
		x.up.silence.BeginAlarm()
	}
}

// endWaitForOwner records how the wait for the head of the response has ended. The head of a batch's response proves
// nothing, because a web server sends it even if all handlers hang. Its turns record their own results.
func (x *exchange) endWaitForOwner(c *upConn, o retry.Outcome, err error) {
	if !x.t.isDurable() || x.shard.isTask() || x.shard.isBatch {
		return
	}

	switch {
	case err == nil:
		x.up.silence.NoteResponse(c.resp.Status >= http.StatusInternalServerError, x.now())
	case o == retry.Invalid || o == retry.CutOff || o == retry.StreamReset: // only a running program does that
		x.up.silence.NoteResponse(true, x.now())
	case (o == retry.TimedOut || o == retry.Hung) && !x.awaitsBody():
		x.noteTimeout()
	}

	if x.shard.isBackground() {
		x.up.silence.EndAlarm(x.attemptAt, o == retry.TimedOut)
	}
}

// awaitsBody reports whether the owner may be waiting for the rest of the request's body.
func (x *exchange) awaitsBody() bool { return x.upload != nil && (!x.upload.ended() || x.upload.gone) }

// noteTimeout holds the attempt against its owner, unless this proxy cannot reach the owner's node at all.
func (x *exchange) noteTimeout() {
	if !x.up.ejection.IsNodeDead() {
		x.up.silence.NoteTimeout(witness.Named(x.shard.key), x.attemptAt, x.now())
	}
}
