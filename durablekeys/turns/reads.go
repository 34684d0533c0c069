package turns

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// maxReadResults is the size of the results of all of a turn's reads.
const maxReadResults = 2 * durablekeys.MaxRead

// reads is what the runs of a turn share, beside its view. A turn that may write has its key, so only an operator or the
// storage protocol can change that, and the turn then begins again. A turn that only reads keeps the state that it has
// found. It waits for no write, delays none, and never begins again because of one (ADR 155).
type reads struct {
	// release has got the runs so far; zero before the first.
	release fsm.Release
	// snapshot is nil unless the turn only reads, and its view lacks values.
	snapshot Snapshot
	// size counts the results against maxReadResults. charged is the turn's part of [Config].results.
	size, charged int
}

// read adds the result of a reply's read to the view, for the next run.
func (t *turn) read(ctx context.Context, view *entries.View, read *turnjson.Read) (err error) {
	if err := t.charge(view); err != nil {
		return err
	}

	var result []byte
	switch {
	case read.Values != nil:
		result, err = t.readValues(ctx, view, *read.Values)
	case read.Index != nil:
		result, err = t.readIndex(ctx, read.Index)
		t.reads.size += len(result)
	case read.Questions != nil:
		result, err = t.ask(ctx, read.Questions)
		t.reads.size += len(result)
	}
	if err != nil {
		return err
	}
	if t.reads.size > maxReadResults {
		return errBadReply(errReadResults())
	}

	view.Results = append(view.Results, result)
	return t.charge(view)
}

// readValues returns the result of a read of the key's own values, in the state of the view.
func (t *turn) readValues(ctx context.Context, view *entries.View, q durablekeys.Query) ([]byte, error) {
	var page durablekeys.Details
	var err error
	switch {
	case view.IsWhole():
		page, err = t.ReadPageFrom(t.ValuesIn(view), view, q)
	case t.onlyReads():
		err = t.reads.snapshot.Read(ctx, func(values entries.Values) (err error) {
			page, err = t.ReadPageFrom(values, view, q)
			return err
		})
	default:
		err = t.apply(ctx, func(shard entries.Shard, now time.Time) (_ entries.Result, err error) {
			page, err = t.ReadPage(shard, view, q, now)
			return entries.Result{}, err
		})
	}

	if fsm.KindOf(err) == fsm.StaleRevision {
		return nil, errConflict
	}
	if err != nil {
		return nil, blameReply(err)
	}

	view.HasPage = true
	for _, value := range page.Values {
		t.reads.size += len(value.Name) + len(value.JSON)
	}
	return turnjson.PageResult(page), nil
}

// charge counts what a view has gained until [turn.forgetReads]. It counts twice, because each run has a copy. A small gain
// is free, so large reads do not fail the checks of sessions beside them.
func (t *turn) charge(view *entries.View) error {
	bytes := 2 * view.Size()
	if bytes-t.reads.charged <= requestOverhead {
		return nil
	}
	if err := t.cfg.results.enter(keyID{group: t.group}, bytes-t.reads.charged); err != nil {
		return err
	}

	t.reads.charged = bytes
	return nil
}

func (t *turn) forgetReads() {
	if t.reads.charged > 0 {
		t.cfg.results.leave(keyID{group: t.group}, t.reads.charged)
	}
	if t.reads.snapshot != nil {
		t.reads.snapshot.Release()
	}
	t.reads = reads{}
}

func errReadResults() error {
	return fsm.Errorf(fsm.TooLarge, "", "", "the results of the turn's reads have more than %d bytes together", maxReadResults)
}
