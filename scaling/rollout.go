package scaling

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// hasRollouts reports whether every node knows rollouts and the surge.
func (v *view) hasRollouts() bool { return v.fleet.state.Level() >= fsm.LevelDeployments }

// rolloutIs reports whether a rollout is under way, in a state.
func (v *view) rolloutIs(state fsm.RolloutState) bool {
	return v.rollout != nil && v.rollout.State == state
}

// wayBack finds the release that the group would go back to; zero for none.
func (v *view) wayBack() (back fsm.Release) {
	if v.rollout != nil {
		back = v.rollout.From
	} else {
		back = v.fleet.state.LastGood(v.group)
	}
	if back == v.group.Release() {
		return fsm.Release{}
	}
	return back
}

// isTrying reports whether a rollout brings a release that has not worked yet.
func (v *view) isTrying() bool {
	return v.rollout != nil && !v.rollout.Rollback && !v.rolloutIs(fsm.RolloutRollingBack)
}

func (v *view) surge() int { return v.group.Update.Surge(v.group.Desired) }

// bake is how long a new instance must be healthy. A rollback does not wait.
func (v *view) bake() time.Duration {
	if v.rollout != nil && !v.isTrying() {
		return 0
	}
	return v.group.Update.BakeOrDefault()
}

// baked reports whether an instance has been healthy for long enough to take the
// place of an old one.
func (v *view) baked(i *fsm.Instance) bool {
	return v.hasServed(i, v.bake()) || v.overlap.early[i.ID]
}

// split divides the desired size between the two sides. The group's own release runs ahead
// of its baked instances by maxSurge + maxUnavailable. The old side holds the rest.
func (v *view) split() {
	desired, unavailable := v.group.Desired, v.group.Update.MaxUnavailable
	v.own.keep = desired
	if v.isTrying() && !v.rollout.IsFirst() && !v.rolloutIs(fsm.RolloutFailed) && !v.group.Closed() {
		v.own.keep = max(desired, 1) // at size 0 one instance tries the version
	}
	if v.own.want = v.own.keep; !v.updating {
		return
	}
	if share := v.stage(); share > 0 {
		v.sizeStage(share)
		return
	}
	if v.traffic.Main() == fsm.PoolCanary { // old instances are only the last resort
		v.old.keep = max(0, desired-count(v.own.usable, serves))
		return
	}
	baked := count(v.own.usable, v.baked)
	step := min(v.own.keep, baked+v.surge()+unavailable)
	switch {
	case v.rolloutIs(fsm.RolloutPaused):
		step = min(step, max(baked, v.rollout.Step))
	case v.rolloutIs(fsm.RolloutFailed):
		v.own.keep = max(0, desired-count(v.old.usable, serves)) // a scale-in takes the bad version first
		if step = min(baked, v.own.keep); !v.traffic.IsZero() {
			step = 0 // it gets no traffic
		}
	}
	if unavailable > 0 && !v.fitsSomewhere() {
		unavailable = 0
	}
	v.own.want = step
	v.old.keep = max(0, desired-min(step, baked+unavailable))
	if v.old.template != nil {
		v.old.want = v.old.keep
	} else { // nothing else can make up for old instances that end
		v.own.want = max(step, desired-len(v.old.usable))
	}
}

// fitsSomewhere reports whether stopping old instances can help: whether a node that has not
// been at fault lately could run the new release without them.
func (v *view) fitsSomewhere() bool { return v.capacity(1) > 0 }

// capacity is how many instances of the new release, up to a limit, would fit once the group's present ones are gone.
func (v *view) capacity(limit int) (fits int) {
	if v.own.template == nil {
		return 0
	}

	for _, p := range v.fleet.candidates(v.group, v.own.template) {
		emptied := v.emptied(p)
		for emptied != nil && fits < limit && emptied.full(v.own.template) == "" {
			emptied.reserve(v.own.template)
			fits++
		}
		if fits == limit {
			break
		}
	}
	return fits
}

// emptied returns a node's resources without the group's instances, or nil if the node has been at fault lately.
func (v *view) emptied(p *place) *place {
	for _, i := range v.all {
		if i.Node == p.node.Name && i.NodeFault && v.isJudged(i) && v.wakeAt(i.Since.Add(failurePenalty)) {
			return nil
		}
	}
	return v.withoutGroup(p, v.own.template)
}

// withoutGroup returns what a node would have free for a template if the group's instances were gone.
func (v *view) withoutGroup(p *place, t *fsm.Template) *place {
	taken := place{ports: map[int]bool{}}
	for _, i := range v.all {
		if i.Node == p.node.Name && !i.State.Terminal() {
			taken.reserve(v.fleet.template(i.Template, i.Version))
		}
	}

	port := fixedPort(t)
	return &place{cpu: p.cpu - taken.cpu, memory: p.memory - taken.memory, ports: map[int]bool{port: p.ports[port] && !taken.ports[port]}}
}

// floor is how many instances must be ready: the desired size, less those that a rollout may
// have unavailable.
func (v *view) floor() int {
	if !v.updating {
		return v.group.Desired
	}
	if !v.traffic.IsZero() { // the main side must be whole
		return v.group.Desired + v.ready() - count(v.mainSide().usable, serves)
	}
	return min(v.group.Desired, v.old.keep+count(v.own.usable, v.baked))
}

// conclude ends a rollout, or stops one whose version has failed. It reports whether it did.
func (v *view) conclude() bool {
	if v.rollout == nil || v.volumeWait() != "" {
		return false
	}
	p, baked := v.rollout.RolloutProgress, count(v.own.usable, v.baked)
	alone := !slices.ContainsFunc(v.all, func(i *fsm.Instance) bool {
		return !i.State.Terminal() && v.outdated(i) && !v.fleet.state.IsStranded(i)
	})
	// A smaller size must not end a rollout that waits for a person.
	waits := p.State == fsm.RolloutPaused || p.State == fsm.RolloutFailed && (baked == 0 || !v.back.IsZero()) || v.cannotTry()
	staging := v.stage() > 0 || len(v.baseline.usable) > count(v.baseline.usable, v.isProtected)
	harm := v.harmVerdict(&p)
	complete := alone && baked >= v.own.keep && !v.overlap.isBaking && !waits && !staging && harm == ""
	switch verdict := cmp.Or(v.condemnCanary(&p), harm, v.verdict(), v.preparationVerdict()); {
	case complete && p.State == fsm.RolloutRollingBack:
		p.State = fsm.RolloutRolledBack
	case complete && baked > 0:
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Step: v.own.keep, Replaced: v.own.keep}
	case complete:
		p = fsm.RolloutProgress{State: fsm.RolloutSucceeded, Outcome: fsm.NotTried}
	case verdict == "" || !v.isTrying():
		return false
	default:
		p.State, p.Outcome = v.afterFailure(verdict)
	}
	v.record(fsm.AdvanceRollout{RolloutProgress: p})
	return true
}

// cannotTry reports whether a new version waits for the group to allow an instance.
func (v *view) cannotTry() bool {
	return v.group.Closed() && v.isTrying() && !v.back.IsZero() && !v.isJob()
}

// advance records the progress of a rollout that goes on, and whether it has stalled.
func (v *view) advance() {
	if v.rollout == nil || v.rolloutIs(fsm.RolloutFailed) || v.concludeShort() {
		return
	}
	c := fsm.AdvanceRollout{RolloutProgress: v.rollout.RolloutProgress, Excuse: v.oldIsIll() && len(v.badLaunches()) > 0}
	p := &c.RolloutProgress
	obstacle, isHeld := v.advanceOnVolumes(&c)
	switch {
	case isHeld:
	case v.stage() > 0:
		c.Remeasure = v.advanceStage(p)
		obstacle = v.stageObstacle(p.Waiting)
	default:
		obstacle = v.advanceReplacing(p)
	}
	switch obstacle = strings.ToValidUTF8(obstacle, "?"); p.State { // or the log would never store what is proposed
	case fsm.RolloutRollingBack:
		p.Stuck = obstacle
	case fsm.RolloutRunning, fsm.RolloutStalled:
		if p.State, p.Step, p.Outcome = fsm.RolloutRunning, v.own.want, obstacle; obstacle != "" {
			p.State = fsm.RolloutStalled
		}
	}
	if c.Excuse || c.Remeasure || *p != v.rollout.RolloutProgress {
		v.record(c)
	}
}

// advanceReplacing counts the instances that were replaced. It returns why the rollout has stalled, or "".
func (v *view) advanceReplacing(p *fsm.RolloutProgress) (obstacle string) {
	at := v.rollout.ProgressAt
	if p.State == fsm.RolloutRollingBack {
		for _, i := range those(v.own.usable, serves) {
			at = later(at, i.Since)
		}
	} else if baked := count(v.own.usable, v.baked); baked > p.Replaced {
		p.Replaced, at = baked, v.fleet.now
	}
	waited, endless := p.Waiting != "", false
	switch p.Waiting, endless = v.awaitedProtection(); {
	case endless:
		return p.Waiting
	case waited || p.Waiting != "": // the deadline begins after the wait
		return ""
	}
	return v.obstacle(at)
}

// record puts a rollout's progress before the group's other commands. If a user has changed
// the rollout meanwhile, it is refused, and the others are not proposed.
func (v *view) record(c fsm.AdvanceRollout) {
	c.Group, c.Revision, c.Term = v.group.Name, v.rollout.Revision, v.Term
	v.out.Commands = slices.Insert(v.out.Commands, 0, fsm.Command(c))
}

// obstacle says why a rollout has stalled, or "". progressAt is when it last made progress.
func (v *view) obstacle(progressAt time.Time) string {
	baked, deadline := count(v.own.usable, v.baked), v.group.Update.DeadlineOrDefault()
	idle := baked == len(v.own.usable) && len(v.ending)+v.out.Launches == 0 && !v.awaitsCapacity()
	var faults []*fsm.Instance // since the last launch that has worked
	for _, i := range v.own.launched {
		if serves(i) {
			faults = nil
		} else if i.NodeFault && v.isJudged(i) {
			faults = append(faults, i)
		}
	}
	switch verdict := v.verdict(); {
	case v.cannotTry() && v.group.EveryNode:
		return noEligibleNode(v.group)
	case v.terminationObstacle() != "":
		return v.terminationObstacle()
	case v.cannotTry():
		return "the version cannot be tested while maxSize is 0"
	case baked >= v.own.keep: // old instances drain, for as long as their template says
		if late := those(those(v.ending, v.outdated), v.isOverdue); len(late) > 0 {
			return fmt.Sprintf("instance %s is not stopping; check the log of node %s", late[0].ID, late[0].Node)
		}
		return ""
	case idle && v.out.Placement.Unplaced > 0 && len(v.Avoid) == 0: // a silent node answers soon, or is down
		if v.ExpectsNode != nil && v.ExpectsNode(v.fleet.state, v.group.Name) && v.wakeAt(progressAt.Add(v.bake()+deadline)) {
			return ""
		}
		return v.out.Placement.Reason + v.capacityAdvice()
	case verdict != "":
		return verdict
	case len(faults) >= badLaunches && !v.canRunElsewhere(faults):
		// Nodes that share a machine learn only by a launch that an old instance has the port.
		return "no node can start it: " + faults[len(faults)-1].Reason + v.stopFirst(v.own.template != nil && fixedPort(v.own.template) != 0)
	case v.wakeAt(progressAt.Add(v.bake() + deadline)):
		return ""
	case v.oldIsIll():
		return fmt.Sprintf("no progress for %s: %s", deadline, illAsWell)
	}
	return fmt.Sprintf("no progress for %s: %s", deadline, cmp.Or(v.own.backoff.Reason, "new instances are not healthy yet"))
}

// capacityAdvice is the remedy for a rollout that finds no node. Without a base size, instances that are missing
// count as unavailable, so a group that is larger than what fits stops no old instance until it is smaller.
func (v *view) capacityAdvice() string {
	if v.perNode != nil {
		return v.perNode.advice()
	}
	if v.volumes != nil && !v.stopsFirst() {
		return "an overlap needs capacity for two instances on the node of the volumes; to stop the old one first: paceline group update " + v.group.Name + " --max-surge 0 --max-unavailable 1"
	}
	if v.volumes != nil {
		return ""
	}

	advice := v.budgetAdvice()
	if advice != "" {
		return advice
	}

	size := min(v.capacity(v.group.Desired), len(v.old.usable)+len(v.own.usable))
	if size == 0 || size >= v.group.Desired {
		return v.stopFirst(size > 0)
	}

	flags := fmt.Sprintf("--max %d", size)
	if v.group.MinSize > size {
		flags = fmt.Sprintf("--min %d %s", size, flags)
	}
	if v.group.Update.MaxUnavailable == 0 {
		flags += " --max-unavailable 1"
	}

	command := fmt.Sprintf("paceline group update %s %s", v.group.Name, flags)
	return fmt.Sprintf("; add nodes, or shrink the group from %d to what fits: %s", v.group.Desired, command)
}

// stopFirst is the advice to stop old instances before new ones start, if that helps and is not done yet.
func (v *view) stopFirst(helps bool) string {
	if !helps || v.group.Update.MaxUnavailable > 0 || len(v.old.usable) == 0 {
		return ""
	}
	return fmt.Sprintf("; to stop an old instance first: paceline group update %s --max-unavailable 1", v.group.Name)
}
