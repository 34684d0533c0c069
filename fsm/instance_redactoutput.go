package fsm

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// OutputMarker precedes a line of an instance's output in the reasons that releases before
// [LevelOperations] wrote. The line may hold a password, so the text from the marker on is never shown.
const OutputMarker = "; last output: "

// WithoutOutput returns a reason without the output that an earlier release has appended to it.
func WithoutOutput(reason string) string {
	before, _, _ := strings.Cut(reason, OutputMarker)
	return before
}

// removeOutput keeps output out of the state from [LevelOperations] on. It cleans all rows when the
// level is reached and after a restore. Otherwise it cleans the rows of this entry, because a
// command that was planned before the level rose may quote an old reason.
func (tx *Tx) removeOutput() {
	if tx.Level() < LevelOperations {
		return
	}
	if tx.reset || slices.ContainsFunc(tx.changes, reachesLevelOperations) {
		tx.removeAllOutput()
		return
	}

	for _, c := range tx.changes {
		switch c.Table {
		case TableInstances:
			tx.removeOutputOfRow(&tx.State.Instances, c.Key, (*Instance).reasons)
		case TableRollouts:
			tx.removeOutputOfRow(&tx.State.Rollouts, c.Key, (*Rollout).reasons)
		case TableRuns:
			tx.removeOutputOfRow(&tx.State.Runs, c.Key, (*Run).reasons)
		case TableActivities:
			tx.removeOutputOfRow(&tx.State.Activities, c.Key, (*Activity).reasons)
		}
	}
}

func reachesLevelOperations(c Change) bool {
	if c.Table != TableClusters {
		return false
	}
	old, existed := c.Old().(*ClusterInfo)
	return existed && old.FeatureLevel < LevelOperations
}

// removeAllOutput cleans every row that can quote an instance.
func (tx *Tx) removeAllOutput() {
	for _, key := range tx.Instances.Keys("") {
		tx.removeOutputOfRow(&tx.State.Instances, key, (*Instance).reasons)
	}
	for _, key := range tx.Rollouts.Keys("") {
		tx.removeOutputOfRow(&tx.State.Rollouts, key, (*Rollout).reasons)
	}
	for _, key := range tx.Runs.Keys("") {
		tx.removeOutputOfRow(&tx.State.Runs, key, (*Run).reasons)
	}
	for _, row := range slices.Collect(table.Of(&tx.State.Activities).Containing(OutputMarker)) {
		tx.removeOutputOfRow(&tx.State.Activities, activityTable.Key(row.(*Activity)), (*Activity).reasons)
	}
}

// removeOutputOfRow writes a row again if one of its reasons has output.
func (tx *Tx) removeOutputOfRow[T any](t *Table[T], key string, reasons func(*T) []*string) {
	hasOutput := func(reason *string) bool { return strings.Contains(*reason, OutputMarker) }
	row, exists := t.Get(key)
	if !exists || !slices.ContainsFunc(reasons(row), hasOutput) {
		return
	}

	tx.edit(t, row, func(row *T) {
		for _, reason := range reasons(row) {
			*reason = WithoutOutput(*reason)
		}
	})
}

func (i *Instance) reasons() []*string { return []*string{&i.Reason, &i.UnhealthyReason} }

func (r *Rollout) reasons() []*string { return []*string{&r.Outcome, &r.Stuck, &r.Waiting} }

func (r *Run) reasons() []*string { return []*string{&r.Reason} }

func (a *Activity) reasons() []*string { return []*string{&a.Cause} }
