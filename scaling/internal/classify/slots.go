package classify

import (
	"cmp"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// sortIntoSlots sorts the active instances of an every-node group anew. Each eligible node keeps at most one usable
// instance of each side, and all other instances are leaving.
func sortIntoSlots(f *group.Facts, unslotted group.Roster) group.Roster {
	eligible := f.State.EligibleNodes(f.Spec)
	r := group.Roster{Ending: unslotted.Ending, Ended: unslotted.Ended, Slots: make([]group.Slot, len(eligible))}
	slotOn := map[string]*group.Slot{}
	for k, name := range eligible {
		r.Slots[k].Node = f.Ledger.Node(name)
		slotOn[name] = &r.Slots[k]
	}

	// The first instance to reach a slot keeps it.
	bestFirst := func(a, b *fsm.Instance) int {
		return cmp.Or(
			compare.FalseFirst(instance.IsSick(a), instance.IsSick(b)),
			compare.FalseFirst(!f.IsProtected(a), !f.IsProtected(b)),
			cmp.Compare(instance.Readiness(b), instance.Readiness(a)),
			cmp.Compare(a.ID, b.ID),
		)
	}
	for _, i := range unslotted.Active().Sorted(bestFirst) {
		assignSlot(f, &r, slotOn[i.Node], i)
	}
	for _, i := range f.Instances {
		if slot := slotOn[i.Node]; slot != nil {
			noteHistory(f, slot, i)
		}
	}
	return r
}

// assignSlot adds an active instance to the roster and to its node's slot. The slot is nil if the node is not eligible.
func assignSlot(f *group.Facts, r *group.Roster, slot *group.Slot, i *fsm.Instance) {
	isUsable := slot != nil && !f.IsConfirmedSick(i)
	switch {
	case isUsable && !f.IsOutdated(i) && slot.Own == nil:
		slot.Own = i
		r.Usable[group.Own] = append(r.Usable[group.Own], i)
	case isUsable && f.IsOutdated(i) && slot.Old == nil:
		slot.Old = i
		r.Usable[group.Old] = append(r.Usable[group.Old], i)
	case slot != nil && slot.IsEmpty(): // the node has only unhealthy instances
		slot.Unhealthy = i
		r.Leaving = append(r.Leaving, i)
	default:
		r.Surplus = append(r.Surplus, i)
		r.Leaving = append(r.Leaving, i)
		if slot != nil {
			slot.Surplus++
		}
	}
}

// noteHistory records in a slot how one instance on its node has done. It must get the instances oldest first.
func noteHistory(f *group.Facts, slot *group.Slot, i *fsm.Instance) {
	if !i.State.Active() {
		slot.IsEnding = slot.IsEnding || !i.State.Terminal()
		slot.LastStop = compare.Later(slot.LastStop, i.Since)
	}
	if f.IsOutdated(i) && instance.HasFailed(i) && slot.OldFailures == 0 {
		slot.OldFailsSince = i.Since
	}

	failures := &slot.OwnFailures
	if f.IsOutdated(i) {
		failures = &slot.OldFailures
	}

	wasStable := !i.StableAt.IsZero() && !i.StableAt.After(f.Now)
	wasHealthy := !i.HealthyAt.IsZero()
	switch {
	case wasStable, wasHealthy && !instance.HasFailed(i): // the launch has worked, so the count begins again
		*failures = 0
	case instance.HasFailed(i):
		*failures++
	}
}
