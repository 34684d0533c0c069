package scaling

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// This file lets a rollout proceed when its new instances find no node. split counts from the desired size,
// which a full fleet may never reach; these steps count from the rollout's base size.

// isReplacing reports whether a rollout with a base size is replacing instances, and is not in a stage or waiting for a person.
func (v *view) isReplacing() bool {
	if v.rollout == nil || v.rollout.BaseSize == 0 || v.isHeld() {
		return false
	}

	waits := v.rolloutIs(fsm.RolloutPaused) || v.rolloutIs(fsm.RolloutFailed)
	return !waits && v.stage() == 0 && v.traffic.Main() != fsm.PoolCanary
}

// baseSize is the size that maxUnavailable counts from.
func (v *view) baseSize() int { return min(v.rollout.BaseSize, v.group.Desired) }

// spareServing is how many serving instances may stop now. A group that has reached its desired size counts from that.
func (v *view) spareServing() int {
	available := v.ready() + count(v.leaving, serves)
	size := v.baseSize()
	if available >= v.group.Desired {
		size = v.group.Desired
	}
	return available - (size - v.group.Update.MaxUnavailable)
}

// oldExpected is how many old instances should serve. It leaves out those that the group did not have when the rollout began.
func (v *view) oldExpected() int {
	if v.rollout == nil || v.rollout.BaseSize == 0 {
		return v.old.want
	}

	neverRan := v.group.Desired - v.baseSize()
	return min(v.old.want, max(v.old.want-neverRan, len(v.remaining())))
}

// remaining are the active instances that the rollout has yet to replace.
func (v *view) remaining() []*fsm.Instance {
	return slices.Concat(v.old.usable, v.baseline.usable, those(v.leaving, v.outdated))
}

// isEnoughReplaced reports whether the new instances alone keep the budget, and the minimum as far as the group had it.
func (v *view) isEnoughReplaced() bool {
	enough := max(1, v.baseSize()-v.group.Update.MaxUnavailable, min(v.baseSize(), v.group.MinSize))
	return count(v.own.usable, v.baked) >= enough
}

// makeCapacity stops old instances whose capacity new ones need, within the budget. It follows the launches of the own side.
func (v *view) makeCapacity() {
	if v.own.unplaced == 0 || !v.isReplacing() || len(v.Avoid) > 0 || v.holdsReplacement() {
		return
	}

	atOnce := max(1, v.group.Update.MaxUnavailable)
	isFinishing := v.isEnoughReplaced() && len(v.remaining()) <= atOnce
	if isFinishing { // an old instance in a gap that is too small for a new one would have to stop again
		v.old.want = 0
	}

	unbaked := len(v.own.usable) - count(v.own.usable, v.baked)
	underWay := v.out.Launches + unbaked + v.own.pending()
	stop := fsm.StopInstances{Cause: fmt.Sprintf("replaced by %s, which needs its capacity", v.own.release)}
	spare := v.spareServing()
	for _, s := range v.swaps(min(v.own.unplaced-v.own.pending(), atOnce-underWay)) {
		spare -= count(s.stops, serves)
		if spare < 0 && slices.ContainsFunc(s.stops, serves) {
			break
		}

		v.stopForCapacity(s.stops, stop)
		v.reserveCapacityOn(&v.own, s.node)
		underWay++
	}

	if isFinishing && underWay == 0 {
		stop.Cause = fmt.Sprintf("replaced by %s, of which no more instances fit", v.own.release)
		v.stopForCapacity(those(v.remaining(), func(i *fsm.Instance) bool { return !v.isProtected(i) }), stop)
	}
}

// swap is the old instances that must stop for one new instance to fit on a node.
type swap struct {
	node  *place
	stops []*fsm.Instance
}

// swaps finds nodes for up to n new instances, each at the price of the fewest serving old ones. It changes nothing.
func (v *view) swaps(n int) (list []swap) {
	if n <= 0 || v.own.template == nil {
		return nil
	}

	want := needOf(v.own.template)
	order := v.victimOrder(&v.old)
	stoppable := map[string][]*fsm.Instance{}
	for _, i := range slices.SortedFunc(slices.Values(v.remaining()), order) {
		if !v.isProtected(i) {
			stoppable[i.Node] = append(stoppable[i.Node], i)
		}
	}

	var nodes []*place
	for _, p := range v.fleet.candidates(v.group, v.own.template) {
		if len(stoppable[p.node.Name]) > 0 && v.emptied(p) != nil {
			nodes = append(nodes, p.scratch())
		}
	}

	for range n {
		var best swap
		for _, p := range nodes {
			s, fits := v.swapOn(p, want, stoppable[p.node.Name])
			if fits && (best.node == nil || s.isCheaperThan(best, order)) {
				best = s
			}
		}
		if best.node == nil {
			break
		}

		name := best.node.node.Name
		for _, i := range best.stops {
			best.node.freeing.add(v.fleet.needOf(i))
		}
		best.node.setAside(v.group.Name, want)
		stoppable[name] = stoppable[name][len(best.stops):]
		list = append(list, swap{v.fleet.named[name], best.stops})
	}
	return list
}

// swapOn takes instances from the front of a list until a need fits on their node.
func (v *view) swapOn(p *place, want need, stoppable []*fsm.Instance) (s swap, fits bool) {
	after := *p
	k := 0
	for ; k < len(stoppable) && !after.fitsLater(want); k++ {
		after.freeing.add(v.fleet.needOf(stoppable[k]))
	}
	return swap{p, stoppable[:k:k]}, after.fitsLater(want)
}

func (s swap) isCheaperThan(o swap, order func(a, b *fsm.Instance) int) bool {
	a, b := count(s.stops, serves), count(o.stops, serves)
	switch {
	case a != b:
		return a < b
	case len(s.stops) != len(o.stops) || len(s.stops) == 0:
		return len(s.stops) < len(o.stops)
	}
	return order(s.stops[0], o.stops[0]) < 0
}

// neededFirst refines the order in which a side's instances stop: of old instances that are equally useful,
// those go first whose capacity a new instance needs.
func (v *view) neededFirst(s *side, order func(a, b *fsm.Instance) int) func(a, b *fsm.Instance) int {
	missing := v.own.want - len(v.own.usable)
	if s != &v.old || !v.isReplacing() || v.fitsAlready(missing) {
		return order
	}

	rank := map[*fsm.Instance]int{} // the cheapest swap has the lowest; 0 for instances that are in none
	swaps := v.swaps(missing)
	for k, swap := range swaps {
		for _, i := range swap.stops {
			rank[i] = k - len(swaps)
		}
	}
	return func(a, b *fsm.Instance) int {
		if rank[a] == rank[b] || serves(a) != serves(b) {
			return order(a, b)
		}
		return rank[a] - rank[b]
	}
}

// fitsAlready reports whether n new instances fit without a stop.
func (v *view) fitsAlready(n int) bool {
	if v.own.template == nil {
		return true
	}

	want := needOf(v.own.template)
	for _, p := range v.fleet.candidates(v.group, v.own.template) {
		for p = p.scratch(); n > 0 && p.fitsNow(want); n-- {
			p.setAside(v.group.Name, want)
		}
	}
	return n <= 0
}

// concludeShort ends a rollout that has replaced every instance, although the desired size does not fit. It
// reports whether it did.
func (v *view) concludeShort() bool {
	if v.own.unplaced == 0 || !v.isReplacing() || len(v.Avoid) > 0 {
		return false
	}

	baked := count(v.own.usable, v.baked)
	isAwaited := func(i *fsm.Instance) bool { return v.outdated(i) && !v.fleet.state.IsStranded(i) }
	isBusy := baked < len(v.own.usable) || v.overlap.isBaking || v.out.Launches > 0 || v.awaitsCapacity()
	if isBusy || len(v.remaining()) > 0 || slices.ContainsFunc(v.ending, isAwaited) {
		return false
	}

	if !v.isEnoughReplaced() && (baked == 0 || v.isShortByVersion()) {
		return false
	}

	p := v.rollout.RolloutProgress
	if p.State == fsm.RolloutRollingBack {
		p.State = fsm.RolloutRolledBack
	} else {
		outcome := fmt.Sprintf("only %d of %d desired instances fit", baked, v.group.Desired)
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Step: baked, Replaced: baked, Outcome: outcome}
	}
	v.record(fsm.AdvanceRollout{RolloutProgress: p})
	return true
}

// isShortByVersion reports whether the old version could run more instances than the new one. If not, the
// capacity itself has gone, as with a node.
func (v *view) isShortByVersion() bool {
	old := v.fleet.template(v.back.Template, v.back.Version)
	if old == nil {
		return false
	}

	n := needOf(old)
	fits := func(p *place) bool { return p.fitsLater(n) }
	return !n.covers(needOf(v.own.template)) || slices.ContainsFunc(v.fleet.candidates(v.group, old), fits)
}

// budgetAdvice names the maxUnavailable with which a rollout that finds no node would proceed, or "".
func (v *view) budgetAdvice() string {
	if !v.isReplacing() {
		return ""
	}

	swaps := v.swaps(1)
	if len(swaps) == 0 {
		return ""
	}

	allowed := v.group.Update.MaxUnavailable
	needed := allowed + count(swaps[0].stops, serves) - v.spareServing()
	if needed <= allowed {
		return ""
	}
	return fmt.Sprintf("; to stop an old instance first: paceline group update %s --max-unavailable %d", v.group.Name, needed)
}
