package sim

import (
	"bytes"
	"sync"

	"github.com/hashicorp/raft"
)

// Journal is the cluster's log, merged from the entries that all nodes write to
// their disks. Where nodes differ at an index, the log of the newest leader
// counts, because it has every committed entry. Its entry may be of a lower term
// than one that another leader has written and never replicated.
type Journal struct {
	violate func(check, format string, args ...any)

	mu sync.Mutex
	at map[uint64]*raft.Log
	// committed is the highest index that is known to be committed. No entry up
	// to it may change.
	committed uint64
	// commitTerm has, for each committed index, the highest term at the time when the commit became known.
	// A leader of an earlier term need not have the entry, and may still write its own at that index.
	commitTerm map[uint64]uint64
	// term is the highest of any entry. byNode has the entry that each node has written last at each index.
	term   uint64
	byNode map[position]*raft.Log
}

type position struct {
	node  string
	index uint64
}

// NewJournal returns an empty journal, which reports each broken invariant to violate.
func NewJournal(violate func(check, format string, args ...any)) *Journal {
	return &Journal{violate: violate, at: map[uint64]*raft.Log{}, commitTerm: map[uint64]uint64{}, byNode: map[position]*raft.Log{}}
}

// Add merges an entry that a node writes, and checks it against the entries of
// the other nodes.
func (j *Journal) Add(node string, l *raft.Log) {
	j.mu.Lock()
	have := j.at[l.Index]
	mustKeep := l.Index <= j.committed && l.Term >= j.commitTerm[l.Index]
	overwrites := have != nil && l.Term > have.Term && mustKeep
	differs := have != nil && l.Term == have.Term && (l.Type != have.Type || !bytes.Equal(l.Data, have.Data))
	if have == nil || l.Term > have.Term && l.Term >= j.term && !overwrites {
		j.at[l.Index] = l
	}
	j.byNode[position{node, l.Index}] = l
	if l.Term > j.term {
		j.term = l.Term
		j.adopt(node, l.Index)
	}
	j.mu.Unlock()
	switch {
	case overwrites:
		j.violate("I3 committed stays", "node %s writes an entry of term %d at index %d, where one of term %d was committed", node, l.Term, l.Index, have.Term)
	case differs:
		j.violate("log matching", "node %s writes another entry than the others at index %d, term %d", node, l.Index, l.Term)
	}
}

// adopt takes over a new leader's uncommitted entries before an index. The caller has the lock.
func (j *Journal) adopt(leader string, before uint64) {
	for index := j.committed + 1; index < before; index++ {
		if own := j.byNode[position{leader, index}]; own != nil {
			j.at[index] = own
		}
	}
}

// Commit marks the entries up to index as committed, and returns those after
// from. If one is missing, it returns the entries before it and its index.
func (j *Journal) Commit(from, index uint64) (list []*raft.Log, missing uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.committed < index {
		j.committed++
		j.commitTerm[j.committed] = j.term
	}
	for i := from + 1; i <= index; i++ {
		l := j.at[i]
		if l == nil {
			return list, i
		}
		list = append(list, l)
	}
	return list, 0
}
