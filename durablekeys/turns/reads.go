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
	if err := t.charge(view.Size()); err != nil {
		return err
	}

	var result []byte
	if read.Values != nil {
		result, err = t.readValues(ctx, view, *read.Values)
	} else {
		result, err = t.readOtherKeys(ctx, view, read)
	}
	switch {
	case err != nil:
		return err
	case t.reads.size > maxReadResults:
		return errBadReply(errReadResults())
	}

	view.Results = append(view.Results, result)
	return t.charge(view.Size())
}

// readOtherKeys returns the result of a read of an index, or with questions.
func (t *turn) readOtherKeys(ctx context.Context, view *entries.View, read *turnjson.Read) (result []byte, err error) {
	if read.Index != nil {
		result, err = t.readIndex(ctx, read.Index)
	} else {
		result, err = t.ask(ctx, read.Questions, view.Size())
	}
	t.reads.size += len(result)

	if err == nil && !t.onlyReads() {
		err = t.continueAt(ctx, view, func(entries.Shard) error { return nil })
	}
	return result, err
}

// continueAt runs a step of a turn that may write, if that could still be committed. Its next run may call another system, so
// it ends here if the node has lost the lead, and begins again if the key has changed.
func (t *turn) continueAt(ctx context.Context, view *entries.View, run func(entries.Shard) error) error {
	err := t.apply(ctx, func(shard entries.Shard, now time.Time) (entries.Result, error) {
		if err := t.Recheck(shard, view.Version, now); err != nil {
			return entries.Result{}, err
		}
		return entries.Result{}, run(shard)
	})
	if fsm.KindOf(err) == fsm.StaleRevision || t.isDiscarded.Load() {
		return errConflict
	}
	return err
}

// readValues returns the result of a read of the key's own values, in the state of the view.
func (t *turn) readValues(ctx context.Context, view *entries.View, q durablekeys.Query) ([]byte, error) {
	var page durablekeys.Details
	readFrom := func(values entries.Values) (err error) {
		page, err = t.ReadPage(values, view, q)
		return err
	}

	var err error
	switch {
	case !t.onlyReads():
		err = t.continueAt(ctx, view, func(shard entries.Shard) error { return readFrom(shard) })
	case view.IsWhole():
		err = readFrom(t.ValuesIn(view))
	default:
		err = t.reads.snapshot.Read(ctx, readFrom)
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

// charge raises the memory of what the turn has read to a size, until [turn.forgetReads]. That counts twice, because each run has
// a copy. A small gain is free, so large reads do not fail the checks of sessions beside them.
func (t *turn) charge(size int) error {
	k, earlier := keyID{group: t.group}, t.reads.charged
	if 2*size-earlier <= requestOverhead {
		return nil
	}
	if err := t.cfg.results.grow(k, earlier, 2*size); err != nil {
		return err
	}

	t.reads.charged = 2 * size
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
