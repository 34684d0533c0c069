package cluster

import (
	"bytes"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// Loss is a part of a node's history that the cluster's leader lacks, and that the node is about to give up.
// Secrets in it are sealed, but it holds the hashes of tokens and the values of variables.
type Loss struct {
	// From and To are the indexes of the first and the last entry. From is 0 if it is not known.
	From, To uint64
	// IsCommitted says that some of the entries are known to have been committed.
	IsCommitted bool
	// IsRoutine says that none is, and that none holds a user's change. Many crashes leave such entries.
	IsRoutine bool
	// State is the node's state with the entries applied.
	State *fsm.State
	// Entries are the commands that the log still has, and Records the changes that users made with them.
	Entries []fsm.LogEntry
	Records []fsm.AuditRecord
	// IsPartial says that Records may lack changes, usually because a snapshot has replaced their entries.
	// Current is then the cluster's state, if it could be fetched.
	IsPartial bool
	Current   *fsm.State
}

// RevivedTokens returns the names of the tokens that State has revoked, and that Current accepts.
func (l Loss) RevivedTokens() (names []string) {
	if l.Current == nil {
		return nil
	}

	for name, token := range l.Current.Tokens.All() {
		own, has := l.State.Tokens.Get(name)
		isSame := has && bytes.Equal(own.Hash, token.Hash)
		if !isSame && token.CreatedAt.Before(l.State.Time()) {
			names = append(names, name)
		}
	}
	return names
}

// concernsUsers reports whether a client may have been told that one of the entries has changed something.
func (l Loss) concernsUsers() bool {
	isSessionData := func(c fsm.Envelope) bool {
		return c.Name == affinity.PutSessionData{}.Name() || c.Name == affinity.DeleteSessionData{}.Name()
	}
	return l.IsPartial || len(l.Records) > 0 || slices.ContainsFunc(l.Entries, func(entry fsm.LogEntry) bool {
		e, err := fsm.DecodeEntry(entry.Data)
		return err == nil && slices.ContainsFunc(e.Commands, isSessionData)
	})
}

// lossFrom describes the entries from an index on, by applying them to a copy of an earlier state. now is the node's
// state. What cannot be read makes the result partial.
func (h history) lossFrom(from, to uint64, now *fsm.State) Loss {
	loss := Loss{From: from, To: max(to, now.Index()), State: now}

	base := now
	if from <= now.Index() {
		snapshot, err := h.snapshot()
		if err == nil {
			base = snapshot
		}
	}
	loss.IsPartial = from <= base.Index()
	machine := fsm.NewMachine()
	machine.Replace(base)

	first, _ := h.logs.FirstIndex() // after an error, each read fails below
	canApply := true
	for index := max(1, min(max(from, first), base.Index()+1)); index <= to; index++ {
		var l raft.Log
		if h.logs.GetLog(index, &l) != nil {
			canApply = canApply && index <= base.Index()
			continue
		}
		if l.Type != raft.LogCommand {
			continue
		}

		entry := fsm.LogEntry{Index: index, Term: l.Term, Data: l.Data}
		var outcomes []fsm.Outcome
		if canApply {
			var err error
			outcomes, err = machine.Apply([]fsm.LogEntry{entry})
			canApply = err == nil
		}
		if index >= from {
			loss.add(entry, outcomes)
		}
	}

	loss.IsPartial = loss.IsPartial || !canApply
	if replayed := machine.State(); replayed.Index() > now.Index() {
		loss.State = replayed
	}
	return loss
}

func (l *Loss) add(entry fsm.LogEntry, outcomes []fsm.Outcome) {
	l.Entries = append(l.Entries, entry)
	for _, o := range outcomes {
		for _, record := range o.Audit {
			if record.Refused == "" {
				l.Records = append(l.Records, record)
			}
		}
	}
}

// snapshot returns the state of the newest snapshot, or an empty one if there is none.
func (h history) snapshot() (*fsm.State, error) {
	list, err := h.logs.snaps.List()
	if err != nil || len(list) == 0 {
		return fsm.NewMachine().State(), err
	}

	_, r, err := h.logs.snaps.Open(list[0].ID)
	if err != nil {
		return nil, err
	}
	a := offlineApplier()
	err = raftFSM{applier: a}.Restore(r)
	return a.State(), err
}
