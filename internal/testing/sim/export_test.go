package sim

import (
	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

var NewJournal = newJournal

func (j *journal) Add(node string, index, term uint64) {
	j.add(node, &raft.Log{Index: index, Term: term})
}

func (j *journal) Commit(index uint64) []*raft.Log {
	list, _ := j.commit(0, index)
	return list
}

func IsNamedIn(kind TroubleKind, subject string, r diagnosis.Result) bool {
	return trouble{kind, subject}.isNamedIn(r, "n1")
}
