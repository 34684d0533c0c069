package source

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// The cluster's instance is the relay, which outlives the program, so the cluster sees no crash. The relay therefore sends
// downReply for a task, and excusingSender turns it into the error of a run that has reached no owner, which uses no attempt.

// downReply is the relay's reply to a task that finds the program down, or that the program's exit cuts off.
const downReply = `{"status":503,"text":"paceline dev: the program is down"}`

func errDown() error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the program is down, so the task waits without using an attempt")
}

// refuseAsDown responds to a request for which no program runs.
func (x *exchange) refuseAsDown(reason string) {
	if x.isTask() {
		x.excuseTask()
		return
	}
	x.refuse(http.StatusServiceUnavailable, reason)
}

// excuseTask ends a task's run so that it uses no attempt.
func (x *exchange) excuseTask() {
	x.w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(x.w, downReply) // the proxy notices a lost reply
}

// WrapTurnSender returns a sender with which a task uses no attempt while its program is down, and a turn
// begins again after a save.
func (all *Programs) WrapTurnSender(next durablekeys.TurnSender) durablekeys.TurnSender {
	return excusingSender{programs: all, next: next}
}

// excusingSender is the sender of [Programs.WrapTurnSender].
type excusingSender struct {
	programs *Programs
	next     durablekeys.TurnSender
}

// SendTurn implements [durablekeys.TurnSender].
func (s excusingSender) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	p := s.programs.Find(run.Group)
	if p == nil {
		return s.next.SendTurn(ctx, run)
	}
	if run.Kind != durablekeys.KindTask {
		return s.sendToOneSave(ctx, p.relay, run)
	}

	accept := run.Accept
	run.Accept = func(reply []byte) (status int, err error) {
		if string(bytes.TrimSpace(reply)) == downReply {
			return http.StatusServiceUnavailable, errDown()
		}
		return accept(reply)
	}

	before, _, _ := p.relay.state()
	err := s.next.SendTurn(ctx, run)
	after, _, _ := p.relay.state()

	// The task's timeout also runs while the relay holds it for a build or a start.
	hasRestarted := before == nil || before != after
	if hasRestarted && fsm.KindOf(err) == durablekeys.TimedOut {
		return errDown()
	}
	return err
}
