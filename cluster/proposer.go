package cluster

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// stage is how far a batch and its writes have come. A queued write has no batch yet.
//
//	queued ──seal──► sealed ──send──► sent ──lost──► uncertain ◄─┐ send, refused, lost
//	                    ▲──────refused───┘               └───────┘
//	each stage ──settle, giveUp or close answers the last write──► settled
//
// A sealed batch has its id and is in no log, so it can still drop writes whose callers give up.
// While it is sent or uncertain, its content stays the same, and the state machine drops
// repetitions of the id. So a write is applied once at most, and never after its caller was
// told that it was not.
type stage int

const (
	queued stage = iota
	sealed
	sent
	uncertain
	settled
)

// write is one command whose caller waits.
type write struct {
	env      fsm.Envelope
	batch    *batch // nil while it is queued
	answered bool
	res      fsm.Result
	err      error
	done     chan struct{} // closed by [writes] once there is an answer
}

// batch is a group of writes that are sent together, always under the same id.
type batch struct {
	id      fsm.BatchID
	stage   stage
	writes  []*write
	waiting int // writes without an answer
	flight  flight
}

// proposer decides which writes of this node go to the leader together, and what their callers
// are told. It is a pure machine; [writes] has the lock, the goroutines and the timers.
type proposer struct {
	last   fsm.BatchID // of the newest batch
	queue  []*write
	bytes  int
	flying []*batch // sealed and not settled, the oldest first
	gather gather
	closed bool
	// answered collects the writes that have their answer. [writes.step] empties it.
	answered []*write
}

// add queues a write, unless the queue is full or closed.
func (p *proposer) add(w *write) error {
	switch {
	case p.closed:
		return errStopped()
	case len(p.queue) >= maxQueued || p.bytes+len(w.env.Body) > maxQueuedBytes:
		return errQueueFull()
	}
	p.queue = append(p.queue, w)
	p.bytes += len(w.env.Body)
	return nil
}

// due reports whether a batch can be sealed, and for how long the queue should grow first.
func (p *proposer) due(now time.Time) (hold time.Duration, possible bool) {
	// The state machine has to remember all batches under way.
	if len(p.queue) == 0 || len(p.flying) >= maxBatchesFlying || len(p.flying) > 0 && p.last.Seq-p.flying[0].id.Seq >= maxBatchSpread {
		return 0, false
	}
	var newest flight
	if n := len(p.flying); n > 0 && p.flying[n-1].id == p.last {
		newest = p.flying[n-1].flight
	}
	return p.gather.hold(len(p.queue), newest, now), true
}

// seal takes a batch off the queue. It returns nil when none is due, and then for how long the
// queue should still grow.
func (p *proposer) seal(now time.Time) (*batch, time.Duration) {
	if hold, possible := p.due(now); !possible || hold > 0 {
		return nil, hold
	}
	b := &batch{stage: sealed, writes: make([]*write, 0, min(len(p.queue), maxBatchCommands))}
	size, taken := 0, 0
	for ; taken < len(p.queue) && len(b.writes) < maxBatchCommands && size < maxBatchBytes; taken++ {
		w := p.queue[taken]
		p.bytes -= len(w.env.Body)
		if !w.answered {
			w.batch, b.writes = b, append(b.writes, w)
			size += len(w.env.Body)
		}
	}
	p.queue = slices.Delete(p.queue, 0, taken)
	if len(b.writes) == 0 {
		return nil, 0
	}
	p.last.Seq++
	b.id, b.waiting, b.flight = p.last, len(b.writes), flight{size: len(b.writes), since: now}
	p.flying = append(p.flying, b)
	return b, 0
}

// send begins an attempt and returns its commands, nil when the batch is settled.
func (p *proposer) send(b *batch) []fsm.Envelope {
	switch b.stage {
	case settled:
		return nil
	case sealed:
		b.writes = slices.DeleteFunc(b.writes, func(w *write) bool { return w.answered })
		b.stage = sent
	}
	envs := make([]fsm.Envelope, len(b.writes))
	for k, w := range b.writes {
		envs[k] = w.env
	}
	return envs
}

// refused ends an attempt that is known to have appended nothing.
func (p *proposer) refused(b *batch) {
	if b.stage == sent {
		b.stage = sealed
	}
}

// lost ends an attempt that may have been appended.
func (p *proposer) lost(b *batch) {
	if b.stage == sent {
		b.stage = uncertain
	}
}

// settle gives the callers of a batch their results. It ignores batches of other processes, and
// those for which nobody waits.
func (p *proposer) settle(id fsm.BatchID, results []fsm.Result, errs []error, now time.Time) {
	at := slices.IndexFunc(p.flying, func(b *batch) bool { return b.id == id && len(b.writes) == len(results) })
	if at < 0 {
		return
	}
	b := p.flying[at]
	for k, w := range b.writes {
		p.answer(w, results[k], errs[k])
	}
	p.gather.answered(b.flight, len(p.queue), now)
}

// giveUp ends the wait for a write: with notApplied if that is certain, and otherwise with an
// unknown outcome.
func (p *proposer) giveUp(w *write, notApplied error) {
	if w.batch != nil && w.batch.stage != sealed {
		notApplied = errUnknownOutcome()
	}
	p.answer(w, fsm.Result{}, notApplied)
}

// close refuses further writes and gives up those that wait.
func (p *proposer) close() {
	p.closed = true
	all := p.queue
	p.queue, p.bytes = nil, 0
	for _, b := range p.flying {
		all = append(all, b.writes...)
	}
	for _, w := range all {
		p.giveUp(w, errStopped())
	}
}

// answer gives a write its first and only answer. A batch is settled with its last write.
func (p *proposer) answer(w *write, res fsm.Result, err error) {
	if w.answered {
		return
	}
	w.answered, w.res, w.err = true, res, err
	p.answered = append(p.answered, w)
	if b := w.batch; b != nil {
		if b.waiting--; b.waiting == 0 {
			b.stage = settled
			p.flying = slices.DeleteFunc(p.flying, func(other *batch) bool { return other == b })
		}
	}
}

// idle reports whether no write is queued or under way.
func (p *proposer) idle() bool { return len(p.queue) == 0 && len(p.flying) == 0 }
