package turns

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// maxConflicts is how often a turn runs again because the storage protocol has changed its key, or a deploy its program.
const maxConflicts = 10

// errConflict makes a turn begin again.
var errConflict = errors.New("the key or its program has changed since the turn's first run")

// turn is a request or scheduled work at the leader of its key's stored shard.
type turn struct {
	entries.Turn
	cfg   *Config
	group string
	id    string
	trace durablekeys.Trace
	// traceState is never stored.
	traceState durablekeys.TraceState
	// ticket has the key; nil for a turn that only reads.
	ticket *scheduler.Ticket
	// arrived is when it began to wait for the key.
	arrived time.Time
	// fields describe the cause to the program. failingSince is that of a [durablekeys.Delivery].
	fields       []byte
	failingSince time.Time
	needs        string // see [durablekeys.Run]
	// origin has what the fields say of a message, a result or a closing, so that no observer must parse them.
	origin turnjson.Cause
	// listener is the ID of the one that the turn opens, closes or has a frame of; "" for none.
	listener string
	// foreign is nil unless the turn is for a delivery from another group.
	foreign *delivery
	// question is nil unless the turn answers one. deadline is that of a [request].
	question *question
	deadline time.Time
	// mayOmitReceipt and omitsReceipt are those of a [request] and its [answer].
	mayOmitReceipt, omitsReceipt bool
	// isDiscarded says that the turn's message was released while it ran. It then ends as if it had taken effect before.
	isDiscarded atomic.Bool
	// call is the ticket of a [request]. waiter is set once that waits for a late response.
	call   uint64
	waiter *waiter

	// keyspace and lead are those of a [Step]. The first step sets lead, and all later ones must have it.
	keyspace uint64
	lead     Lead
	// readFrom is the ID of the data of the last step; 0 before the first.
	readFrom uint64
	// pending is the last step that nobody has waited for; nil for none. Any outcome rests on it.
	pending Pending

	// reads is what the runs share since the turn began, or since its last conflict.
	reads reads

	// round is that of the last run, until the turn has left it. isSuspect is that of a [request].
	round     durablekeys.Round
	isSuspect bool

	// status and response are the result. A turn that has taken effect before has the status 0.
	status   int
	response []byte
	// answer is the result of a question's turn, as JSON.
	answer []byte
	// execution is that of the present cause. A batch of messages has one for each.
	execution execution
	// unreported are the outcomes that rest on pending, for [Config].Observe.
	unreported []*Outcome
}

func (t *turn) onlyReads() bool { return t.Cause == nil }

// kind returns the name of the turn's [scheduler.Kind]; "" for a request.
func (t *turn) kind() string {
	if t.ticket == nil {
		return ""
	}
	return t.ticket.Kind
}

// commits reports whether a reply with a status takes effect.
func (t *turn) commits(status int) bool {
	switch {
	case t.onlyReads(), t.omitsReceipt:
		return false
	case t.kind() != "":
		return status/100 == 2
	}
	return status < http.StatusInternalServerError
}

// run reads the key, has the program reply, and applies the reply. It does not wait for the commit.
func (t *turn) run(ctx context.Context) (err error) {
	t.execution = beginExecution(t.arrived)
	var seen *entries.View
	var effects entries.Effects
	defer func() { t.noteOutcome(seen, effects, err) }()

	defer t.forgetReads()
	for conflicts := range maxConflicts {
		view, err := t.begin(ctx)
		if err != nil {
			return err
		}
		if view.IsDone || t.isDiscarded.Load() {
			t.replay(view.Response)
			return nil
		}
		if conflicts == 0 { // a later refusal could follow a charged card
			if err := t.checkShare(ctx, view.ReceiptLimit); err != nil {
				return err
			}
		}

		if t.kind() != "" { // the next leader would run it again, while this run goes on
			defer t.pending.KeepLead()()
		}
		reply, err := t.lastReply(ctx, view)
		if errors.Is(err, errConflict) {
			continue
		}
		if err != nil {
			return err
		}

		t.status, t.response = reply.Status, reply.Response
		if t.question != nil {
			t.answer = reply.Answer()
		}
		t.omitsReceipt = t.mayOmitReceipt && reply.OnlyAsksAgain(view)
		if !t.commits(reply.Status) {
			return nil
		}
		seen, effects = view, reply.Effects
		if err := t.commit(ctx, view, reply); fsm.KindOf(err) != fsm.StaleRevision {
			return err
		}
	}
	return fsm.Errorf(fsm.Unavailable, "", "", "the key or its program has changed during each of %d tries", maxConflicts)
}

// lastReply runs the program until it replies with more than a read. All runs get the same view, and go to one version.
func (t *turn) lastReply(ctx context.Context, view *entries.View) (*turnjson.Reply, error) {
	for {
		reply, err := t.runProgram(ctx, view)
		switch {
		case fsm.KindOf(err) == durablekeys.OtherVersion:
			return nil, errConflict
		case err != nil || reply.Read == nil:
			return reply, err
		}

		if err := t.read(ctx, view, reply.Read); err != nil {
			return nil, err
		}
	}
}

// replay responds from a receipt. Only a client that has sent an Idempotency-Key learns of that.
func (t *turn) replay(stored string) {
	t.status = 0
	if receipt, is := t.Cause.(*entries.Receipt); is && receipt.IsClients() && !entries.IsDeferral(stored) {
		t.response = turnjson.AsReplay(stored)
	} else {
		t.response = []byte(stored)
	}
}

// apply runs a step of the turn.
func (t *turn) apply(ctx context.Context, run func(entries.Shard, time.Time) (entries.Result, error)) error {
	return t.applyStep(ctx, t.newStep(run))
}

func (t *turn) newStep(run func(entries.Shard, time.Time) (entries.Result, error)) *Step {
	isFollowed := t.ticket != nil && t.kind() == "" && t.ticket.IsFollowed()
	return &Step{OnlyReads: t.onlyReads(), MovesMessages: t.kind() == durablekeys.KindMessage, IsFollowed: isFollowed, Run: run}
}

// applyStep runs a step on the turn's key, under the turn's lead.
func (t *turn) applyStep(ctx context.Context, step *Step) error {
	step.Group, step.Key, step.Keyspace, step.Lead = t.group, t.Key, t.keyspace, t.lead
	if t.foreign != nil {
		t.guard(step)
	}
	pending, err := t.cfg.Store.Apply(ctx, step)
	if pending != nil {
		t.pending, t.lead = pending, pending.Lead()
		t.readFrom = t.lead.Shard.Keyspace
	}
	return err
}

// wait returns once the turn's outcome can no longer be lost.
func (t *turn) wait(ctx context.Context) (err error) {
	began := time.Now()
	defer func() { t.reportOutcomes(began, err) }()
	defer t.leaveRound()

	pending := t.pending
	if pending == nil {
		return nil
	}
	t.pending = nil
	return pending.Wait(ctx)
}

// begin reads what the program gets. A turn that only reads waits until that is committed.
func (t *turn) begin(ctx context.Context) (view *entries.View, err error) {
	t.forgetReads()
	t.execution.questions = 0

	view = &entries.View{}
	step := t.newStep(func(shard entries.Shard, now time.Time) (_ entries.Result, err error) {
		*view, err = t.Begin(shard, now)
		return entries.Result{}, err
	})
	if t.onlyReads() {
		step.AfterRun = func(takeSnapshot func() Snapshot) {
			if !view.IsWhole() {
				t.reads.snapshot = takeSnapshot()
			}
		}
	}

	err = t.applyStep(ctx, step)
	if view.IsDone && fsm.KindOf(err) == fsm.OutOfMemory { // a full disk has only refused to extend the receipt
		err = nil
	}

	if err == nil && t.onlyReads() {
		err = t.wait(ctx)
		t.lead = Lead{} // after a conflict, it reads everything anew
	}
	t.StartBy = time.Time{} // with the lock and the lead, no other copy can take effect from here on
	return view, blameReply(err)
}

// runProgram runs the program once.
func (t *turn) runProgram(ctx context.Context, view *entries.View) (*turnjson.Reply, error) {
	onlyReads, maxResponse := t.onlyReads(), durablekeys.MaxStoredResponse
	if onlyReads && t.question == nil {
		maxResponse = durablekeys.MaxResponse
	}

	var reply *turnjson.Reply
	run := &durablekeys.Run{Group: t.group, Key: t.Key, JSON: turnjson.Encode(t.id, t.Key, view.Time, t.fields, view), Kind: t.kind(), Needs: t.needs}
	run.ID, run.Trace, run.TraceState = t.id, t.trace, t.traceState
	run.Earlier = t.reads.release
	budget := t.questionBudget() // Accept may be called after the turn has ended
	run.Accept = func(text []byte) (status int, err error) {
		if reply, err = turnjson.ParseReply(text, maxResponse); err == nil {
			err = cmp.Or(t.fitQuestions(reply, view, budget), t.fitLate(reply), reply.FitTasks(run.Handles, onlyReads),
				reply.FitListeners(run.Handles, t.name(), t.listener), reply.Fit(view, onlyReads))
		}
		if err != nil {
			return http.StatusBadGateway, errBadReply(err)
		}
		if reply.Read != nil {
			return t.statusOfRead(reply.Read), nil
		}
		t.resolveGroups(reply.Send)
		return reply.Status, nil
	}

	if t.question != nil {
		run.Kind = durablekeys.KindQuestion
	} else if run.Kind != "" {
		run.Delivery = &durablekeys.Delivery{Group: t.group, Key: t.Key, IsBound: t.ticket.IsBound, Owner: t.ticket.Owner, FailingSince: t.failingSince, IsLast: true}
	}
	defer t.execution.measure(run)()
	if err := t.send(ctx, run); err != nil {
		return nil, cmp.Or(t.askersEnd(ctx), err)
	}
	if reply.Read != nil {
		t.reads.release = run.Release
		t.leaveRound()
	}
	return reply, nil
}

// commit applies a reply. It refuses one if the key has gone to an owner with the storage protocol, which may cache what it reads.
func (t *turn) commit(ctx context.Context, view *entries.View, reply *turnjson.Reply) error {
	if reply.Defers {
		if err := t.startWaiting(); err != nil {
			return err
		}
	}
	defer t.noteResponses(reply.Respond) // after a refused commit, the calls only read in vain
	defer t.notePublication(&reply.Effects)

	t.AssignIDs(t.id, &reply.Effects)

	isNoted := false
	return blameReply(t.apply(ctx, func(shard entries.Shard, now time.Time) (entries.Result, error) {
		if owner := entries.OwnerOf(t.cfg.Cluster.State(), t.group, t.Key); owner != nil && !owner.Turns {
			return entries.Result{}, fsm.Errorf(durablekeys.NoTurns, "", "", "the key has moved to a version without turns")
		}
		if t.isDiscarded.Load() {
			return entries.Result{}, fsm.Errorf(fsm.StaleRevision, "", "", "the message was discarded during its turn")
		}
		if !isNoted { // a refused commit only raises the estimate
			t.noteReceipt()
			isNoted = true
		}
		t.Process, t.StoredTrace = &t.cfg.process, t.trace
		return t.Commit(shard, view.Version, &reply.Effects, reply.Response, now)
	}))
}

// blameReply makes an error about a limit one of the program, and not of its client.
func blameReply(err error) error {
	if kind := fsm.KindOf(err); kind == fsm.Invalid || kind == fsm.TooLarge {
		return errBadReply(err)
	}
	return err
}

func errBadReply(cause error) error {
	return fsm.Errorf(durablekeys.BadReply, "", "", "the program's reply is not valid: %s", durablekeys.MessageOf(cause))
}

// interrupted returns the error for a turn whose context has ended, as when its node stops. Another leader can run it.
func interrupted(ctx context.Context, err error) error {
	if ctx.Err() == nil || fsm.KindOf(err) == fsm.UnknownOutcome {
		return err
	}
	return fsm.Errorf(durablekeys.NotLeader, "", "", "the turn was interrupted")
}
