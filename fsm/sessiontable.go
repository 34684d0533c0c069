package fsm

import (
	"iter"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// SessionTable holds the sticky sessions. A row is the [affinity.Set] of one group, so that
// a command makes one [Change] however many sessions it writes. Sets hash and encode themselves.
type SessionTable struct{ table }

const sessionTableName = "sessions"

func newSessionTable() SessionTable {
	return SessionTable{newTable(&tableSpec[affinity.Set]{name: sessionTableName, private: true}).table}
}

// Len returns the number of sessions of all groups.
func (t *SessionTable) Len() (n int) {
	for set := range t.sets {
		n += set.Len()
	}
	return n
}

// sets yields the sets of all groups.
func (t *SessionTable) sets(yield func(*affinity.Set) bool) {
	t.walk(span{}, func(_ string, v any) bool { return yield(v.(*affinity.Set)) })
}

// find returns the set of a group, or nil.
func (t *SessionTable) find(group string) *affinity.Set {
	set, _ := t.get(group).(*affinity.Set)
	return set
}

// of returns the set of a group, which is empty if the group has never had a session.
func (t *SessionTable) of(group string) *affinity.Set {
	if set := t.find(group); set != nil {
		return set
	}
	return affinity.NewSet(group)
}

// write stores a set and records the change.
func (t *SessionTable) write(tx *Tx, set *affinity.Set) {
	t.own(tx.State.generation)
	tx.State.revision++
	now := &row{value: set, sum: set.Digest()}
	c := Change{Table: sessionTableName, Key: set.Group(), spec: t.spec, after: now}
	if old := t.set(c.Key, now); old != nil {
		c.before = old
	}
	tx.changes = append(tx.changes, c)
}

// recomputeSum implements [anyTable].
func (t *SessionTable) recomputeSum() (sum uint64) {
	for set := range t.sets {
		sum += set.RecomputeDigest()
	}
	return sum
}

// writeRows implements [anyTable].
func (t *SessionTable) writeRows(write func(raw string) error) error {
	for set := range t.sets {
		if err := set.Encode(write); err != nil {
			return err
		}
	}
	return nil
}

// readRow implements [anyTable]. Nobody else has the state yet, and no edit has the token 0.
func (t *SessionTable) readRow(raw []byte) error { return t.decode(raw, 0) }

// stageRow implements [anyTable]. The token is the generation of the staged state. That is
// the number of its pieces at most, and each of them has raised the revision, from which
// the tokens of later edits are made.
func (t *SessionTable) stageRow(_ *Tx, _ anyTable, generation uint64, raw []byte) error {
	t.own(generation)
	return t.decode(raw, generation)
}

func (t *SessionTable) decode(raw []byte, token uint64) error {
	set, err := affinity.Decode(raw, token, t.find)
	if err == nil {
		t.set(set.Group(), &row{value: set, sum: set.Digest()})
	}
	return err
}

// Session returns a session of a group.
func (s *State) Session(group string, key [16]byte) (affinity.SessionView, bool) {
	return s.Sessions.of(group).Get(key, s.ownerServes)
}

// SessionsFrom yields the sessions of a group whose key is from or greater, in
// the order of their keys.
func (s *State) SessionsFrom(group string, from [16]byte) iter.Seq2[[16]byte, affinity.SessionView] {
	return s.Sessions.of(group).From(from, s.ownerServes)
}

// SessionStats returns the statistics of a group, all zero when it has no
// sessions.
func (s *State) SessionStats(group string) affinity.SessionStats {
	return s.Sessions.of(group).Stats(s.ownerServes)
}

// ownerServes reports whether an incarnation of an instance still serves.
func (s *State) ownerServes(o affinity.Owner) bool {
	i, _ := s.Instances.Get(o.Instance)
	e, serves := i.Endpoint()
	return serves && e.Incarnation == o.Incarnation
}

// withheldRows is the decoder of rows that only the State tells of: watchers
// learn that a row has changed, and neither how nor to what. What a client
// keeps in its session and the keys that seal cookies must not get into
// events, and changes are kept for watchers long after their rows are gone.
type withheldRows struct{}

func (withheldRows) valueOf(any) any { return nil }

func (withheldRows) withheld() bool { return true }

// withheldRow stands for a row in a change that is shown to watchers.
type withheldRow struct{}

// withhold drops the rows that watchers are not shown from the changes of an
// entry, once nothing of it can be undone any more. An old tree would keep the
// pages of every session that was written since.
func (tx *Tx) withhold() {
	for k := range tx.changes {
		c := &tx.changes[k]
		if !c.spec.withheld() {
			continue
		}
		c.spec = withheldRows{}
		if c.before != nil {
			c.before = withheldRow{}
		}
		if c.after != nil {
			c.after = withheldRow{}
		}
	}
}
