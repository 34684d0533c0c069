package turns

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// IndexRead is a turn's read of an index, for its [Outcome]. It lacks the range, which may be personal data.
type IndexRead struct {
	Index string
	// Kind is "page", "count" or "sum".
	Kind      string
	Took      time.Duration
	HasFailed bool
}

func kindOfRead(q *durablekeys.IndexQuery) string {
	switch {
	case q.Sum != "":
		return "sum"
	case q.IsCount:
		return "count"
	}
	return "page"
}

// readIndex returns the result of a read of an index. A reply cannot name a group for it, so only a group's own turns read its indexes.
func (t *turn) readIndex(ctx context.Context, q *durablekeys.IndexQuery) ([]byte, error) {
	defer t.execution.measureRead()()

	began := time.Now()
	page, err := t.cfg.Store.ReadIndex(ctx, t.group, *q)
	t.execution.listed = append(t.execution.listed, IndexRead{Index: q.Index, Kind: kindOfRead(q), Took: time.Since(began), HasFailed: err != nil})
	if err != nil {
		return nil, interrupted(ctx, t.blameIndexRead(q.Index, err))
	}
	return turnjson.IndexResult(q, page), nil
}

// blameIndexRead returns the error of a turn whose read of an index has failed.
func (t *turn) blameIndexRead(index string, err error) error {
	switch kind := fsm.KindOf(err); {
	case kind == fsm.Invalid && t.kind() == "": // the reply was checked but for its cursor, which a client has sent
		return err
	case kind == fsm.Invalid, kind == fsm.Conflict, kind == fsm.TooLarge:
		return fsm.Errorf(durablekeys.BadReply, "", "", "the program's read of index %s has failed: %s", index, durablekeys.MessageOf(err))
	}
	return fsm.Errorf(fsm.Unavailable, "", "", "index %s cannot be read, because a shard of the group's keys is not available", index) // the cause may name nodes
}
