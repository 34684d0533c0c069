package turns

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// The call of a deferred request waits at its key's leader, without the key (ADR 135). It gets its response only from its
// receipt, by a read that waits for the commit. So a wake is only a hint, and may come early or not at all.

// rereadEvery is how often a call reads its receipt unasked, and how often the entry repeats a call that could not wait.
const rereadEvery = time.Second

// fitLate refuses a reply whose defer or respond does not fit its turn, and settles a deferral that responds to itself.
func (t *turn) fitLate(reply *turnjson.Reply) error {
	switch {
	case !reply.Defers && len(reply.Respond) == 0:
		return nil
	case t.onlyReads():
		return errors.New("it has defer or respond, but a GET or HEAD cannot change anything; use POST")
	case reply.Defers && t.kind() != "":
		return errors.New("it has defer, but only a request has a client that can wait")
	}

	reply.RespondAtOnce(t.id)
	return nil
}

// startWaiting gives a request its waiter, unless too many calls are waiting.
func (t *turn) startWaiting() (err error) {
	if t.waiter == nil {
		t.waiter, err = t.cfg.waiters.enter(keyID{t.group, t.Key}, t.id, t.call)
	}
	return err
}

func (t *turn) stopWaiting() {
	if t.waiter != nil {
		t.cfg.waiters.leave(keyID{t.group, t.Key}, t.waiter)
	}
}

// noteResponses wakes the calls to which a turn has responded, and counts the responses in their key's share.
func (t *turn) noteResponses(list []durablekeys.LateResponse) {
	k := keyID{t.group, t.Key}
	for _, late := range list {
		t.cfg.estimates.add(k, len(late.Response))
		t.cfg.waiters.wake(k, late.To)
	}
}

// awaitResponse waits for the response to a request whose deferral is committed. Any other ending is an unknown outcome, which
// the entry node repeats.
func (t *turn) awaitResponse(ctx context.Context, receipt *entries.Receipt, deadline time.Time) answer {
	t.fields = nil
	_ = t.startWaiting() // a repeat without a waiter still reads once

	for {
		response, err := t.readLate(ctx, receipt)
		if err == nil && !entries.IsDeferral(response) {
			return answer{response: t.markIfRepeat(response, receipt), isAccepted: true}
		}

		left := deadline.Sub(t.cfg.Cluster.Now())
		if err != nil || t.waiter == nil || left <= 0 || !t.waiter.sleep(ctx, min(left, rereadEvery)) {
			return answer{err: fsm.Errorf(fsm.UnknownOutcome, "", "", "the request has no response yet"), isAccepted: true}
		}
	}
}

// readLate returns a request's committed response, or a deferral.
func (t *turn) readLate(ctx context.Context, receipt *entries.Receipt) (response string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, StoreTimeout)
	defer cancel()

	read := func(shard entries.Shard, now time.Time) (_ entries.Result, err error) {
		response, err = entries.ReadLate(shard, t.Key, receipt, now)
		return entries.Result{}, err
	}
	pending, err := t.cfg.Store.Apply(ctx, &Step{Group: t.group, Key: t.Key, OnlyReads: true, Run: read})
	if err != nil || entries.IsDeferral(response) {
		return response, err
	}
	return response, pending.Wait(ctx)
}

// markIfRepeat marks a late response as a replay, unless this call has deferred the request or has no Idempotency-Key.
func (t *turn) markIfRepeat(response string, receipt *entries.Receipt) []byte {
	if t.status == 0 && receipt.IsClients() {
		return turnjson.AsReplay(response)
	}
	return []byte(response)
}

func errAccepted() error {
	return fsm.Errorf(durablekeys.Accepted, "", "", "the request has been accepted, but has no response yet; if it has an Idempotency-Key, repeat it to get the response")
}
