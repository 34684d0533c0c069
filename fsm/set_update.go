package fsm

import (
	"cmp"
	"slices"
	"time"
)

// An update is an active rollout that has a release to go back to. The members of a set are updated one after the other, so
// that a bad version reaches one of them. A member that waits keeps its old release, also after a crash.

// updateRank orders the members that have an update. The lowest goes first.
type updateRank int

const (
	rankBegun updateRank = iota
	rankDown             // it has no working instance, or fails its catch-up check
	rankStandby
	rankServing
)

// failuresBeforeFix is how many launches in a row must fail before a member is updated out of turn.
const failuresBeforeFix = 2

// UpdateWait says what a member's update waits for before it stops or launches an instance, or returns "". until is as in
// [State.StopWait].
func (s *State) UpdateWait(g *Group, now time.Time) (wait string, until time.Time) {
	r := s.updateOf(g)
	if r == nil || s.hasBegun(r) || s.cannotStayOnOldRelease(g, r) || s.hasNeverServed(g) {
		return "", time.Time{}
	}

	// A version that is healthy but never catches up has a successful rollout. It must not spread when this member crashes.
	for _, other := range s.OtherMembers(g) {
		last := s.LastRollout(other.Name)
		wasUpdated := last != nil && last.State == RolloutSucceeded && !last.From.IsZero() && !last.EndedAt.Before(r.StartedAt)
		if lag, until := s.MemberLag(other, now); wasUpdated && lag != "" {
			return other.memberTitle() + " " + lag, until
		}
	}

	if first := s.nextToUpdate(g); first.Name != g.Name {
		return first.memberTitle() + " is updated first" + s.updateObstacle(first), time.Time{}
	}
	return s.activeStopWait(g, now)
}

// checkUpdateTurn refuses the launch of a member's new release while its update waits.
func (tx *Tx) checkUpdateTurn(g *Group, launched Release) error {
	if wait, _ := tx.UpdateWait(g, tx.Meta.Time); wait != "" && launched == g.Release() {
		return Errorf(Conflict, "group", g.Name, "cannot launch %s yet: %s", launched, wait)
	}
	return nil
}

// updateOf returns the update of a member, or nil.
func (s *State) updateOf(g *Group) *Rollout {
	if g.Set == "" || g.Deleting {
		return nil
	}
	if r := s.ActiveRollout(g.Name); r != nil && !r.From.IsZero() {
		return r
	}
	return nil
}

// hasTried reports whether an update has launched its release, or is past that.
func (s *State) hasTried(r *Rollout) bool {
	isNew := func(i *Instance) bool { return i.Release() == r.To && !i.LaunchedAt.Before(r.StartedAt) }
	return r.State == RolloutFailed || r.State == RolloutRollingBack || r.Replaced > 0 || s.findInstance(r.Group, isNew) != nil
}

// hasBegun reports whether an update has its turn. The stop of a working instance counts, so that the turn is not lost
// between the stop and the launch, and so that a user can give the turn by stopping the instance.
func (s *State) hasBegun(r *Rollout) bool {
	wasStopped := func(i *Instance) bool {
		isStopping := i.State == Draining || i.State == Stopping // also from before the update, because it will end during it
		hasStopped := i.State == Stopped && !i.Since.Before(r.StartedAt)
		return (isStopping || hasStopped) && !i.HealthyAt.IsZero() && i.UnhealthyReason == ""
	}
	return s.hasTried(r) || s.findInstance(r.Group, wasStopped) != nil
}

// cannotStayOnOldRelease reports whether a member is down, and its old release keeps failing or may no longer start. It does
// not wait, so that a fix can reach a set that is down.
func (s *State) cannotStayOnOldRelease(g *Group, r *Rollout) bool {
	failures := 0
	for _, i := range s.InstancesOf(g.Name) {
		switch {
		case i.isWorking():
			return false
		case !i.StableAt.IsZero():
			failures = 0
		case (i.State == Failed && !i.NodeFault) || i.UnhealthyReason != "":
			failures++
		}
	}
	return failures >= failuresBeforeFix || s.AutoRollbackObstacle(g.Name, r.From) != ""
}

// nextToUpdate returns the member of a group's set whose update goes first. The group must have an update.
func (s *State) nextToUpdate(g *Group) *Group {
	updating := slices.DeleteFunc(s.SetMembers(g.Project, g.Set), func(member *Group) bool { return s.updateOf(member) == nil })
	return slices.MinFunc(updating, func(a, b *Group) int {
		return cmp.Or(cmp.Compare(s.rankOf(a), s.rankOf(b)), cmp.Compare(a.Name, b.Name))
	})
}

func (s *State) rankOf(g *Group) updateRank {
	i := s.activeInstance(g.Name)
	switch {
	case s.hasBegun(s.updateOf(g)):
		return rankBegun
	case i == nil || !i.isWorking() || s.IsOnDownNode(i) || s.isBehind(g, i):
		return rankDown
	case s.servesSet(g):
		return rankServing
	}
	return rankStandby
}

// updateObstacle says why a member's update does not go on, as a clause that begins with ", but"; or returns "".
func (s *State) updateObstacle(g *Group) string {
	if absence := s.absenceOf(g); absence != "" {
		return ", but " + absence
	}

	switch s.updateOf(g).State {
	case RolloutPaused:
		return ", but its rollout is paused"
	case RolloutFailed:
		return ", but its rollout has failed"
	}
	return ""
}

// rollBackWaitingMembers ends the updates in a group's set that have launched nothing yet, because the group's own has
// failed or was rolled back. A member that only a user may roll back gets a failed rollout instead.
func (tx *Tx) rollBackWaitingMembers(g *Group, event string) {
	outcome := "not started, because the update of member " + g.Name + " " + event
	for _, other := range tx.OtherMembers(g) {
		r := tx.updateOf(other)
		switch {
		case r == nil || r.Rollback || tx.hasTried(r):
		case tx.AutoRollbackObstacle(other.Name, r.From) != "":
			tx.moveRollout(r, RolloutFailed, outcome)
		default:
			tx.giveRelease(other, r.From)
			tx.moveRollout(r, RolloutRollingBack, outcome)
		}
	}
}
