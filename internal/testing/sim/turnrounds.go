package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/rounds"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

// The simulated proxies send turns through the real gates, and with [Options.Batches] in the real format of batches (ADR 154).

const (
	roundsAreLeft = "a turn leaves its round once"

	// A wave has a request for each of waveKeys keys, from firstWaveLot on. The other load has too few keys to fill a round.
	waveKeys     = 32
	firstWaveLot = 1000
)

// The bugs of rounds and batches.
const (
	// BugKeptRound: a turn that has waited for its round sometimes stays in it.
	BugKeptRound Bug = "a turn stays in its round"
	// BugIgnoredLabels: the replies of a batch go to its turns in the order of their arrival.
	BugIgnoredLabels Bug = "the labels of a batch are ignored"
)

// RoundStats count the runs of turns.
type RoundStats struct {
	// Waited counts those that have waited for a round, and Batched those of them that went in a batch.
	Waited, Batched int
	// Reordered counts the replies of batches that came out of order, and LostTogether the runs that were lost with others.
	Reordered, LostTogether int
}

func (s *RoundStats) add(o RoundStats) {
	s.Waited += o.Waited
	s.Batched += o.Batched
	s.Reordered += o.Reordered
	s.LostTogether += o.LostTogether
}

// roundLoad fills rounds, and checks that they are left.
type roundLoad struct {
	t *turnLoad
	// gates has a gate for each [gateID].
	gates sync.Map
	// present counts the turns that have joined a round and not left it.
	present atomic.Int64
}

// gateID names the gate that a process has for an owner.
type gateID struct {
	process keyRouter
	owner   string
}

func (l *roundLoad) count(s RoundStats) {
	l.t.w.mu.Lock()
	defer l.t.w.mu.Unlock()
	l.t.w.stats.Turns.Rounds.add(s)
}

// run sends waves until ctx ends.
func (l *roundLoad) run(ctx context.Context) {
	c := &loadClient{w: l.t.w, rng: l.t.w.newRand(7900)}
	for pause(ctx, between(c.rng, time.Second, 3*time.Second)) == nil {
		entry := c.node()
		for k := range waveKeys {
			c.seq-- // the other requests have positive numbers
			q := &turnRequest{number: c.seq, key: lotName(firstWaveLot + 2*k), onlyReads: c.rng.IntN(8) == 0}
			q.isRepeatable = !q.onlyReads && c.rng.IntN(2) == 0
			l.t.requests.Go(func() { l.t.request(q, entry) })
		}
	}
}

// check fails if a turn is still in a round, some time after the last request.
func (l *roundLoad) check(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	for l.present.Load() > 0 {
		if pause(ctx, 100*time.Millisecond) != nil {
			l.t.w.violate(roundsAreLeft, "%d turns are still in their rounds", l.present.Load())
			return
		}
	}
}

// countedRound is one turn's part in a round.
type countedRound struct {
	durablekeys.Round
	l       *roundLoad
	hasLeft atomic.Bool
}

// Leave implements [durablekeys.Round].
func (r *countedRound) Leave() {
	if r.hasLeft.Swap(true) {
		r.l.t.w.violate(roundsAreLeft, "a turn has left its round twice")
	}
	r.l.present.Add(-1)
	r.Round.Leave()
}

// simulatedOwner is an owner as one process's proxy sees it.
type simulatedOwner struct {
	turnProxy
	instance string
	host     *machine
	gate     *rounds.Gate[*roundTurn]
}

// roundTurn is a run that waits for its round.
type roundTurn struct {
	json   []byte
	handle func(node string, turn []byte) (*turnRun, []byte, error)
	// done is closed once the fields below are final. With neither a reply nor a failure, the turn goes alone.
	done    chan struct{}
	run     *turnRun
	reply   []byte
	failure error
}

func (p turnProxy) simulateOwner(instance string, host *machine) simulatedOwner {
	gate, _ := p.t.rounds.gates.LoadOrStore(gateID{p.keyRouter, instance}, &rounds.Gate[*roundTurn]{})
	return simulatedOwner{p, instance, host, gate.(*rounds.Gate[*roundTurn])}
}

// awaitRound takes a run through the gate. Unless that settles it, the run goes alone.
func (o simulatedOwner) awaitRound(ctx context.Context, run *durablekeys.Run, turn *roundTurn) (isSettled bool, err error) {
	if !run.MayWait || (run.IsSuspect && o.t.w.opt.Batches) {
		return false, nil
	}

	turn.json, turn.done = o.t.plantInTurn(run.JSON), make(chan struct{})
	round, mustWait := o.gate.Join(turn, o.beginRound)
	o.t.rounds.present.Add(1)
	run.Round = &countedRound{Round: round, l: &o.t.rounds}
	if !mustWait {
		return false, nil
	}

	o.t.rounds.count(RoundStats{Waited: 1})
	if o.t.w.opt.Bug == BugKeptRound && oneIn(10) {
		run.Round = nil
	}

	select {
	case <-turn.done:
	case <-ctx.Done(): // a batch may still run it
		return true, o.interruptedOr(ctx, durablekeys.NotLeader)
	}
	if turn.reply == nil {
		return turn.failure != nil, turn.failure
	}

	_, err = run.Accept(turn.reply)
	turn.run.isAccepted = err == nil
	return true, err
}

func (o simulatedOwner) beginRound(turns []*roundTurn) {
	if o.t.w.opt.Batches && len(turns) > 1 {
		go o.sendBatch(turns)
		return
	}
	for _, turn := range turns {
		close(turn.done)
	}
}

// sendBatch settles each turn when its line comes. A loss hits all that have none yet, and one whose line is invalid goes alone.
func (o simulatedOwner) sendBatch(turns []*roundTurn) {
	var batch []byte
	for label, turn := range turns {
		batch = turnjson.AppendBatchLine(batch, label, turn.json)
	}
	o.t.rounds.count(RoundStats{Batched: len(turns)})

	sentAt, open := time.Now(), slices.Clone(turns)
	var loss error
	for position, line := range o.handleBatch(batch, turns) {
		time.Sleep(line.after - time.Since(sentAt))
		loss = o.drawLoss(context.Background())
		if loss != nil {
			break
		}

		label, reply, isValid := turnjson.ParseBatchLine(line.text, len(turns))
		if !isValid {
			continue
		}
		if label != position {
			o.t.rounds.count(RoundStats{Reordered: 1})
		}
		if o.t.w.opt.Bug == BugIgnoredLabels {
			label = position
		}

		turn := open[label]
		open[label], turn.reply = nil, reply
		if reply == nil {
			turn.failure = o.interruptedOr(context.Background(), durablekeys.BadReply)
		}
		o.gate.NoteReply(time.Since(sentAt))
		close(turn.done)
	}

	open = slices.DeleteFunc(open, func(turn *roundTurn) bool { return turn == nil })
	if loss != nil && len(open) > 1 {
		o.t.rounds.count(RoundStats{LostTogether: len(open)})
	}
	for _, turn := range open {
		turn.failure = loss
		close(turn.done)
	}
}

// drawLoss returns the error for a reply that does not arrive, or nil.
func (o simulatedOwner) drawLoss(ctx context.Context) error {
	switch {
	case ctx.Err() != nil || !o.reaches(o.host) || !o.host.runs(o.instance) || o.t.failsOneIn(40):
		return o.interruptedOr(ctx, durablekeys.OwnerLost)
	case o.t.failsOneIn(100):
		return o.interruptedOr(ctx, durablekeys.TimedOut)
	}
	return nil
}

// responseLine is a line of the response to a batch, and the time that the program has taken for it.
type responseLine struct {
	text  []byte
	after time.Duration
}

// handleBatch is the program's server. It runs the turns side by side, and returns the lines in the order in which they are ready.
func (o simulatedOwner) handleBatch(batch []byte, turns []*roundTurn) (response []responseLine) {
	for k, line := range slices.Collect(bytes.Lines(batch)) {
		label, text, _ := bytes.Cut(line, []byte(" "))
		run, reply, err := turns[k].handle(o.m.name, text)
		turns[k].run = run

		switch {
		case err != nil:
			o.t.w.violate(turnsAreWellFormed, "%v: %s", err, line)
			fallthrough
		case o.t.failsOneIn(100):
			reply = []byte("failed")
		case o.t.failsOneIn(50):
			reply = reply[:rand.IntN(len(reply))]
		}
		response = append(response, responseLine{fmt.Appendf(nil, "%s %s\n", label, reply), o.t.drawWork() + o.t.frozenFor(o.instance)})
	}

	slices.SortFunc(response, func(a, b responseLine) int { return cmp.Compare(a.after, b.after) })
	return response
}
