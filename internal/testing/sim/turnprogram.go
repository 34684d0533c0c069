package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/listledger"
)

const (
	runsFolder = "runs/"
	// turnsAreWellFormed is violated by a turn or a response that the simulation cannot read.
	turnsAreWellFormed = "turns are well-formed"
)

// turnProxy stands for the proxy that sends the turns of one process.
type turnProxy struct {
	t *turnLoad
	keyRouter
}

// SendAlarm implements [durablekeys.AlarmSender]. All owners have turns, so the node should never ask for a plain alarm.
func (turnProxy) SendAlarm(context.Context, durablekeys.Delivery) (int, error) {
	return http.StatusMisdirectedRequest, nil
}

// SendTurn implements [durablekeys.TurnSender], with the kinds of error of the real proxy.
func (p turnProxy) SendTurn(ctx context.Context, turn *durablekeys.Run) error {
	owner, host, err := p.route(ctx, turn.Key)
	if err != nil {
		return p.interruptedOr(ctx, fsm.Unavailable)
	}

	instance, exists := p.m.stateOrEmpty().Instances.Get(owner.Instance)
	if !exists {
		return p.interruptedOr(ctx, durablekeys.NotLeader)
	}
	turn.Release = instance.Release()
	if !turn.MayReach(turn.Release) && p.t.w.opt.Bug != BugAnyVersion {
		p.t.carts.count(CartStats{Redeployed: 1})
		return p.interruptedOr(ctx, durablekeys.OtherVersion)
	}

	handle := p.t.handle
	if isCart(turn.Key) {
		handle, turn.Handles = p.t.carts.programOf(turn.Release), []string{fsm.HandlesQuestions}
	}
	if isTicket(turn.Key) {
		handle = p.t.operator.handle
	}
	if isDesk(turn.Key) {
		handle = p.t.desks.handle
	}
	if isOfLedger(turn.Key) {
		handle = p.t.ledger.handle
	}
	if isOrder(turn.Key) {
		handle, turn.Handles = p.t.tasks.handle, []string{fsm.HandlesTasks}
	}
	if isRoom(turn.Key) {
		handle, turn.Handles = p.t.listeners.program.handle, []string{fsm.HandlesListeners}
	}
	if listledger.IsOwnKey(turn.Key) {
		handle, turn.Handles = p.t.bookings.handle, []string{fsm.HandlesQuestions}
	}

	o := p.simulateOwner(owner.Instance, host)
	if isSettled, err := o.awaitRound(ctx, turn, &roundTurn{handle: handle}); isSettled {
		return err
	}

	r, reply, err := handle(p.m.name, p.t.plantInTurn(turn.JSON))
	if err != nil {
		p.t.w.violate(turnsAreWellFormed, "%v: %s", err, turn.JSON)
		return p.interruptedOr(ctx, durablekeys.BadReply)
	}

	took := p.t.drawWork() + p.t.frozenFor(owner.Instance)
	_ = pause(ctx, took) // an interruption is a loss
	if err := o.drawLoss(ctx); err != nil {
		return err
	}
	if p.t.failsOneIn(100) {
		reply = reply[:len(reply)-1]
	}

	if turn.Delivery == nil {
		o.gate.NoteReply(took)
	}
	_, err = turn.Accept(reply)
	r.isAccepted = err == nil
	return err
}

// interruptedOr returns the error for a turn without a reply.
func (p turnProxy) interruptedOr(ctx context.Context, kind fsm.Kind) error {
	if ctx.Err() != nil || !p.m.sameProcess(p.epoch) {
		kind = durablekeys.NotLeader
	}
	return fsm.Errorf(kind, "", "", "the turn has got no reply")
}

// failsOneIn is [oneIn] during the load, and false after it.
func (t *turnLoad) failsOneIn(n int) bool { return !t.isOver.Load() && oneIn(n) }

// drawWork returns how long the program takes. Mostly it is faster than a commit, so that turns rest on uncommitted state.
func (t *turnLoad) drawWork() time.Duration {
	if t.failsOneIn(5) {
		return drawStall()
	}
	return rand.N(300 * time.Microsecond)
}

// programTurn has the fields of a turn that the program reads.
type programTurn struct {
	ID, Key, Kind, From string
	Time, Alarm         time.Time
	Headers             map[string][]string
	Body                messageBody
	Values              struct{ Last int }
	Reads               []struct{ Values map[string]int }
}

// messageBody names a message by the run that has sent it.
type messageBody struct{ Run, Index int }

// handle is the program. Its replies are random, so that no two runs of a turn can pass for each other.
func (t *turnLoad) handle(node string, text []byte) (r *turnRun, reply []byte, err error) {
	var turn programTurn
	if err := json.Unmarshal(text, &turn); err != nil {
		return nil, nil, err
	}

	r = &turnRun{id: turn.ID, key: turn.Key, node: node, at: time.Now(), clusterTime: turn.Time, saw: t.history.run(turn.Values.Last), sawAlarm: turn.Alarm}
	if err := t.findCause(r, &turn); err != nil {
		return nil, nil, err
	}
	if len(turn.Reads) > 0 {
		r.folder = []int{}
		for _, number := range turn.Reads[0].Values {
			r.folder = append(r.folder, number)
		}
		slices.Sort(r.folder)
	}

	t.drawReply(r)
	t.history.addRun(r)
	reply, err = json.Marshal(replyOf(r))
	return r, reply, err
}

// findCause gives a run the call or the message that its turn names.
func (t *turnLoad) findCause(r *turnRun, turn *programTurn) error {
	switch turn.Kind {
	case "alarm":
		return nil
	case "message":
		sender := t.history.run(turn.Body.Run)
		if sender != nil && sender.key == turn.From {
			r.message = numbered(sender.sent, turn.Body.Index+1)
		}
		if r.message == nil || r.message.to != r.key {
			return errors.New("no such message was sent to the key")
		}
		return nil
	}

	number, _ := strconv.Atoi(strings.Join(turn.Headers["x-call"], "")) // no call has the number 0
	r.call = t.history.call(number)
	if r.call == nil || r.call.key != r.key {
		return errors.New("no such request was made for the key")
	}
	return nil
}

// drawReply decides what a run replies. A failure has effects like any other reply, which must be discarded.
func (t *turnLoad) drawReply(r *turnRun) {
	isLast := r.call != nil && r.call.isLast
	if r.folder == nil && (isLast || oneIn(8)) {
		return
	}

	r.status = http.StatusOK
	switch {
	case t.failsOneIn(20):
		r.status = http.StatusInternalServerError
	case t.failsOneIn(12):
		r.status = http.StatusConflict
	}

	isPlainRefusal := r.status == http.StatusConflict && oneIn(2)
	r.writes = !isPlainRefusal && (r.call == nil || !r.call.onlyReads)
	if !r.writes || t.isOver.Load() {
		return
	}

	switch n := rand.IntN(16); {
	case n < 3:
		r.alarm = new(drawWakeUp(r.clusterTime))
	case n < 4:
		r.cancelsAlarm = true
	}

	switch {
	case t.w.opt.Bug == BugEarlyMessage && r.call != nil: // it needs a message that a cut-off leader can deliver by itself
		r.sent = []*turnMessage{{sender: r, to: r.key}}
	case oneIn(4): // a turn sends less than one message on average, so they die out
		drawMessages(r)
	}
}

// drawMessages gives a run messages for one or two keys, which may include its own. Few pairs have many messages each.
func drawMessages(r *turnRun) {
	lot, _ := strconv.Atoi(strings.TrimPrefix(r.key, "lot-")) // all keys have a number
	to := lot + rand.IntN(2)
	for index := range 1 + rand.IntN(3) {
		if oneIn(5) {
			to = lot + rand.IntN(2)
		}

		m := &turnMessage{sender: r, index: index, to: lotName(to)}
		if oneIn(3) {
			m.due = drawWakeUp(r.clusterTime)
		}
		r.sent = append(r.sent, m)
	}
}

// drawWakeUp returns a delay, or a time that may have passed.
func drawWakeUp(now time.Time) wakeUp {
	delay := rand.N(longestDelay).Truncate(250 * time.Millisecond)
	if oneIn(2) {
		return wakeUp{delay: delay}
	}
	return wakeUp{at: now.Add(delay - time.Second)}
}

// replyOf returns the JSON object of a run's reply. The response's body is the run's number.
func replyOf(r *turnRun) map[string]any {
	if r.status == 0 {
		return map[string]any{"read": map[string]any{"prefix": runsFolder}}
	}

	reply := map[string]any{"status": r.status, "body": r.number, "cancelAlarm": r.cancelsAlarm}
	if r.writes {
		reply["values"] = map[string]int{"last": r.number, fmt.Sprint(runsFolder, r.number): r.number}
	}
	if r.alarm != nil {
		_, reply["alarm"] = r.alarm.field()
	}

	var send []map[string]any
	for _, m := range r.sent {
		name, due := m.due.field()
		send = append(send, map[string]any{"to": m.to, "body": messageBody{r.number, m.index}, name: due})
	}
	reply["send"] = send
	return reply
}

// field returns the due time as a field of a message.
func (w wakeUp) field() (name string, value any) {
	if w.at.IsZero() {
		return "delay", w.delay.Seconds()
	}
	return "at", w.at
}
