package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// committer makes one attempt to commit a batch. Only [peer.ErrNotLeader] and [peer.ErrNotSent]
// say that nothing was appended.
type committer interface {
	commit(ctx context.Context, leader string, id fsm.BatchID, envs []fsm.Envelope) (batchReply, error)
}

// catcher waits until this node has applied an entry that is committed.
type catcher interface {
	catchUp(ctx context.Context, n notice) error
}

// writes runs the [proposer] with a lock, timers and goroutines. Each goroutine, a carrier,
// sends one batch at a time to the leader until this node has seen the outcome.
type writes struct {
	*process
	raft      raftView
	committer committer
	follower  catcher
	reads     strongReader
	wake      chan struct{} // makes one carrier look at the queue

	mu       sync.Mutex
	proposer proposer
	carried  map[*batch]context.CancelFunc
}

func newWrites(p *process, r raftView, c committer, f catcher, reads strongReader) *writes {
	return &writes{
		process: p, raft: r, committer: c, follower: f, reads: reads, wake: make(chan struct{}, 1), carried: map[*batch]context.CancelFunc{},
		proposer: proposer{last: fsm.BatchID{Node: p.cfg.Name, Boot: p.cfg.Incarnation}},
	}
}

// step gives the proposer an event, and wakes the callers and carriers whose wait it has ended.
func (w *writes) step(event func(p *proposer)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := &w.proposer
	event(p)
	w.met.queueDepth.Set(float64(len(p.queue)))
	if len(p.answered) == 0 {
		return
	}
	for _, write := range p.answered {
		close(write.done)
	}
	p.answered = slices.Delete(p.answered, 0, len(p.answered))
	for b, cancel := range w.carried {
		if b.stage == settled {
			cancel()
			delete(w.carried, b)
		}
	}
}

// Propose replicates a command and returns once this node's state includes it.
// It works on every node. Actor and request id come from ctx. Without a deadline
// in ctx it waits 5 seconds.
func (w *writes) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	env, err := fsm.Seal(cmd, fsm.ActorFrom(ctx), fsm.RequestIDFrom(ctx))
	if err != nil {
		return fsm.Result{}, err
	}
	env.Fingerprint, env.Client = fsm.FingerprintFrom(ctx), fsm.ClientFrom(ctx)
	// A node that copies the state does not apply its commands, so it would lack the results that the API returns.
	switch now := w.raft.status(); {
	case env.Client.Route == "":
	case now.isWithdrawn():
		return fsm.Result{}, errWithdrawn(now.diskFailure)
	case now.isMirrored:
		return fsm.Result{}, errHanging()
	}
	ctx, cancel := withDeadline(ctx, defaultProposeWait)
	defer cancel()
	if err := w.checkLevel(ctx, cmd); err != nil {
		return fsm.Result{}, err
	}
	start, mine := time.Now(), &write{env: env, done: make(chan struct{})}
	w.step(func(p *proposer) {
		err = p.add(mine)
		// The first write starts a carrier's timer, and the last expected one ends it.
		if hold, possible := p.due(start); possible && (hold == 0 || len(p.queue) == 1) {
			poke(w.wake)
		}
	})
	if err != nil {
		w.met.proposals[outcomeOf(fsm.Result{}, err)].Inc()
		return fsm.Result{}, err
	}
	select {
	case <-mine.done:
	case <-ctx.Done():
		notApplied := errOverloaded(time.Since(start))
		if !hasLeader(w.raft) {
			notApplied = errNoLeader(time.Since(start))
		}
		w.step(func(p *proposer) { p.giveUp(mine, notApplied) })
	}
	w.met.proposals[outcomeOf(mine.res, mine.err)].Inc()
	w.met.latency.Observe(time.Since(start).Seconds())
	return mine.res, mine.err
}

// run is one carrier: it seals a batch while there is a leader, and carries it. A node has
// maxBatchesFlying of them.
func (w *writes) run(ctx context.Context) {
	for ctx.Err() == nil {
		if leader, changed := w.raft.leader(); leader == "" {
			waitChange(ctx, changed, 0)
			continue
		}
		var b *batch
		var hold time.Duration
		var unsettled context.Context
		w.step(func(p *proposer) {
			if b, hold = p.seal(time.Now()); b == nil {
				return
			}
			unsettled, w.carried[b] = context.WithCancel(ctx)
			if len(p.queue) > 0 {
				poke(w.wake)
			}
		})
		if b == nil {
			waitChange(ctx, w.wake, hold)
			continue
		}
		w.met.batchSize.Observe(float64(b.flight.size))
		w.carry(unsettled, b)
	}
}

// carry makes attempts until ctx ends, as it does when the batch is settled. A new leader gets
// an attempt at once.
func (w *writes) carry(ctx context.Context, b *batch) {
	tried := ""
	for wait := leaderBackoff.First; ctx.Err() == nil; wait = leaderBackoff.Next(wait) {
		leader, changed := w.raft.leader()
		if leader != "" {
			if tried != "" {
				w.met.retries.Inc()
			}
			if leader != tried {
				tried, wait = leader, leaderBackoff.First
			}
			w.attempt(ctx, b, leader)
		}
		if ctx.Err() == nil {
			waitChange(ctx, changed, async.Jitter(wait))
		}
	}
}

// attempt sends a batch once. It ends when the leader changes, so a frozen one blocks no write.
func (w *writes) attempt(ctx context.Context, b *batch, leader string) {
	var envs []fsm.Envelope
	if w.step(func(p *proposer) { envs = p.send(b) }); envs == nil {
		return
	}
	leads, cancel := w.whileLeads(ctx, w.raft, leader)
	reply, err := w.committer.commit(leads, leader, b.id, envs)
	cancel()
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, peer.ErrNotLeader) || errors.Is(err, peer.ErrNotSent):
		w.step(func(p *proposer) { p.refused(b) })
	case err != nil:
		w.step(func(p *proposer) { p.lost(b) })
	default:
		w.conclude(ctx, b.id, len(envs), leader, reply)
	}
}

// conclude waits until this node has applied a committed batch, which settles it. The leader's
// reply settles it instead when this node cannot apply it, or a snapshot has covered the entry.
func (w *writes) conclude(ctx context.Context, id fsm.BatchID, size int, leader string, r batchReply) {
	if now := w.raft.status(); !now.stalled || now.isMirrored {
		_ = w.follower.catchUp(ctx, notice{leader: leader, term: r.Term, index: r.Index})
	}
	if ctx.Err() != nil {
		return
	}
	results, errs := make([]fsm.Result, size), make([]error, size)
	for k := range size {
		results[k] = fsm.Result{Index: r.Index, Replayed: true}
		if r.Duplicate {
			errs[k] = errUnknownOutcome()
		} else if e := r.Errs[k]; e != nil {
			errs[k] = e
		}
	}
	w.step(func(p *proposer) { p.settle(id, results, errs, time.Now()) })
}

// settle gives callers the results of an entry that this node has just applied.
func (w *writes) settle(o *fsm.Outcome, data []byte) {
	if o.Batch.Node == w.cfg.Name && !o.Duplicate && !o.Skipped {
		errs := withRejections(o.Errs, data)
		w.step(func(p *proposer) { p.settle(o.Batch, o.Results, errs, time.Now()) })
	}
}

// close refuses further writes and answers all callers that wait.
func (w *writes) close() { w.step((*proposer).close) }

// idle reports whether no write is queued or under way.
func (w *writes) idle() (idle bool) {
	w.step(func(p *proposer) { idle = p.idle() })
	return idle
}
