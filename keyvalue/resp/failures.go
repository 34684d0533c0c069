package resp

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// isRefusal reports whether an error means that nothing was done, and that a retry may succeed.
func isRefusal(err error) bool {
	kind := fsm.KindOf(err)
	return kind == fsm.NoLeader || kind == fsm.Unavailable
}

// AppendProblem says why a command was not carried out. Clients may repeat what CLUSTERDOWN refuses, so a
// write whose outcome is unknown must not begin so.
func AppendProblem(b []byte, err error) []byte {
	code := "ERR"
	if isRefusal(err) {
		code = "CLUSTERDOWN"
	}
	if store.IsOutOfMemory(err) {
		code = "OOM"
	}
	x := &exec{}
	x.fail("%s %v", code, err)
	return append(b, x.out...)
}

func hasFailed(a store.Answer) bool { return a.Err != nil || failed(a.Text) }

// hasSucceeded is also true of a deletion that found no key. In a multi-writer keyspace that is a write too:
// it deletes a value that this replica has not received yet.
func hasSucceeded(a store.Answer) bool { return !hasFailed(a) }

// gravestFailure returns the failure that stands for a command in several shards, if any part has failed. That is a
// partial write or an unknown outcome before a definite error, and a refusal only if all failures are refusals.
func gravestFailure(parts []store.Answer) (store.Answer, bool) {
	for _, matches := range []func(store.Answer) bool{
		func(a store.Answer) bool { return errors.Is(a.Err, errPartlyApplied) },
		func(a store.Answer) bool { return fsm.KindOf(a.Err) == fsm.UnknownOutcome },
		func(a store.Answer) bool { return hasFailed(a) && !isRefusal(a.Err) },
		hasFailed,
	} {
		if at := slices.IndexFunc(parts, matches); at >= 0 {
			return parts[at], true
		}
	}
	return store.Answer{}, false
}

// reportFailure responds to a command in several shards that has failed in one, and may have written to others.
func (c *client) reportFailure(failure store.Answer, isPartlyApplied bool) {
	if isPartlyApplied {
		failure = partlyApplied(failure)
	}
	c.answer(failure)
}

var errPartlyApplied = errors.New("partly applied: the command succeeded in some shards, but failed in another")

// partlyApplied returns the failure of a command that has written to other shards. It is never a refusal.
func partlyApplied(failure store.Answer) store.Answer {
	if errors.Is(failure.Err, errPartlyApplied) {
		return failure
	}

	var cause any = failure.Err
	if failure.Err == nil {
		_, response := redcon.ReadNextRESP(failure.Text)
		cause = response.String()
	}
	return store.Answer{Err: fmt.Errorf("%w: %v", errPartlyApplied, cause)}
}
