package cluster

import (
	"bytes"
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/raft"
)

// The keys under which hashicorp/raft stores its term and its vote.
var (
	keyCurrentTerm   = []byte("CurrentTerm")
	keyVoteTerm      = []byte("LastVoteTerm")
	keyVoteCandidate = []byte("LastVoteCand")
)

// stableStore wraps the store of term and vote, which only Raft's main loop writes. A write that fails never returns:
// Raft would panic on the error, and could vote twice in a term if it were told of a success. Nor is the write repeated,
// because nobody knows what the disk holds after a failed sync.
type stableStore struct {
	raft.StableStore
	withdrawal *withdrawal
	// checkVote can refuse a vote before anything is written. Raft then does not count it.
	checkVote func(candidate raft.ServerAddress) error
	// savedTerm is on the disk. voteTerm is that of the vote which Raft is storing.
	savedTerm, voteTerm uint64
}

// newStableStore writes the stored term again. Raft does that when it starts, and then could not return an error.
func newStableStore(store raft.StableStore, w *withdrawal, checkVote func(raft.ServerAddress) error) (*stableStore, error) {
	term, err := readNumber(store, keyCurrentTerm)
	if err != nil {
		return nil, fmt.Errorf("reading the term: %w", err)
	}
	if err := store.SetUint64(keyCurrentTerm, term); err != nil {
		return nil, fmt.Errorf("writing the term: %w", err)
	}
	return &stableStore{StableStore: store, withdrawal: w, checkVote: checkVote, savedTerm: term}, nil
}

// SetUint64 implements [raft.StableStore]. The term of a vote is written after its candidate, which Raft stores next. In
// Raft's order, a failure or a crash between the two leaves a vote of the new term for the previous candidate, which Raft
// would grant again without comparing logs.
func (s *stableStore) SetUint64(key []byte, value uint64) error {
	isTerm := bytes.Equal(key, keyCurrentTerm)
	switch {
	case bytes.Equal(key, keyVoteTerm):
		s.voteTerm = value
	case isTerm && value == s.savedTerm:
	case isTerm:
		s.write("term", func() error { return s.StableStore.SetUint64(key, value) })
		s.savedTerm = value
	default:
		return fmt.Errorf("unknown key %q in the stable store", key)
	}
	return nil
}

// Set implements [raft.StableStore].
func (s *stableStore) Set(key, value []byte) error {
	if !bytes.Equal(key, keyVoteCandidate) {
		return fmt.Errorf("unknown key %q in the stable store", key)
	}
	if err := s.checkVote(raft.ServerAddress(value)); err != nil {
		return err
	}

	s.write("vote", func() error { return s.StableStore.Set(key, value) })
	s.write("vote", func() error { return s.StableStore.SetUint64(keyVoteTerm, s.voteTerm) })
	return nil
}

// write returns only after a success. Otherwise it holds Raft's main loop until the node stops, and then ends that goroutine.
// Raft's deferred calls refuse the message that it was handling.
func (s *stableStore) write(what string, do func() error) {
	if s.withdrawal.raft.diskFailure() == nil {
		s.withdrawal.voteWatch.begin(time.Now())
		err := do()
		s.withdrawal.voteWatch.end()
		if err == nil {
			return
		}
		s.withdrawal.begin(fmt.Errorf("cannot write Raft's %s: %w", what, err))
	}

	<-s.withdrawal.released.Done()
	runtime.Goexit()
}
