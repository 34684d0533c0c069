package turns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// This file has the asking side of questions, and question.go the asked one (ADR 155). A turn that may write keeps its key
// while it asks. That cannot deadlock, because a question's turn waits for no key and no slot, and the asker's run has ended.

// questionsAtOnce is how many questions of one read are under way. It bounds their memory, and the burst at one owner.
const questionsAtOnce = 16

// errLate ends the context of a turn's questions, and that of a question's turn.
var errLate = fsm.Errorf(durablekeys.TimedOut, "", "", "the asking turn's time has run out")

// lateness returns errLate if that has ended a context, and otherwise nil.
func lateness(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), errLate) {
		return errLate
	}
	return nil
}

// depth returns the number of questions that have led to the turn.
func (t *turn) depth() int {
	if t.question == nil {
		return 0
	}
	return t.question.depth
}

// questionBudget returns how many more questions the turn may cause.
func (t *turn) questionBudget() int {
	if t.question == nil {
		return durablekeys.QuestionBudget - t.execution.questions
	}
	return t.question.budget - t.execution.questions
}

// fitQuestions refuses a reply that is no valid answer, or whose own questions are past their limits.
func (t *turn) fitQuestions(reply *turnjson.Reply, view *entries.View, budget int) error {
	if t.question != nil {
		if err := reply.FitQuestion(view); err != nil {
			return err
		}
	}
	if reply.Read == nil || reply.Read.Questions == nil {
		return nil
	}

	switch count := len(reply.Read.Questions.List); {
	case count > 0 && t.depth() >= durablekeys.MaxQuestionDepth:
		return fmt.Errorf("it asks a question at the end of a chain of %d; answer from the key's own values, or look for keys that ask in a circle", durablekeys.MaxQuestionDepth)
	case count > budget:
		return fmt.Errorf("it asks %d questions, but only %d remain for it of the %d that one turn may cause; the questions of a read share the rest equally",
			count, budget, durablekeys.QuestionBudget)
	}
	return nil
}

// statusOfRead returns the status by which a run that replies with a read is judged. A question that no version of the asked
// group will accept counts as a failure, or a rollout would complete while all clients get 503.
func (t *turn) statusOfRead(read *turnjson.Read) int {
	if read.Questions == nil {
		return durablekeys.StatusReads
	}

	st := t.cfg.Cluster.State()
	for _, asked := range read.Questions.List {
		q := question{group: cmp.Or(asked.Group, t.group), key: asked.Key, fromGroup: t.group}
		if q.key != "" && q.isHopeless(st) {
			return http.StatusServiceUnavailable
		}
	}
	return durablekeys.StatusReads
}

// timeLeft returns for how long the turn may still wait for answers. All its reads share the timeout of one run.
func (t *turn) timeLeft() (time.Duration, error) {
	st := t.cfg.Cluster.State()
	service, err := serviceOf(st, t.group)
	if err != nil {
		return 0, err
	}

	spent := time.Since(t.execution.began)
	switch {
	case t.question != nil:
		return t.question.timeout - spent, nil
	case t.kind() != "":
		return durablekeys.AlarmTimeout(service) - spent, nil
	}
	untilEntryGivesUp := t.deadline.Add(ownerWait(st, t.group)).Sub(t.cfg.Cluster.Now())
	return min(service.Timeouts.WithDefaults().Request.Std()-spent, untilEntryGivesUp), nil
}

// ask returns the result of a read with questions. Its error has the kind NoAnswer if one of them has failed. held is the
// size of what the turn has read before.
func (t *turn) ask(ctx context.Context, read *turnjson.Questions, held int) ([]byte, error) {
	defer t.execution.measureRead()()

	count := len(read.List)
	if count == 0 {
		return read.Result(nil), nil
	}
	timeout, err := t.timeLeft()
	if err != nil {
		return nil, err
	}

	timed, stop := context.WithTimeoutCause(ctx, timeout, errLate)
	defer stop()
	r := &fanOut{asker: t, list: read.List, held: held, share: t.questionBudget()/count - 1, answers: make([][]byte, count), took: make([]time.Duration, count)}
	failed, err := r.run(timed)
	t.execution.questions += int(r.caused.Load())
	if err == nil {
		t.noteAsked(read.List)
		t.noteWaits(read.List, r.took)
		return read.Result(r.answers), nil
	}

	t.execution.asked = nil // the history names only the question that has failed
	t.noteAsked(read.List[failed : failed+1])
	if lateness(ctx) == nil {
		err = interrupted(ctx, err)
	}
	if fsm.KindOf(err) == durablekeys.NoAnswer {
		t.execution.unanswered = cmp.Or(read.List[failed].Group, t.group)
	}
	return nil, err
}

// noteAsked keeps questions for the turn's outcome, without their bodies.
func (t *turn) noteAsked(list []durablekeys.Question) {
	for _, q := range list {
		if q.Group == t.group {
			q.Group = ""
		}
		if q.Key != "" {
			t.execution.asked = append(t.execution.asked, durablekeys.Question{ID: q.ID, Group: q.Group, Key: q.Key})
		}
	}
}

// noteWaits adds the time of each asked group's slowest answer to the turn's waits. The questions of a read run side by side.
func (t *turn) noteWaits(list []durablekeys.Question, took []time.Duration) {
	slowest := map[string]time.Duration{}
	for n, q := range list {
		group := cmp.Or(q.Group, t.group)
		slowest[group] = max(slowest[group], took[n])
	}

	for group, earlier := range t.execution.waits {
		slowest[group] += earlier
	}
	t.execution.waits = slowest
}

// fanOut has the questions of one read while they are asked.
type fanOut struct {
	asker *turn
	list  []durablekeys.Question
	// share is the budget of each question's turn.
	share   int
	answers [][]byte
	took    []time.Duration
	// next is the position of the next question to ask, and caused counts the questions.
	next, caused atomic.Int64

	// size is that of the answers so far, and held that of the asker's earlier reads. mu also guards the asker's charge.
	mu         sync.Mutex
	size, held int
}

// run asks all questions. It returns the first error, which ends the others, and the position of its question.
func (r *fanOut) run(ctx context.Context) (failed int, failure error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var once sync.Once
	work := func() {
		if n, err := r.askUntilDone(ctx); err != nil {
			once.Do(func() { failed, failure = n, err })
			cancel()
		}
	}

	var others sync.WaitGroup
	for range min(len(r.list), questionsAtOnce) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
	return failed, failure
}

// askUntilDone asks one question after another, until none is left or one has failed. It returns the position of that one.
func (r *fanOut) askUntilDone(ctx context.Context) (failed int, err error) {
	t := r.asker
	for n := r.next.Add(1) - 1; n < int64(len(r.list)); n = r.next.Add(1) - 1 {
		asked := &r.list[n]
		if asked.Key == "" {
			r.answers[n] = []byte(turnjson.InvalidKeyAnswer)
			continue
		}

		asked.ID = randomID()
		q := &question{
			group: cmp.Or(asked.Group, t.group), key: asked.Key, fromGroup: t.group, from: t.Key, id: asked.ID,
			body: asked.JSON, trace: t.trace, traceState: t.traceState, depth: t.depth() + 1, budget: r.share,
		}
		began := time.Now()
		a := q.send(ctx, t.cfg)
		if a.err != nil {
			return int(n), q.errNoAnswer(cmp.Or(lateness(ctx), a.err))
		}

		r.answers[n], r.took[n] = a.response, time.Since(began)
		r.caused.Add(int64(1 + a.delivered))
		if err := r.keep(a.response); err != nil {
			return int(n), err
		}
	}
	return 0, nil
}

// keep counts an answer as soon as it arrives, because the read may wait long for another.
func (r *fanOut) keep(answer []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.size += len(answer)
	if r.size > maxReadResults {
		return errBadReply(errReadResults())
	}
	return r.asker.charge(r.held + r.size)
}

// send repeats a question as a GET is repeated, until its context ends or its key has had no leader for too long.
func (q *question) send(ctx context.Context, cfg *Config) answer {
	st := cfg.Cluster.State()
	if _, err := serviceOf(st, q.group); err != nil { // it would never have a leader
		return answer{err: q.errNotAllowed()}
	}

	var h history
	deadline, _ := ctx.Deadline()
	lastStart := time.Now().Add(ownerWait(st, q.group))
	for pause := repeats.First; ctx.Err() == nil; pause = repeats.Next(pause) {
		q.timeout = max(0, time.Until(deadline))
		a := answerOf(cfg.Caller.CallLeader(ctx, q.group, q.key, q.encode()))
		if !h.allowsRepeat(a.err) || time.Now().After(lastStart) {
			a.response, a.err = h.outcome(a, false)
			return a
		}
		async.Sleep(ctx, pause)
	}
	return answer{err: ctx.Err()}
}

// errNoAnswer returns the asker's error. Its client reads that, so it does not name the key.
func (q *question) errNoAnswer(cause error) error {
	return fsm.Errorf(durablekeys.NoAnswer, "", "", "a question to group %s has failed: %s", q.group, durablekeys.MessageOf(cause))
}
