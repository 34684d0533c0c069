package sim

import (
	"context"
	"math/rand/v2"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/fsm"
)

// The bugs of operators' repairs.
const (
	// BugRepeatedRepair: the repeat of a Set finds no receipt, and undoes the writes since.
	BugRepeatedRepair Bug = "a repair takes effect twice"
	// BugRetryDiscards: a retry deletes the messages that it should deliver.
	BugRetryDiscards Bug = "a retry discards messages"
)

// hasOperator reports whether a run makes repairs. A bug of turns is left to the checks of turns.
func (t *turnLoad) hasOperator() bool {
	bug := t.w.opt.Bug
	return bug == BugNone || bug == BugRepeatedRepair || bug == BugRetryDiscards
}

// repairStore is the store of repairs, with the planted bug if there is one. Like [flakyStore], it hides some outcomes.
type repairStore struct {
	repair.Store
	t *turnLoad
}

// Do implements [repair.Store].
func (s repairStore) Do(ctx context.Context, group string, keyspace uint64, key string, r *entries.Request) ([]byte, error) {
	if r.Repair != nil {
		r.Repair = plantInRepair(s.t.w.opt.Bug, *r.Repair)
	}

	response, err := s.Store.Do(ctx, group, keyspace, key, r)
	if err == nil && s.t.failsOneIn(8) {
		return nil, fsm.Errorf(fsm.UnknownOutcome, "", "", "the simulation has hidden the outcome")
	}
	return response, err
}

func plantInRepair(bug Bug, r durablekeys.Repair) *durablekeys.Repair {
	switch {
	case bug == BugRepeatedRepair && r.Action == durablekeys.Set:
		r.ID = itoa(rand.Int())
	case bug == BugRetryDiscards && r.Action == durablekeys.RetryMessages:
		r.Action = durablekeys.DiscardMessages
	}
	return &r
}
