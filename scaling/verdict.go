package scaling

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// isJudged reports whether an instance counts for or against the version of a rollout.
func (v *view) isJudged(i *fsm.Instance) bool {
	return v.rollout != nil && !v.rolloutIs(fsm.RolloutFailed) && !v.outdated(i) && !i.LaunchedAt.Before(v.rollout.JudgedFrom)
}

// badLaunches are the instances that count against the version, oldest first.
func (v *view) badLaunches() []*fsm.Instance {
	return those(v.own.launched, func(i *fsm.Instance) bool {
		return v.isJudged(i) && !i.NodeFault && (hasFailed(i) || sick(i) && !v.spared(i))
	})
}

// verdict says why the version of a rollout has failed, or "". It takes several bad launches,
// more than the others, on two nodes if two can run it, while the old version is well.
func (v *view) verdict() string {
	bad := v.badLaunches()
	if len(bad) < badLaunches || len(bad) <= len(v.own.usable) || !v.oldIsWell() {
		return ""
	}
	last := bad[len(bad)-1]
	oneNode := !slices.ContainsFunc(bad, func(i *fsm.Instance) bool { return i.Node != last.Node })
	if oneNode && v.canRunElsewhere(append(those(v.own.launched, func(i *fsm.Instance) bool { return i.NodeFault }), last)) {
		return ""
	}
	reason := cmp.Or(last.UnhealthyReason, last.Reason, "reason unknown")
	return fmt.Sprintf("%d of %d launches failed: %s", len(bad), len(bad)+len(v.own.usable), reason)
}

// canRunElsewhere reports whether a node on which none of these instances has failed runs
// the group's release, or has room for it.
func (v *view) canRunElsewhere(failed []*fsm.Instance) bool {
	return v.own.template != nil && slices.ContainsFunc(v.fleet.candidates(v.group, v.own.template), func(p *place) bool {
		here := func(i *fsm.Instance) bool { return i.Node == p.node.Name }
		runs := slices.ContainsFunc(v.own.usable, here) || slices.Contains(v.out.Placement.Nodes, p.node.Name)
		return !slices.ContainsFunc(failed, here) && (runs || p.full(v.own.template) == "")
	})
}

// oldIsWell reports whether at least half of the old instances that are wanted serve.
func (v *view) oldIsWell() bool {
	return 2*count(v.all, func(i *fsm.Instance) bool { return v.outdated(i) && serves(i) }) >= v.oldExpected()
}

// oldIsIll reports whether the old version fails too, as when a database is down. Old
// instances that only start are neither well nor ill.
func (v *view) oldIsIll() bool {
	return !v.oldIsWell() && (v.old.backoff.Failures > 0 || slices.ContainsFunc(v.old.launched, sick))
}

const illAsWell = "old instances are failing too, so the new version cannot be judged"
