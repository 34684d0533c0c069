package proxy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// An owner that handles batches gets a round's turns in one request, which has an exchange and a goroutine of its own. Each
// turn goes on as soon as its line of the response has come.

const (
	maxBatchTurns = 64
	// maxBatchBytes is below the limit that common web servers have for a body, and maxBatchedTurn is the size beyond which
	// a turn gains nothing by a batch.
	maxBatchBytes  = 512 << 10
	maxBatchedTurn = 32 << 10
	// batchPause is for how long an instance gets single turns after it has broken the protocol.
	batchPause = time.Minute
)

// batchResult is what a batch has brought for one of its turns.
type batchResult struct {
	keyAttempt
	// reply is nil unless the program has replied.
	reply  []byte
	sentAt time.Duration
}

// batch is one request with several turns.
type batch struct {
	owner *upstream
	// turns has nil for those that are settled.
	turns  []*roundTurn
	sentAt time.Duration
	// failure is the result of the turns that get no line. With nil, they go alone.
	failure *batchResult
	// violation is the program's first breach of the protocol; nil for none. A lost connection is one too, because a
	// program that cannot read a batch may just close it.
	violation error
}

// fitsBatch reports whether the turn may go to x.up in a batch, which has only one Host and no trace.
func (x *exchange) fitsBatch() bool {
	run := x.shard.turn
	hasOwnHead := run.Trace != "" || x.t.shards.key.IsHost()
	isPaused := x.now() < time.Duration(x.up.batchesResumeAt.Load())
	return x.up.handlesBatches() && !hasOwnHead && !isPaused && len(run.JSON) <= maxBatchedTurn
}

func (p *Proxy) startBatch(t *target, owner *upstream, turns []*roundTurn) {
	b := &batch{owner: owner, turns: turns}
	if len(turns) < 2 {
		b.settleRest()
		return
	}
	go p.sendBatch(t, b)
}

// sendBatch settles all turns of a batch. Those for which it has neither a reply nor a lost owner go alone.
func (p *Proxy) sendBatch(t *target, b *batch) {
	defer b.settleRest()

	size := 0
	for _, turn := range b.turns {
		size += len(turn.json) + len("63 \n")
	}
	run := &durablekeys.Run{Key: b.turns[0].key, JSON: make([]byte, 0, size)}
	for label, turn := range b.turns {
		run.JSON = turnjson.AppendBatchLine(run.JSON, label, turn.json)
	}

	r := &ownRequest{ctx: p.life, head: t.turnHead(run, turnjson.BatchType), body: run.JSON, isRelayed: true, run: b.exchange}
	r.shard = shardState{key: run.Key, turn: run, isBatch: true}
	_, _ = p.runOwn(t, r) // if the budget refuses the batch, its turns have their own claims

	if b.violation != nil && b.owner.batchesResumeAt.Swap(int64(p.clock.Now()+batchPause)) <= int64(b.sentAt) {
		p.log.Warn("a batch has got no valid response, so its instance gets single turns for a minute",
			"group", t.group, "instance", b.owner.id, "err", b.violation)
	}
}

// exchange makes the batch's only attempt.
func (b *batch) exchange(x *exchange) (int, error) {
	x.up, x.attempts.IsSharded = b.owner, true
	c, o, err := x.attempt()
	b.sentAt = x.attemptAt
	if err == nil {
		o, err = b.readResponse(x, c)
	}

	if err == nil || x.claim.IsShed() || o == retry.Starved {
		return 0, nil
	}

	o = asTimeout(o, err)
	if o == retry.Invalid || isConnectionLost(o) {
		b.violation = cmp.Or(b.violation, err)
	}
	if o != retry.Invalid {
		b.failure = &batchResult{keyAttempt: keyAttempt{outcome: o, err: err}, sentAt: b.sentAt}
	}
	return 0, nil
}

// readResponse settles turns as their lines come. Its error is for the remaining ones.
func (b *batch) readResponse(x *exchange, c *upConn) (retry.Outcome, error) {
	if c.resp.Status != http.StatusOK {
		x.drop(c, unknownLatency)
		return retry.Invalid, fmt.Errorf("the response has the status %d", c.resp.Status)
	}

	x.shard.turn.Progress = b.takeLine
	last, o, err := x.readReplyBody(c)
	if err != nil {
		x.drop(c, unknownLatency)
		if o == retry.Answered {
			return retry.Invalid, err
		}
		return c.blame(o), err
	}

	if len(last) > 0 { // a last line may lack its line break
		b.takeLine(last)
	}
	endedByClosing := endsByClosing(c)
	x.release(c, unknownLatency)
	x.parkOrClose(c)

	switch {
	case !slices.ContainsFunc(b.turns, func(turn *roundTurn) bool { return turn != nil }):
		return retry.Answered, nil
	case endedByClosing: // the program may have died
		return retry.CutOff, io.ErrUnexpectedEOF
	}
	return retry.Invalid, errors.New("a turn has no line in the response")
}

// takeLine settles the turn of a line. It always asks for more lines.
func (b *batch) takeLine(line []byte) bool {
	label, reply, isValid := turnjson.ParseBatchLine(line, len(b.turns))
	switch {
	case !isValid:
		b.violation = cmp.Or(b.violation, errors.New("a line is not a turn's label, a space, and then JSON or the word failed"))
	case b.turns[label] == nil:
		b.violation = cmp.Or(b.violation, errors.New("a turn has two lines in the response"))
	default:
		b.settle(label, &batchResult{reply: bytes.Clone(reply), sentAt: b.sentAt})
	}
	return true
}

func (b *batch) settle(label int, result *batchResult) {
	turn := b.turns[label]
	b.turns[label] = nil
	turn.result = result
	close(turn.done)
}

func (b *batch) settleRest() {
	for label, turn := range b.turns {
		if turn != nil {
			b.settle(label, b.failure)
		}
	}
}

// adopt ends a turn's attempt with what its batch has brought, as if it had gone alone.
func (x *exchange) adopt(result *batchResult) keyAttempt {
	x.attemptAt = result.sentAt
	took := x.now() - x.attemptAt
	a := result.keyAttempt
	switch {
	case a.outcome == retry.TimedOut || a.outcome == retry.Hung:
		x.noteTimeout()
		fallthrough
	case a.err != nil:
		x.t.release(x.up.instance, x.now(), unknownLatency)
		return a
	case result.reply == nil:
		a.status, a.err = http.StatusBadGateway, fsm.Errorf(durablekeys.BadReply, "", "", "the program has failed in the turn; its log may say why")
	default:
		if len(result.reply) > smallHead {
			x.claim.Charge(memory(int64(len(result.reply))))
		}
		a = x.acceptReply(result.reply)
	}

	x.up.silence.NoteResponse(result.reply == nil, x.attemptAt+took)
	x.countResponse(x.up.instance, a.status, took)
	x.t.release(x.up.instance, x.now(), took)
	return a
}
