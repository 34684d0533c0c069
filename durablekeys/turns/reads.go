package turns

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// maxReadResults is the size of the results of all of a turn's reads.
const maxReadResults = 2 * durablekeys.MaxRead

// reads has what a turn's program has asked to read. The key's own values are read again before each run, under the
// shard's lock. Anything else is fetched once, and kept as JSON.
type reads struct {
	queries []durablekeys.Query
	fetched []entries.Fetched
	// When the first result was fetched, the key had version, its data had the ID keyspace, and the program had release.
	version  entries.Version
	keyspace uint64
	release  fsm.Release
}

// read prepares the result of a reply's read for the next run. view is what the last run has got.
func (t *turn) read(ctx context.Context, view *entries.View, read *turnjson.Read) error {
	if read.Values != nil {
		t.reads.queries = append(t.reads.queries, *read.Values)
		return nil
	}
	defer t.execution.measureRead()()

	var result []byte
	var err error
	switch {
	case read.Index != nil:
		result, err = t.readIndex(ctx, read.Index)
	case read.Questions != nil:
		result, err = t.ask(ctx, read.Questions)
	}
	if err != nil {
		return err
	}
	return t.keep(view, result)
}

// keep stores a fetched result, which counts in the memory of the group's requests until [turn.forgetReads].
func (t *turn) keep(view *entries.View, result []byte) error {
	if err := t.cfg.memory.enter(keyID{group: t.group}, len(result)); err != nil {
		return err
	}

	if len(t.reads.fetched) == 0 {
		t.reads.version, t.reads.keyspace, t.reads.release = view.Version, t.readFrom, t.execution.release(t.cfg.Cluster)
	}
	t.reads.fetched = append(t.reads.fetched, entries.Fetched{Position: view.Reads(), JSON: result})
	return nil
}

// hasStaleReads reports whether the last run has got results that another version has asked for, or that are from before a
// restore. A program finds its results by their positions, so it could take a price for the check of a session.
func (t *turn) hasStaleReads() bool {
	if len(t.reads.fetched) == 0 {
		return false
	}
	return t.readFrom != t.reads.keyspace || !t.execution.release(t.cfg.Cluster).SameVersion(t.reads.release)
}

func (t *turn) forgetReads() {
	for _, f := range t.reads.fetched {
		t.cfg.memory.leave(keyID{group: t.group}, len(f.JSON))
	}
	t.reads = reads{}
}

// addTo completes a view with the fetched results. The program chose those reads from the key's values, so the view gets
// the version that it saw then: if the storage protocol or an operator has changed the key since, the commit is a conflict.
func (r *reads) addTo(view *entries.View) error {
	if len(r.fetched) == 0 {
		return nil
	}
	view.Fetched, view.Version = r.fetched, r.version

	size := 0
	for _, f := range r.fetched {
		size += len(f.JSON)
	}
	for _, page := range view.Pages {
		for _, value := range page.Values {
			size += len(value.Name) + len(value.JSON)
		}
	}
	if size > maxReadResults {
		return errReadResults()
	}
	return nil
}

func errReadResults() error {
	return fsm.Errorf(fsm.TooLarge, "", "", "the results of the turn's reads have more than %d bytes together", maxReadResults)
}
