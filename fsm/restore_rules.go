package fsm

import (
	"cmp"
	"math"
	"slices"
)

// restoreRule says what the restore of a snapshot or a backup does with a kind. The zero value replaces its rows.
type restoreRule struct {
	// merge follows the replacement, and brings back from the live state what a restore must not undo.
	merge func(tx *Tx, live *State)
	// order is the place of merge among those of feature level 11, on which revisions depend. Newer kinds have none, and come last.
	order int
	// quiet follows merge if the state is another cluster's. That cluster may still be running, and a drill must not
	// act for it. A kind needs none if its merge already pauses what this cluster has not written.
	quiet func(tx *Tx, reason string)
	// discards reports whether a restore would lose something of the live state; nil if it loses any row.
	discards func(live *State) bool
}

// nothing is what a restore discards of a kind whose live rows stay.
func nothing(*State) bool { return false }

func (k *kind) isDiscardedByRestore(live *State) bool {
	if k.restore.discards != nil {
		return k.restore.discards(live)
	}
	return k.rows(live).Len() > 0
}

// mergeRestored runs on a state that has just replaced the live one.
func (tx *Tx) mergeRestored(live *State) {
	rules := []restoreRule{ // runs and instances are no kinds
		{order: 6, merge: func(tx *Tx, _ *State) { tx.loseRestoredRuns() }},
		{order: 9, merge: func(tx *Tx, _ *State) { tx.loseStrandedInstances() }},
		{order: 9, merge: (*Tx).loseRestoredKeyOwners},
	}
	for _, k := range kinds {
		if k.restore.merge != nil {
			rules = append(rules, k.restore)
		}
	}

	slices.SortStableFunc(rules, func(a, b restoreRule) int {
		return cmp.Compare(cmp.Or(a.order, math.MaxInt), cmp.Or(b.order, math.MaxInt))
	})
	for _, r := range rules {
		r.merge(tx, live)
	}
	tx.dateRestoredArtifacts(live)
}

// quietForeignState follows the restore of another cluster's state. A kind goes before those that it needs.
func (tx *Tx) quietForeignState(reason string) {
	for _, k := range slices.Backward(kinds) {
		if k.restore.quiet != nil {
			k.restore.quiet(tx, reason)
		}
	}
}

// pauseCrons keeps a drill from repeating another cluster's jobs.
func (tx *Tx) pauseCrons(string) {
	for _, c := range collect(tx.Crons.All()) {
		if !c.Paused {
			tx.edit(&tx.State.Crons, c, func(c *Cron) { c.Paused = true })
		}
	}
}

// quietGroups keeps a drill from terminating another cluster's machines, or sending requests to its instances.
func (tx *Tx) quietGroups(reason string) {
	for _, name := range tx.MachineGroups() {
		g, _ := tx.Groups.Get(name)
		tx.edit(&tx.State.Groups, g, func(g *Group) { g.MinSize, g.Desired = 0, 0 })
		tx.put(&tx.State.Suspensions, &Suspension{Group: name, Reason: reason, Actor: tx.Actor, Since: tx.Meta.Time})
	}

	// The new nodes may have the names of the old ones. The row of a machine must go, or its node would terminate it.
	for _, i := range collect(tx.Instances.All()) {
		if !i.State.Terminal() {
			tx.loseInstance(i, reason)
		}
		if tx.IsMachine(i) {
			_, _ = ForgetInstances{Instances: []string{i.ID}}.Apply(tx) // it has ended
		}
	}
}
