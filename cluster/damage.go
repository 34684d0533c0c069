package cluster

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
)

// damagedError means that this node must not use its log: it has lost data that
// the node has acknowledged.
type damagedError struct {
	path string // the file or the directory, "" without one
	why  string
}

// Error names the damaged file and says what is wrong with it.
func (e *damagedError) Error() string { return e.Unwrap().Error() }

// Unwrap returns the error with a hint for a node that cannot get the log from
// others.
func (e *damagedError) Unwrap() error {
	return fsm.Errorf(fsm.Unavailable, "Raft log", e.path, "cannot be used: %s", e.why).
		WithHint("the node rejoins automatically if the other nodes have a quorum; otherwise restore a backup and see `paceline recover`")
}

// checkStores returns an error when a log and its snapshots have lost data. It
// reads everything that Raft reads at its start, because Raft would panic, and
// everything that Raft sends to followers. The data of commands is not checked
// here: the node can heal it later. Damaged entries that a snapshot covers are
// deleted. A damaged snapshot is left out when the log has its entries.
func checkStores(s *Stores) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("read failed: %v", p)
		}
	}()
	whole, damaged, err := wholeSnapshot(s.Snapshots)
	if err != nil {
		return err
	}
	covered := whole.index
	newest := covered
	if len(damaged) > 0 {
		newest = slices.Max(slices.Collect(maps.Values(damaged)))
		s.Snapshots = olderSnapshots{s.Snapshots, damaged}
	} else if err := dropConflictingTail(s.Log, whole); err != nil {
		return err
	}
	first, err := s.Log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return err
	}
	if last < newest && covered < newest {
		return fmt.Errorf("the snapshot at entry %d is corrupt, and the log ends at entry %d", newest, last)
	}
	if last > covered {
		first = min(first, covered+1)
	}
	term := uint64(0)
	for index := first; index <= last && last > 0; index++ {
		var l raft.Log
		err := readEntry(s.Log, index, &l)
		followsReplaced := index == covered+1 && term != whole.term
		switch {
		case errors.Is(err, raft.ErrLogNotFound) && index <= covered:
			index = covered // Raft leaves such a gap when it installs a snapshot
			continue
		case err == nil && l.Term < term && !followsReplaced:
			err = fmt.Errorf("term %d follows term %d", l.Term, term)
		}
		if err != nil && index <= covered { // it is there for slow followers only
			err = s.Log.DeleteRange(first, index)
			l.Term = term
		}
		if err != nil {
			return fmt.Errorf("entry %d of %d: %w", index, last, err)
		}
		term = l.Term
	}
	return checkVote(*s, term)
}

// readEntry reads an entry and checks its index and type.
func readEntry(log raft.LogStore, index uint64, l *raft.Log) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("read failed: %v", p)
		}
	}()
	if err := log.GetLog(index, l); err != nil {
		return err
	}
	if l.Index != index || l.Type > raft.LogConfiguration {
		return fmt.Errorf("unexpected index %d or type %d", l.Index, l.Type)
	}
	if l.Type == raft.LogConfiguration {
		raft.DecodeConfiguration(l.Data) // panics when it is none
	}
	return nil
}

// checkVote checks that the stored term and vote are not older than the log.
func checkVote(s Stores, last uint64) error {
	number := func(key []byte) uint64 {
		n, err := s.Stable.GetUint64(key)
		if err != nil {
			return 0 // the stores have no common error for a missing key
		}
		return n
	}
	if term, vote := number(keyCurrentTerm), number(keyVoteTerm); term < last || vote > term {
		return fmt.Errorf("inconsistent terms: current term %d, last vote in term %d, last entry in term %d", term, vote, last)
	}
	return nil
}

// olderSnapshots hides damaged snapshots that are newer than the newest intact
// one. Raft does not start when it can read no snapshot.
type olderSnapshots struct {
	raft.SnapshotStore
	damaged map[string]uint64 // by ID, because a later snapshot may have the same index
}

// List implements [raft.SnapshotStore].
func (s olderSnapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.SnapshotStore.List()
	return slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool {
		_, isDamaged := s.damaged[m.ID]
		return isDamaged
	}), err
}

// wholeSnapshot returns the last entry of the newest intact snapshot, zero for none, and
// the indexes of the newer ones by their IDs.
func wholeSnapshot(snaps raft.SnapshotStore) (whole logEnd, damaged map[string]uint64, err error) {
	list, err := snaps.List()
	if err != nil {
		return logEnd{}, nil, err
	}

	damaged = map[string]uint64{}
	for _, meta := range list { // newest first
		if isIntact(snaps, meta) {
			return logEnd{term: meta.Term, index: meta.Index}, damaged, nil
		}
		damaged[meta.ID] = meta.Index
	}
	return logEnd{}, damaged, nil
}

// isIntact reports whether a snapshot's position agrees with its ID, and its content with its checksum.
func isIntact(snaps raft.SnapshotStore, meta *raft.SnapshotMeta) bool {
	var index, term uint64
	if n, _ := fmt.Sscanf(meta.ID, "%d-%d-", &term, &index); n == 2 && (index != meta.Index || term != meta.Term) {
		return false
	}

	_, r, err := snaps.Open(meta.ID)
	if err != nil {
		return false
	}
	closeQuietly(r)
	return true
}
