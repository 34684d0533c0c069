package turns

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Config is what the turns of a node need.
type Config struct {
	Cluster Cluster
	Queue   *scheduler.Queue
	Store   Store
	Caller  Caller
	Nodes   NodeCaller
	Sender  durablekeys.TurnSender
	// Audience may be nil.
	Audience Audience
	// Alarms has the steps of an alarm, and AlarmSender reaches an owner with the storage protocol.
	Alarms      scheduler.Store
	AlarmSender durablekeys.AlarmSender
	// MemoryBytes bounds the requests that wait or run, and half as much again what turns have read; 0 if no limit is known.
	MemoryBytes int64
	// Observe, unless it is nil, gets the outcome of each turn once that is final. The turn's response waits for it.
	Observe func(*Outcome)

	// [NewRunner] sets these, which the turns of all kinds share.
	estimates *estimates
	waiters   *waiters
	requests  *memoryPool
	results   *memoryPool
	process   entries.Process
}

// Runner runs the turns of the keys whose stored shards its node leads.
type Runner struct {
	cfg     Config
	counts  turnCounts
	running runningMessages
	runs    taskRuns
}

// NewRunner returns a runner.
func NewRunner(cfg Config) *Runner {
	cfg.estimates, cfg.waiters = &estimates{}, newWaiters()
	cfg.requests = newMemoryPool(cfg.MemoryBytes, "requests")
	cfg.results = newMemoryPool(cfg.MemoryBytes/2, "turns with large reads")
	cfg.process = entries.Process{Node: cfg.Queue.Node(), ID: rand.Text()[:16]}
	return &Runner{cfg: cfg}
}

// Serve responds to the call of a [Client], or of another runner that delivers messages.
func (r *Runner) Serve(ctx context.Context, call []byte) ([]byte, error) {
	in := replica.Reader{B: call}
	var serve func() answer
	switch in.Uint() {
	case callsRequest:
		request := readRequest(&in)
		serve = func() answer { return r.serveRequest(ctx, request) }
	case callsWithdrawal:
		group, key, ticket := readText(&in), readText(&in), in.Uint()
		serve = func() answer {
			r.cfg.Queue.Withdraw(group, key, ticket)
			r.cfg.waiters.withdraw(keyID{group, key}, ticket)
			return answer{}
		}
	case callsQuestion:
		q := readQuestion(&in)
		serve = func() answer { return r.serveQuestion(ctx, q) }
	case callsInquiry:
		serve = r.readInquiry(&in)
	case callsCheck:
		check := readRunCheck(&in)
		serve = func() answer { return r.serveCheck(ctx, check) }
	case callsReport:
		report := readTaskReport(&in)
		serve = func() answer { return r.settleTask(ctx, report) }
	case callsBatch:
		d := readDelivery(&in)
		serve = func() answer { return r.receive(ctx, d) }
	case callsGroupBatch:
		d := readGroupDelivery(&in)
		serve = func() answer { return r.receive(ctx, d) }
	case CallsAudience:
		if r.cfg.Audience != nil {
			return r.cfg.Audience.Serve(ctx, call)
		}
	case callsNotices:
		list := readNotices(&in)
		serve = func() answer { return r.dropDelivered(ctx, list) }
	}

	if in.Bad || serve == nil {
		return nil, errors.New("cannot decode the call for a turn")
	}
	a := serve()
	return a.encode(), nil
}

func (r *Runner) serveRequest(ctx context.Context, q *request) answer {
	t := &turn{Turn: entries.Turn{Key: q.key, StartBy: q.startBy}, cfg: &r.cfg, group: q.group, id: q.id, fields: q.fields}
	t.mayOmitReceipt, t.call, t.deadline = q.mayOmitReceipt, q.ticket, q.deadline
	t.isSuspect = q.isSuspect
	t.trace, t.traceState = q.trace, q.traceState
	defer t.stopWaiting()
	if q.receipt.Name != "" {
		t.Cause = &q.receipt
	}
	if q.listener != "" {
		t.serveListener(q)
	}

	if err := r.runRequest(ctx, t, q); err != nil {
		return answer{err: err}
	}
	if entries.IsDeferral(t.response) {
		q.fields = nil
		return t.awaitResponse(ctx, &q.receipt, q.deadline)
	}

	isStoredFailure := turnjson.IsFailure(t.response) && t.status < http.StatusInternalServerError // only a late response is
	a := answer{response: t.response, omitsReceipt: t.omitsReceipt, isAccepted: isStoredFailure}
	if t.Opens != "" {
		a.opened, a.keyspace = t.Opened, t.lead.Shard.Keyspace
	}
	return a
}

// runRequest runs a request's turn in its key's queue, and waits for the commit.
func (r *Runner) runRequest(ctx context.Context, t *turn, q *request) error {
	k := keyID{group: q.group}
	if !t.onlyReads() {
		k.key = q.key
	}

	if err := r.cfg.requests.enter(k, len(q.fields)+requestOverhead); err != nil {
		return err
	}
	defer r.cfg.requests.leave(k, len(q.fields)+requestOverhead)

	var err error
	t.arrived = time.Now()
	if !t.onlyReads() {
		now := r.cfg.Cluster.Now()
		work := scheduler.Work{Group: q.group, Key: q.key, ID: q.ticket, IsOpening: t.Opens != "", Due: now}
		t.ticket, err = r.cfg.Queue.Enter(ctx, work, q.startBy.Sub(now))
	}
	if err == nil {
		err = t.run(ctx)
	} else {
		t.execution = beginExecution(t.arrived)
		t.noteOutcome(nil, entries.Effects{}, err)
	}

	if err := r.finish(ctx, t, err); err != nil {
		return interrupted(ctx, err)
	}
	return nil
}

// finish frees the key of a turn that has ended with an error or nil, waits for its commit, and counts it.
func (r *Runner) finish(ctx context.Context, t *turn, err error) error {
	if t.ticket != nil {
		t.ticket.Leave(fsm.KindOf(err) == durablekeys.TimedOut)
	}

	err = cmp.Or(t.wait(ctx), err)
	r.counts.add(t, err)
	return err
}
