package repair

import (
	"cmp"
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// Releaser reaches the receivers of messages.
type Releaser interface {
	// Release returns nil once the receiver has committed the releases of a batch without messages. None of those messages
	// takes effect after that.
	Release(ctx context.Context, group string, keyspace uint64, batch *entries.Batch) error
}

// stopDiscarded makes sure that no message which a key has discarded takes effect any more, and returns the repair's error.
// It also follows a repair that has found nothing to discard, because an earlier one may have been interrupted.
func (b batch) stopDiscarded(ctx context.Context, r *durablekeys.Repair, repairErr error) error {
	isDiscard := r.Action == durablekeys.DiscardMessages && (repairErr == nil || fsm.KindOf(repairErr) == fsm.NotFound)
	isDeletion := r.Action.Deletes() && repairErr == nil
	if !isDiscard && !isDeletion {
		return repairErr
	}

	err := b.releaseAll(ctx, r.Key, r.ToGroup, r.To)
	if err == nil || (repairErr != nil && fsm.KindOf(err) == fsm.NotFound) { // the data is gone
		return repairErr
	}
	return fsm.Errorf(fsm.UnknownOutcome, "", "", "the change was made, but a discarded message that is under way may still take effect: %s", durablekeys.MessageOf(err)).
		WithHint("repeat the command")
}

// releaseAll releases the deleted messages of a key, or only those to one receiver.
func (b batch) releaseAll(ctx context.Context, key, toGroup, to string) error {
	for page := (entries.ReleasePage{ToGroup: toGroup, To: to}); !page.IsLast || len(page.Pairs) > 0; {
		response, err := b.repeat(ctx, key, &entries.Request{Op: entries.SettleReleases, Released: page})
		if err != nil {
			return err
		}
		if page, err = entries.DecodeReleasePage(response); err != nil {
			return err
		}

		errs := make([]error, len(page.Pairs))
		inParallel(len(page.Pairs), func(n int) { errs[n] = b.release(ctx, key, page.Pairs[n]) })
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

func (b batch) release(ctx context.Context, key string, r entries.PairRelease) error {
	for _, part := range r.Batches(key) {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := b.Releaser.Release(ctx, b.group, b.keyspace, part)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
