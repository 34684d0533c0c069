package fsm

import (
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// Precondition is the revision that a row must have for a command to be applied. It serves the commands
// that have no IfRevision of their own, from [LevelSafeguards] on.
type Precondition struct {
	// Table is the name of the row's table, as in a [Change].
	Table string
	Key   string
	// Revision is 0 if the row must not exist, and [AnyRevision] if it only has to exist.
	Revision uint64
}

// Check returns the error of [State.CheckRevision] unless the precondition holds at a time.
func (p Precondition) Check(s *State, now time.Time) error {
	rows, isKnown := table.Named(s.tables(), p.Table).(*table.Rows)
	if !isKnown {
		return Errorf(Invalid, "precondition", "", "names the unknown table %.64q", p.Table)
	}

	row := rows.Get(p.Key)
	if suspension, is := row.(*Suspension); is && !suspension.InForce(now) { // its row outlasts it
		row = nil
	}
	if row == nil && p.Revision != 0 {
		return Errorf(StaleRevision, rows.Noun(), short(p.Key), "does not exist")
	}
	return s.CheckRevision(rows.Noun(), p.Key, &p.Revision, RevisionFor(row, &p.Revision))
}

// Guard returns a command that is refused unless the precondition holds. In the log, the audit trail
// and the remembered requests it has the name and the body of c.
func (p Precondition) Guard(c Command) Command { return guarded{c, p} }

// guarded is a command on its way to [Seal], which moves the precondition into the envelope.
type guarded struct {
	Command
	precondition Precondition
}

// Apply implements [Command].
func (c guarded) Apply(tx *Tx) (any, error) {
	if err := c.precondition.Check(tx.State, tx.Meta.Time); err != nil {
		return nil, err
	}
	return c.Command.Apply(tx)
}
