// Package affinity keeps the sessions of all groups: which instance serves each sticky session,
// the data of sessions, and the keys that seal cookies. A [Store] holds them, and a
// [Command] changes them. It is a part of the replicated state, and as pure as package fsm.
package affinity

import (
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// The strategies of a service that keep sessions here, and the tables whose changes others watch.
const (
	Sticky, Shared           = "sticky", "shared"
	TableSessions, TableKeys = "sessions", "sessionKeys"

	onlyRow = "cluster" // the key in a table of one row
)

// Command is one change of a [Store], under the rules of fsm.Command. fsm.OnSessions makes it one.
type Command interface {
	Name() string
	Apply(tx *Tx) (any, error)
}

// Cluster tells a [Command] about the rest of the state.
type Cluster interface {
	// SessionTTL refuses a group that does not exist, and one with another strategy, unless that is "".
	SessionTTL(group, strategy string) (time.Duration, error)
	Fleet(group string) Fleet
	// CheckRevision refuses a conditional write whose row is at another revision.
	CheckRevision(noun, key string, want *uint64, have uint64) error
}

// Tx is a [Store] under change by one command.
type Tx struct {
	*Store
	Journal table.Journal
	Cluster Cluster
	Now     time.Time // the log time
	Created bool      // set by a command that has made the row which it returns
	// IsLasting is true from feature level 13 on: data renews, sticky sessions can have data, and old keys are kept.
	IsLasting bool
	draft     draft
}

// Store is the tables of the sessions. Watchers are not shown their rows, but for the slot numbers.
type Store struct {
	sets        setTable
	SlotNumbers table.Table[SlotNumbers]
	Data        table.Table[SessionData]
	DataEnds    table.Table[SessionDataEnd]
	Usages      table.Table[SessionUsage]
	keys        table.Table[sessionKeyRing] // see CookieKeys
}

// NewStore returns the empty store. For revision, see [table.New].
func NewStore(revision func(row any) *uint64) Store {
	sets := table.New(&table.Spec[Set]{Name: TableSessions, Private: true, Key: func(s *Set) string { return s.group }}, revision)
	return Store{
		sets:        setTable{*table.Of(&sets)},
		SlotNumbers: table.New(&table.Spec[SlotNumbers]{Name: "slotNumbers", Noun: "slot number", Key: func(*SlotNumbers) string { return onlyRow }}, revision),
		Data:        table.New(&table.Spec[SessionData]{Name: "sessionData", Noun: sessionDataNoun, Encoded: true, Private: true, Key: (*SessionData).key}, revision),
		DataEnds:    table.New(&table.Spec[SessionDataEnd]{Name: "sessionDataEnds", Noun: sessionDataNoun, Encoded: true, Private: true, Key: (*SessionDataEnd).key}, revision),
		Usages:      table.New(&table.Spec[SessionUsage]{Name: "sessionUsages", Noun: sessionDataNoun, Private: true, Key: func(u *SessionUsage) string { return u.Group }}, revision),
		keys:        table.New(&table.Spec[sessionKeyRing]{Name: TableKeys, Private: true, Key: func(*sessionKeyRing) string { return onlyRow }}, revision),
	}
}

// Tables lists the tables of a store, in the order of a snapshot.
func Tables(s *Store) []table.Any {
	return []table.Any{&s.sets, table.Of(&s.SlotNumbers), table.Of(&s.Data), table.Of(&s.DataEnds), table.Of(&s.Usages), table.Of(&s.keys)}
}

// Drop removes all that the sessions of a group have left.
func (tx *Tx) Drop(group string) {
	tx.sets.Delete(tx.Journal, group)
	table.Of(&tx.Data).DeletePrefix(tx.Journal, group+"/")
	table.Of(&tx.DataEnds).DeletePrefix(tx.Journal, group+"/")
	table.Of(&tx.Usages).Delete(tx.Journal, group)
}

// Of returns the sticky sessions of a group; the set is empty if it has never had one.
func (s *Store) Of(group string) *Set {
	if set, has := s.sets.Get(group).(*Set); has {
		return set
	}
	return newSet(group)
}

// SlotNumbers counts the slots that were made: one row.
type SlotNumbers struct {
	Last uint32 `json:"last"`
}

// LastSlot returns the number of the newest slot, 0 for none.
func (s *Store) LastSlot() uint32 {
	if n, ok := s.SlotNumbers.Get(onlyRow); ok {
		return n.Last
	}
	return 0
}
