package turns

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// This file has the asked side of questions (ADR 155). A question's turn only reads, as that of a GET does. It comes only
// from another turn, by a call between nodes, so no client can cause or name one.

// serveQuestion runs the turn of a question, at the leader of the asked key.
func (r *Runner) serveQuestion(ctx context.Context, q *question) answer {
	st := r.cfg.Cluster.State()
	if err := q.refusal(st); err != nil && !q.judgesOwner(st) {
		return answer{err: err}
	}
	r.cfg.Queue.NoteQuestion(q.group, q.key)

	t := &turn{Turn: entries.Turn{Key: q.key}, cfg: &r.cfg, group: q.group, id: q.id, question: q, needs: fsm.HandlesQuestions}
	t.trace, t.traceState, t.arrived = q.trace, q.traceState, time.Now()
	t.origin.From, t.fields = q.from, turnjson.QuestionFields(q.from, q.body)
	if q.isForeign() {
		t.origin.FromGroup, t.fields = q.fromGroup, turnjson.AppendFromGroup(t.fields, q.fromGroup)
	}

	k := keyID{group: q.group}
	if err := r.cfg.requests.enter(k, len(t.fields)+requestOverhead); err != nil {
		return answer{err: err}
	}
	defer r.cfg.requests.leave(k, len(t.fields)+requestOverhead)

	timed, stop := context.WithTimeoutCause(ctx, q.timeout, errLate)
	defer stop()
	switch err := r.finish(timed, t, t.run(timed)); {
	case err != nil:
		return answer{err: q.explain(interrupted(ctx, err))}
	case t.status >= http.StatusInternalServerError:
		return answer{err: fsm.Errorf(durablekeys.BadReply, "", "", "the asked key has replied with status %d", t.status)}
	}
	return answer{response: t.answer, delivered: t.execution.questions}
}

// askersEnd returns why nobody waits for a question's turn any longer, or nil. Only the end of its time is a failure.
func (t *turn) askersEnd(ctx context.Context) error {
	if t.question == nil || ctx.Err() == nil {
		return nil
	}
	return cmp.Or(lateness(ctx), errWithdrawn())
}

func (q *question) isForeign() bool { return q.fromGroup != q.group }

func (q *question) isAdmitted(st *fsm.State) bool {
	return !q.isForeign() || st.MaySend(q.fromGroup, q.group)
}

// isHopeless reports whether the question is refused, and still will be once the asked group's rollout has ended.
func (q *question) isHopeless(st *fsm.State) bool {
	_, handles := launchedVersion(st, q.group)
	willBeAccepted := q.isAdmitted(st) && slices.Contains(handles, fsm.HandlesQuestions)
	return !willBeAccepted && q.refusal(st) != nil
}

// refusal returns why the asked key does not get the question now, or nil. The proxy checks the version too, but it would
// first wake a group without instances.
func (q *question) refusal(st *fsm.State) error {
	switch {
	case !q.isAdmitted(st):
		return q.errNotAllowed()
	case !Handles(st, q.group, q.key, fsm.HandlesQuestions):
		return errNoQuestions()
	}
	return nil
}

// judgesOwner reports whether a rollout or a watch needs to know that the key's owner refuses the question. The proxy counts that.
func (q *question) judgesOwner(st *fsm.State) bool {
	return q.isAdmitted(st) && !st.Comparison(q.group).IsZero() && entries.OwnerOf(st, q.group, q.key) != nil
}

func (q *question) errNotAllowed() error {
	return fsm.Errorf(durablekeys.NotAllowed, "", "", "that group has no durable keys, or does not admit group %s; "+
		"it needs `senders: [%[1]s]` under routeByShard, or --senders %[1]s", q.fromGroup)
}

func errNoQuestions() error {
	return fsm.Errorf(durablekeys.Unhandled, "", "", "its version does not handle questions; "+
		"add `handles: [questions]` to its template, or questions to the handles that it has, or deploy with --handles questions")
}

// explain returns the error of a question's turn as its asker may read it.
func (q *question) explain(err error) error {
	switch {
	case isUnhandled(err):
		return errNoQuestions()
	case q.isForeign():
		return redacted(err, q.group)
	}
	return err
}
