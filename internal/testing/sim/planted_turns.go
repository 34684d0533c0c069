package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// The bugs of turns.
const (
	// BugEarlyResponse: a client gets its response before the commit.
	BugEarlyResponse Bug = "a response does not wait for its commit"
	// BugDirtyRead: a GET does not wait until its state is committed.
	BugDirtyRead Bug = "a GET sees uncommitted state"
	// BugEarlyMessage: a message leaves before the commit of the turn that has sent it.
	BugEarlyMessage Bug = "a message does not wait for its commit"
	// BugLostLeadersState: the next leader applies an earlier leader's replies, and checks only their revisions.
	BugLostLeadersState Bug = "a commit rests on a lost leader's state"
	// BugLostReceipt: a request with an Idempotency-Key leaves no receipt.
	BugLostReceipt Bug = "a client's receipt is lost"
	// BugLostProxyReceipt: any other request leaves none.
	BugLostProxyReceipt Bug = "a proxy's receipt is lost"
	// BugMessageSentTwice: a message that is sent again after an unknown outcome passes for a new one.
	BugMessageSentTwice Bug = "a message is sent twice"
	// BugDroppedMessage: some new messages pass for ones that have taken effect.
	BugDroppedMessage Bug = "a message is dropped"
	// BugSwappedMessages: two messages of a turn change places.
	BugSwappedMessages Bug = "messages are swapped"
	// BugKeptReceipts: the receipts of messages are never released.
	BugKeptReceipts Bug = "a message's receipt never expires"
	// BugEarlyTimers: delays count from some seconds before their turn.
	BugEarlyTimers Bug = "delays begin too early"
	// BugUnlistedAlarm: an alarm is stored, but not in its shard's index.
	BugUnlistedAlarm Bug = "a turn's alarm is not indexed"
	// BugTornTurn: some turns lose one of their values.
	BugTornTurn Bug = "a turn's values are torn"
	// BugUnknownAsFailed: a turn with an unknown outcome is reported as one that has changed nothing.
	BugUnknownAsFailed Bug = "an unknown outcome is called a failure"
	// BugChangingID: each run has an ID of its own.
	BugChangingID Bug = "each run has another ID"
)

// TurnBugs lists the bugs that a run with [Options.Turns] can plant.
func TurnBugs() []Bug {
	return []Bug{
		BugEarlyResponse, BugDirtyRead, BugEarlyMessage, BugLostLeadersState, BugLostReceipt, BugLostProxyReceipt, BugMessageSentTwice,
		BugDroppedMessage, BugSwappedMessages, BugKeptReceipts, BugEarlyTimers, BugUnlistedAlarm, BugTornTurn, BugUnknownAsFailed, BugChangingID,
		BugForbiddenSender,
		BugKeptRound, BugIgnoredLabels,
		BugRepeatedRepair, BugRetryDiscards,
		BugEarlyLateResponse, BugSecondResponse,
		BugEarlyTask, BugSecondResult,
		BugEarlyPublish, BugGapAfterLeader, BugLostClosing, BugUncountedFrame,
		BugStaleShard, BugLostEntry, BugUnerasedEntry,
		BugLiveSnapshot, BugAnyVersion,
	}
}

// plantInTurn returns the JSON of a turn as the program gets it, with the planted bug if there is one.
func (t *turnLoad) plantInTurn(turn []byte) []byte {
	if t.w.opt.Bug != BugChangingID {
		return turn
	}
	return bytes.Replace(turn, []byte(`"id":"`), fmt.Appendf(nil, `"id":"%x`, rand.Uint32()), 1)
}

// plantInStore returns the store as a node's turns see it, with the planted bug if there is one.
func (t *turnLoad) plantInStore(s turns.Store) turns.Store {
	if t.w.opt.Bug == BugNone {
		return s
	}
	return buggyTurnStore{s, t}
}

// buggyTurnStore is the store of turns with a planted bug.
type buggyTurnStore struct {
	turns.Store
	t *turnLoad
}

// Apply implements [turns.Store].
func (b buggyTurnStore) Apply(ctx context.Context, original *turns.Step) (turns.Pending, error) {
	bug, step := b.t.w.opt.Bug, *original
	shard := &buggyShard{bug: bug}
	step.Run = func(s entries.Shard, now time.Time) (entries.Result, error) {
		if bug == BugEarlyTimers && step.Lead != (turns.Lead{}) && !step.MovesMessages {
			now = now.Add(-longestDelay)
		}
		shard.Shard = s
		return original.Run(shard, now)
	}

	pending, err := b.Store.Apply(ctx, &step)
	if pending == nil {
		return nil, err
	}

	commitsReply := shard.writesValues && !step.MovesMessages
	if bug == BugLostLeadersState && commitsReply {
		b.applyLateReplies(ctx, *original)
	}

	skipsWait := (bug == BugEarlyResponse && commitsReply) || (bug == BugDirtyRead && step.OnlyReads) || (bug == BugEarlyMessage && shard.scansMessages)
	return waitingWith(pending, func(ctx context.Context) error {
		if skipsWait {
			return nil
		}

		err := pending.Wait(ctx)
		if bug == BugUnknownAsFailed && fsm.KindOf(err) == fsm.UnknownOutcome {
			return fsm.Errorf(fsm.Unavailable, "", "", "planted")
		}
		return err
	}), err
}

// applyLateReplies follows a write with the replies that the key's earlier leaders have applied, as if those arrived only now.
// Their revisions refuse them, except one that has read a lost write with the revision of this one.
func (b buggyTurnStore) applyLateReplies(ctx context.Context, write turns.Step) {
	var earlier []turns.Step
	if stored, exists := b.t.replies.Load(write.Key); exists {
		earlier = stored.([]turns.Step)
	}
	b.t.replies.Store(write.Key, append(slices.Clip(earlier), write))

	for _, late := range earlier {
		if late.Lead != write.Lead {
			late.Lead = turns.Lead{}
			_, _ = b.Store.Apply(ctx, &late) // most are refused
		}
	}
}

// buggyShard is one transaction with a planted bug. It knows the entries by the letters that their names begin with.
type buggyShard struct {
	entries.Shard
	bug Bug

	writesValues, scansMessages bool
	// lastName and lastValue are those of the last message that it has written.
	lastName, lastValue string
}

// Get implements [entries.Shard].
func (b *buggyShard) Get(name string) (string, bool) {
	value, exists := b.Shard.Get(name)
	switch {
	case name[0] == 'i' && b.bug == BugMessageSentTwice:
		return "", false
	case name[0] == 'i' && b.bug == BugDroppedMessage && oneIn(10):
		return "", true
	}
	return value, exists
}

// ScanLazily implements [entries.Shard].
func (b *buggyShard) ScanLazily(from, prefix string, yield func(name string, value entries.LazyValue) bool) {
	b.scansMessages = b.scansMessages || prefix[0] == 'm'
	b.Shard.ScanLazily(from, prefix, yield)
}

// Put implements [entries.Shard].
func (b *buggyShard) Put(name, value string) {
	b.writesValues = b.writesValues || name[0] == 'v'
	switch {
	case name[0] == 'v' && b.bug == BugTornTurn && strings.Contains(name, runsFolder) && oneIn(20):
	case name[0] == 'a' && b.bug == BugUnlistedAlarm:
	case name[0] == 'm' && b.bug == BugSwappedMessages:
		b.putSwapped(name, value)
	default:
		b.Shard.Put(name, value)
	}
}

// putSwapped gives a message the place of the one before it, if their names differ only in the last digit of their numbers.
func (b *buggyShard) putSwapped(name, value string) {
	if strings.HasPrefix(b.lastName, name[:len(name)-1]) {
		b.Shard.Put(b.lastName, value)
		value = b.lastValue
	}
	b.Shard.Put(name, value)
	b.lastName, b.lastValue = name, value
}

// PutUntil implements [entries.Shard].
func (b *buggyShard) PutUntil(name, value string, expires int64) {
	switch {
	case b.bug == BugLostReceipt && name[0] == 'r' && strings.Contains(name, "}c"):
	case b.bug == BugLostProxyReceipt && name[0] == 'r' && strings.Contains(name, "}p"):
	case b.bug == BugKeptReceipts && name[0] == 'i':
	default:
		b.Shard.PutUntil(name, value, expires)
	}
}
