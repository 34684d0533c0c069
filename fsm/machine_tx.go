package fsm

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/fsm/internal/table"
)

type (
	// Table is an ordered, immutable set of rows of one noun.
	Table[T any] = table.Table[T]
	// Change is one row that a command wrote or removed.
	Change = table.Change
	// EncodedRow is a row of an encoded table as the table holds it.
	EncodedRow       = table.EncodedRow
	tableSpec[T any] = table.Spec[T]
)

func newTable[T any](spec *tableSpec[T]) Table[T] { return table.New(spec, revisionField) }

// The tables whose changes others watch, as [Change.Table] names them.
const (
	TableActivities     = "activities"
	TableClusters       = "clusters"
	TableDecisions      = "decisions"
	TableMemories       = "memories"
	TableSuspensions    = "suspensions"
	TableGroups         = "groups"
	TableInstances      = "instances"
	TableInvitations    = "invitations"
	TableKeyChain       = "keyChain"
	TableKeyspaces      = "keyspaces"
	TableMembers        = "members"
	TableNodes          = "nodes"
	TablePolicies       = "policies"
	TableQuarantine     = "quarantine"
	TableReplicas       = "replicas"
	TableRollouts       = "rollouts"
	TableRuns           = "runs"
	TableArtifacts      = "artifacts"
	TableSecrets        = "secrets"
	TableServiceIndexes = "serviceIndexes"
	TableSessionKeys    = affinity.TableKeys
	tableSessions       = affinity.TableSessions
	TableShards         = "shards"
	TableStores         = "stores"
	TableTemplates      = "templates"
	TableTokens         = "tokens"
)

// Meta is what the proposer and the log say about a command.
type Meta struct {
	// Index and Term are those of the log entry.
	Index uint64
	Term  uint64
	// Time is the log time, stamped by the leader that proposed the entry.
	Time time.Time
	// Actor is who asked: the name of a token, or a control loop of the leader.
	Actor string
	// RequestID makes a retried command apply once; empty for none.
	RequestID string
}

// Tx is the state under change by one command, with the command's [Meta].
// Reads see the command's own writes. A Tx is used by one goroutine.
type Tx struct {
	*State
	Meta
	before  *State // the state before the entry; only the steps of afterEntry may rely on it
	changes []Change
	caller  *Token // whose token has asked for the command; nil for others
	// created is set by a command that has made the row which it returns.
	created bool
	reset   bool // the state was replaced as a whole
	// pending are the rows that the command will still write. A conflict with one of them is
	// checked when it is written, so that two groups can swap their routes.
	pending map[Ref]bool
	// declaredPorts are the ports that the command names. None of them is allocated.
	declaredPorts []int
	// decoded is the last command that was decoded. The next command of its type reuses its memory.
	decoded Command
}

// journal returns where the writes of the transaction are counted and recorded.
func (tx *Tx) journal() table.Journal {
	return table.Journal{Generation: tx.State.generation, Revision: &tx.State.revision, Changes: &tx.changes}
}

// put stores a row, stamps its revision, and records the change. The row must
// not be modified afterwards.
func (tx *Tx) put[T any](t *Table[T], v *T) *T {
	table.Of(t).Put(tx.journal(), v)
	return v
}

// del removes a row, if it is there, and records the change.
func (tx *Tx) del[T any](t *Table[T], key string) { table.Of(t).Delete(tx.journal(), key) }

// delPrefix removes every row whose key begins with prefix.
func (tx *Tx) delPrefix[T any](t *Table[T], prefix string) {
	table.Of(t).DeletePrefix(tx.journal(), prefix)
}

// edit stores a changed copy of a row.
func (tx *Tx) edit[T any](t *Table[T], v *T, change func(*T)) *T {
	c := *v
	change(&c)
	return tx.put(t, &c)
}

// collect returns the rows of a walk. A command that changes them needs the list: a
// table must not be changed while it is walked.
func collect[T any](rows iter.Seq2[string, *T]) (list []*T) {
	for _, row := range rows {
		list = append(list, row)
	}
	return list
}

// find returns the first row of a table that matches, and whether there is one.
func find[T any](t *Table[T], matches func(*T) bool) (*T, bool) {
	for _, row := range t.All() {
		if matches(row) {
			return row, true
		}
	}
	return nil, false
}

// rollback undoes every change since mark, newest first.
func (tx *Tx) rollback(mark int, revision uint64) {
	tables := tx.State.tables()
	for _, c := range slices.Backward(tx.changes[mark:]) {
		table.Named(tables, c.Table).Undo(c)
	}
	tx.changes = tx.changes[:mark]
	tx.State.revision = revision
}

// seqKey builds a key whose order is that of the number.
func seqKey(prefix string, seq uint64) string { return fmt.Sprintf("%s/%016d", prefix, seq) }
