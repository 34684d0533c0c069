package cluster

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/async"
)

// discardedLog is what a voter keeps of a log that it has discarded without an admission, until it has caught up. The others
// still count its vote, so it must vote as if it had the entries that it acknowledged. It is zero for any other node.
type discardedLog struct {
	// Last is the index at which that log ended.
	Last uint64 `json:"last"`
	// FloorTerm and FloorIndex name the entry that a log must have reached to get this node's vote.
	FloorTerm  uint64 `json:"floorTerm"`
	FloorIndex uint64 `json:"floorIndex"`
	// Term is the newest term in which the node may have voted. The next start reads it from the old files.
	Term uint64 `json:"term,omitempty"`
}

func (d discardedLog) isSet() bool { return d != discardedLog{} }

// allows reports whether this node may help a log to win an election. That includes its own.
func (d discardedLog) allows(candidate logEnd) bool {
	return !candidate.isBehind(logEnd{d.FloorTerm, d.FloorIndex})
}

// rememberTerm copies Raft's term into the identity file, before the files of a discarded log are set aside. If they are
// damaged, the node forgets the log, and needs an admission.
func (f *raftFiles) rememberTerm() error {
	if d := f.self.identity().Discarded; !d.isSet() || d.Term > 0 {
		return nil
	}

	old, err := f.cfg.Storage.Open()
	if _, isDamaged := errors.AsType[*damagedError](err); isDamaged {
		return f.self.save(func(id *identity) { id.Discarded = discardedLog{} })
	}
	if err != nil {
		return err
	}

	term, err := readNumber(old.Stable, keyCurrentTerm)
	if old.Close != nil {
		err = errors.Join(err, old.Close())
	}
	if err != nil {
		return errUnopened(f.cfg.DataDir, err)
	}
	return f.self.save(func(id *identity) { id.Discarded.Term = term })
}

// restoreTerm gives the new files the term of a discarded log, and uses up this node's vote in that term.
func (f *raftFiles) restoreTerm() error {
	kept := f.self.identity().Discarded.Term
	if kept == 0 {
		return nil
	}

	term, termErr := readNumber(f.Stable, keyCurrentTerm)
	voted, voteErr := readNumber(f.Stable, keyVoteTerm)
	if err := errors.Join(termErr, voteErr); err != nil || voted >= kept {
		return err
	}

	if err := f.Stable.SetUint64(keyCurrentTerm, max(term, kept)); err != nil {
		return err
	}
	if err := f.Stable.Set(keyVoteCandidate, []byte(raftAddress(f.cfg.Name))); err != nil {
		return err
	}
	return f.Stable.SetUint64(keyVoteTerm, kept)
}

// readNumber returns a number of Raft's stable store, or 0 if it has none.
func readNumber(store raft.StableStore, key []byte) (uint64, error) {
	n, err := store.GetUint64(key)
	if err != nil && err.Error() == "not found" { // as Raft recognizes a missing key
		return 0, nil
	}
	return n, err
}

// forgetDiscarded ends the rules for a discarded log, once the new log is as strict in elections.
func (a *admission) forgetDiscarded(ctx context.Context) {
	for a.self.identity().Discarded.isSet() && async.Sleep(ctx, a.cfg.Timing.Heartbeat) {
		end := a.raft.lastEntry()
		err := a.self.saveIf(
			func(id identity) bool { return !id.SetAside && id.Discarded.allows(end) },
			func(id *identity) { id.Discarded, id.Abstains = discardedLog{}, false },
		)
		if err != nil && ctx.Err() == nil {
			a.log.Error("cannot write the identity file; will retry", "error", err)
		}
	}
}
