package sim

import "github.com/hashicorp/raft"

var NewJournal = newJournal

func (j *journal) Add(node string, index, term uint64) {
	j.add(node, &raft.Log{Index: index, Term: term})
}

func (j *journal) Commit(index uint64) []*raft.Log {
	list, _ := j.commit(0, index)
	return list
}
