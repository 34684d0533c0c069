package group

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/instance/stopgrace"
	"github.com/pacelinehq/paceline/scaling/internal/backoff"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/volumes"
	"github.com/pacelinehq/paceline/sharding/ownership/shardrelease"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// stopMargin is how much longer than its template allows an instance may take to end.
const stopMargin = 2 * time.Minute

// Side is one of the parts into which a group's size is divided. Without a rollout, Own has the whole size.
type Side int

// The sides.
const (
	Own      Side = iota // instances of the group's release
	Old                  // instances of any other release
	Baseline             // fresh old instances with which canaries are compared
	NumSides
)

// Source is the release that a side launches.
type Source struct {
	Release fsm.Release
	// Template is nil if the side cannot launch.
	Template *fsm.Template
	// Launched are all instances of the release, living and ended, oldest first.
	Launched instance.List
	Backoff  backoff.Backoff
}

// Protection is a reason not to stop an instance.
type Protection struct {
	// Until is when the protection ends; zero for never.
	Until time.Time
	// Remedy tells a user whose rollout waits how to end a protection that has no end.
	Remedy string
}

// Facts is what is known of a group before anything is planned. It does not change during a pass.
type Facts struct {
	*Pass
	// Spec is the group's row, with the defaults of its update strategy filled in. Its sizes leave out Completed.
	Spec *fsm.Group
	// Completed counts the instances of the group's release that have done their work.
	Completed int
	// Instances are living and ended, oldest first. They leave out Control.
	Instances instance.List
	// Control is the active old instance with which a watch compares the new version, or nil.
	Control     *fsm.Instance
	Protections map[*fsm.Instance]Protection
	Sources     [NumSides]Source
	Volumes     volumes.Volumes
	// IsMassFailure is set while most instances are unhealthy.
	IsMassFailure bool

	// Rollout is the rollout under way, or nil. Traffic is how it divides the requests.
	Rollout *fsm.Rollout
	Traffic fsm.TrafficSplit
	// Previous is the release to which the group would roll back, or zero.
	Previous fsm.Release
	// IsUpdating is set while the group's release has to prove itself: there is a Previous, or an instance is outdated.
	IsUpdating bool
	// AwaitedRun is the run that the rollout waits for, or nil. StartWait names another group that it waits for, or is "".
	AwaitedRun *fsm.Run
	StartWait  string
	// Finding is the proxies' comparison of the new version with the old one. It is zero until they have reported.
	Finding *canary.Finding
	// ShardTrial is set while a rollout moves the shards by which the group routes between two versions.
	ShardTrial *shardtrial.Trial
	// NeedsTrafficCheck is set while a new instance must pass its traffic check before it replaces an old one.
	// TrafficCheckEnd is when the rollout goes on without that; zero for never.
	NeedsTrafficCheck bool
	TrafficCheckEnd   time.Time
}

// HasFinding reports whether the proxies have reported on the group's present comparison.
func (f *Facts) HasFinding() bool { return !f.Finding.Comparison.IsZero() }

// RolloutIs reports whether a rollout is under way and in a state.
func (f *Facts) RolloutIs(state fsm.RolloutState) bool {
	return f.Rollout != nil && f.Rollout.State == state
}

// IsTrying reports whether a rollout brings a release that has not worked yet. A rollback does not.
func (f *Facts) IsTrying() bool {
	return f.Rollout != nil && !f.Rollout.Rollback && !f.RolloutIs(fsm.RolloutRollingBack)
}

// IsHeld reports whether the group's release may not be launched yet, because of a run or another group.
func (f *Facts) IsHeld() bool { return f.AwaitedRun != nil || f.StartWait != "" }

// RollbackObstacle says why only a user may roll the group back to Previous, or returns "".
func (f *Facts) RollbackObstacle() string {
	if f.Previous.IsZero() {
		return ""
	}
	return f.State.AutoRollbackObstacle(f.Spec.Name, f.Previous)
}

// Surge returns how many instances the group may run beyond its size while it replaces some.
func (f *Facts) Surge() int { return f.Spec.Update.Surge(f.Spec.Desired) }

// BakeTime returns how long a new instance must be healthy before it replaces an old one. A rollback does not wait.
func (f *Facts) BakeTime() time.Duration {
	if f.Rollout != nil && !f.IsTrying() {
		return 0
	}
	return f.Spec.Update.BakeOrDefault()
}

// StopsFirst reports whether an instance must have terminated before its replacement starts.
func (f *Facts) StopsFirst() bool { return f.State.StopsFirst(f.Spec) }

// RoutesByShard reports whether requests go only to the owners of shards. Canaries and a watch's control own none.
func (f *Facts) RoutesByShard() bool {
	return f.Spec.Service != nil && f.Spec.Service.RouteByShard != nil
}

// IsOutdated reports whether an instance has another release than its group.
func (f *Facts) IsOutdated(i *fsm.Instance) bool { return i.Release() != f.Spec.Release() }

// IsJudged reports whether an instance counts for or against the version of the rollout.
func (f *Facts) IsJudged(i *fsm.Instance) bool {
	return f.Rollout != nil && !f.RolloutIs(fsm.RolloutFailed) && !f.IsOutdated(i) && !i.LaunchedAt.Before(f.Rollout.JudgedFrom)
}

// IsProtected reports whether an active instance has a [Protection].
func (f *Facts) IsProtected(i *fsm.Instance) bool {
	_, isProtected := f.Protections[i]
	return isProtected
}

// IsConfirmedSick reports whether an instance is unhealthy, and is not spared while another node checks it.
func (f *Facts) IsConfirmedSick(i *fsm.Instance) bool {
	_, isSpared := f.Spared[i.ID]
	return instance.IsSick(i) && !isSpared
}

// IsMisplaced reports whether an instance's node lacks one of the group's node labels, or exposes a private instance.
func (f *Facts) IsMisplaced(i *fsm.Instance) bool { return f.State.IsMisplaced(f.Spec, i) }

// IsExposed reports whether an instance of a private group listens on a public address.
func (f *Facts) IsExposed(i *fsm.Instance) bool {
	n := f.Ledger.Node(i.Node)
	return n != nil && f.Spec.IsExposedOn(n.Node)
}

// IsOnDrainingNode reports whether an instance's node is being drained.
func (f *Facts) IsOnDrainingNode(i *fsm.Instance) bool {
	n := f.Ledger.Node(i.Node)
	return n != nil && n.State == fsm.NodeStateDraining
}

// IsOverdue reports whether an ending instance should have ended long ago, as when its container engine is down.
func (f *Facts) IsOverdue(i *fsm.Instance) bool {
	if i.State.Active() { // this pass has only just stopped it, so its row still reads active
		return false
	}
	t := cmp.Or(f.Ledger.Template(i.Release()), &fsm.Template{})
	rule := t.StopOrDefault()
	allowed := stopgrace.Of(f.State, i, t) + stopgrace.Drain(f.State, i, t) + rule.Timeout.Std() + stopMargin
	late := f.Now.Sub(i.Since) - allowed
	return late > 0 && late > shardrelease.Timeout(f.State, i.Group) // an owner of shards also gets time to release them
}

// IsStuck reports whether an ending instance will not terminate soon.
func (f *Facts) IsStuck(i *fsm.Instance) bool { return f.IsOverdue(i) || f.State.IsStranded(i) }

// ExpectFreeing tells the ledger that these ending instances will free their capacity, unless they are stuck.
func (f *Facts) ExpectFreeing(ending instance.List) {
	for _, i := range ending {
		if n := f.Ledger.Node(i.Node); n != nil && !f.IsStuck(i) {
			n.Freeing.Add(f.Ledger.NeedOf(i))
		}
	}
}
