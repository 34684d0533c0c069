package proxy

import (
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// The turns of requests go to their owner in rounds (ADR 154). Each keeps its own exchange, so limits, load, trials and
// statistics count turns. Only the bytes of a round may travel together; see turn_batch.go.

// roundTurn is a turn that waits for its round.
type roundTurn struct {
	key  string
	json []byte
	// fitsBatch says that it may share a request with others.
	fitsBatch bool
	// done is closed once the turn has its result, or is to go alone.
	done   chan struct{}
	result *batchResult // nil unless a batch has settled the turn
}

// attemptTurn sends a run of a turn to x.up, in a round if it may wait for one.
func (x *exchange) attemptTurn() keyAttempt {
	run := x.shard.turn
	switch {
	case run.IsSuspect && x.up.handlesBatches():
		return x.attemptAsSuspect()
	case !run.MayWait || run.Round != nil: // an earlier attempt has had its round
		return x.attemptAtOwner()
	}

	p, t, owner := x.p, x.t, x.up
	turn := &roundTurn{key: run.Key, json: run.JSON, fitsBatch: x.fitsBatch(), done: make(chan struct{})}
	round, mustWait := owner.rounds.Join(turn, func(turns []*roundTurn) { p.beginRound(t, owner, turns) })
	run.Round = round
	if !mustWait {
		return x.attemptAtOwner()
	}

	x.attemptAt, x.alone = x.now(), false
	joined := x.attemptAt
	defer func() { run.Waited = max(x.attemptAt-joined, 0) }()
	select {
	case <-turn.done:
	case <-x.shard.stopped:
		return x.abandonTurn()
	}

	if turn.result == nil {
		return x.attemptAtOwner()
	}
	return x.adopt(turn.result)
}

// beginRound sends the turns that fit into batches, and lets the others go alone.
func (p *Proxy) beginRound(t *target, owner *upstream, turns []*roundTurn) {
	var batch []*roundTurn
	size := 0
	for _, turn := range turns {
		if !turn.fitsBatch {
			close(turn.done)
			continue
		}
		if len(batch) == maxBatchTurns || size+len(turn.json) > maxBatchBytes {
			p.startBatch(t, owner, batch)
			batch, size = nil, 0
		}
		batch, size = append(batch, turn), size+len(turn.json)
	}
	p.startBatch(t, owner, batch)
}

// attemptAsSuspect sends a turn whose last run has lost its owner. The turns of a batch are all lost together, so they would
// meet again in each further crash. Instead they run one at a time.
func (x *exchange) attemptAsSuspect() keyAttempt {
	slot := x.up.suspect
	x.attemptAt = x.now()
	select {
	case slot <- struct{}{}:
	case <-x.shard.stopped:
		return x.abandonTurn()
	case <-time.After(x.t.spec.Timeouts.Request.Std() / 2):
		return x.attemptAtOwner()
	}

	free := sync.OnceFunc(func() { <-slot })
	lease := time.AfterFunc(x.p.timing.suspectTurn, free)
	a := x.attemptAtOwner()
	if isConnectionLost(a.outcome) { // on a busy machine, a dying process accepts connections for a while
		lease.Reset(x.p.timing.suspectTurn)
	} else {
		lease.Stop()
		free()
	}
	return a
}

// abandonTurn ends the attempt of a turn whose caller has left during a wait.
func (x *exchange) abandonTurn() keyAttempt {
	x.t.release(x.up.instance, x.now(), unknownLatency)
	return keyAttempt{outcome: retry.ClientGone, err: errClientGone}
}

func (i *instance) handlesBatches() bool { return slices.Contains(i.handles, fsm.HandlesBatches) }
