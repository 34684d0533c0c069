// Package volumes says how a group's volumes constrain its instances and runs.
//
// A group with volumes is planned as a group of one that stops first and has one possible node. So is a guest of shared
// volumes. The common rule is that the instance is not stopped for a successor that could not start.
package volumes

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// Volumes are the volumes that a group's release mounts. The methods also work for a group without any.
type Volumes struct {
	// Set is the first of sets, or nil. All sets are on one node.
	Set *fsm.VolumeSet
	// sets are the group's own set, and the sets of which it is a guest.
	sets   []*fsm.VolumeSet
	group  *fsm.Group
	ledger *capacity.Ledger
}

// Of returns a group's volumes.
func Of(l *capacity.Ledger, g *fsm.Group) Volumes {
	v := Volumes{group: g, ledger: l}
	if _, hasVolumes := l.VolumeNodes[g.Name]; hasVolumes {
		v.sets = l.State.MountedSets(g.Name, g.Release())
	}
	if len(v.sets) > 0 {
		v.Set = v.sets[0]
	}
	return v
}

// Exist reports whether the group has volumes.
func (v *Volumes) Exist() bool { return v.Set != nil }

// Node returns the node of the volumes. It returns nil if there are none, or if their node is not a member.
func (v *Volumes) Node() *capacity.Node {
	if v.Set == nil {
		return nil
	}
	return v.ledger.Node(v.Set.Node)
}

// Bind tells the ledger that the group has a placement on a node, which its volumes follow if they have no node yet.
func (v *Volumes) Bind(node string) {
	if v.Exist() {
		v.ledger.BindVolumes(v.group.Name, node)
		v.ledger.KeepOthersOff(v.group, node)
	}
}

// MovingTo returns the target of a move that has any of the volumes in a phase, or "".
func (v *Volumes) MovingTo(phase fsm.MovePhase) string {
	for _, vs := range v.sets {
		if vs.Move != nil && vs.Move.Phase == phase {
			return vs.Move.To
		}
	}
	return ""
}

// FrozenFor returns the target node of a move that needs the group's instances stopped, or "". It also checks the volumes of
// the old instances, which may mount a shared volume that the group's release no longer does.
func (v *Volumes) FrozenFor(old instance.List) string {
	if to := v.MovingTo(fsm.MoveFrozen); to != "" || v.ledger.State.VolumeSets.Len() == 0 {
		return to
	}

	for _, i := range old {
		for _, vs := range v.ledger.State.MountedSets(i.Group, i.Release()) {
			if vs.IsFrozen() {
				return vs.Move.To
			}
		}
	}
	return ""
}

// Wait says what the group has to wait for through nobody's fault, or returns "". Its rollout is not judged meanwhile.
func (v *Volumes) Wait() string {
	switch n := v.Node(); {
	case v.DumpWait() != "":
		return v.DumpWait()
	case n != nil && n.State == fsm.NodeStateDown:
		return capacity.VolumeNodeText(n.Name, "is down")
	case v.MovingTo(fsm.MoveFrozen) != "":
		return "its volumes are moving to node " + v.MovingTo(fsm.MoveFrozen)
	case n != nil && n.State == fsm.NodeStateDraining && v.group.Set != "":
		return capacity.VolumeNodeText(n.Name, "is drained")
	}
	return cmp.Or(v.SharingWait(), v.writeCheckWait(), v.oldRunWait())
}

// MustLeave reports whether a living run must end before a rollout's version starts on the volumes, whose files that
// version may convert. Such a run stops with the old instance, because waiting for it could delay an urgent fix by a day.
func (v *Volumes) MustLeave(r *fsm.Run) bool {
	s, release := v.ledger.State, v.group.Release()
	rollout := s.ActiveRollout(v.group.Name)
	if !v.Exist() || rollout == nil || r.Release.SameVersion(release) || r.First || s.IsLoadRun(r) {
		return false
	}

	t := v.ledger.Template(r.Release)
	mountsNothing := t != nil && len(t.Volumes) == 0
	mayOverlap := s.MayOverlap(release) && s.MayOverlap(r.Release)
	followsVersion := r.Cron != "" && r.State == fsm.RunPending
	// A user has asked for another version. A run gets the rollout's without asking, which matters once that is rolled back.
	isChosen := r.Cron == "" && r.CreatedAt.After(rollout.StartedAt) && !r.Release.SameVersion(rollout.To)
	if mountsNothing || mayOverlap || followsVersion || isChosen || v.areOnlyRead() {
		return false
	}

	isActiveAndOld := func(i *fsm.Instance) bool { return i.State.Active() && i.Release() != release }
	return !v.ledger.Instances[v.group.Name].Any(isActiveAndOld)
}

// areOnlyRead reports whether the group's release mounts all of its volumes read-only.
func (v *Volumes) areOnlyRead() bool {
	t := v.ledger.Template(v.group.Release())
	return t != nil && !slices.ContainsFunc(t.Volumes, func(m fsm.VolumeMount) bool { return !m.ReadOnly })
}

// oldRunWait names a run that [Volumes.MustLeave], or returns "".
func (v *Volumes) oldRunWait() string {
	if !v.Exist() {
		return ""
	}

	for _, r := range v.ledger.State.LivingRuns(v.group.Name) {
		if v.MustLeave(r) {
			return fmt.Sprintf("run %d of %s must leave the volumes first", r.ID, r.Release)
		}
	}
	return ""
}

// writeCheckWait says that the node has yet to find out whether the old version may start again, or returns "".
func (v *Volumes) writeCheckWait() string {
	s := v.ledger.State
	if !v.Exist() || !s.AwaitsWriteCheck(v.group.Name) {
		return ""
	}
	return fmt.Sprintf("its node checks whether %s has written to the volumes", s.VolumeUseOf(v.group.Name).By)
}

// RunWait says what a pending run has to wait for, or returns "". Beyond the reasons of [Volumes.Wait], a run waits for the
// whole restore of a dump, for a move that is in its waiting phase, and for the server that a job replaces.
func (v *Volumes) RunWait() string {
	if v.Exist() && v.Set.Loading != "" {
		return "its volumes await the dump of backup " + v.Set.Loading
	}
	if to := v.MovingTo(fsm.MoveWaiting); to != "" {
		return "its volumes are moving to node " + to
	}
	return cmp.Or(v.Wait(), v.serverWait())
}

// serverWait names an instance that is still on the volumes of a group that has become a job, or returns "". The node
// keeps the two apart in any case. The planner waits too, because a pending run has no timeout yet and can be canceled.
func (v *Volumes) serverWait() string {
	s, release := v.ledger.State, v.group.Release()
	if t := v.ledger.Template(release); !v.Exist() || t == nil || !t.IsJob() {
		return ""
	}

	for _, i := range v.ledger.Instances[v.group.Name] {
		mayOverlap := s.MayOverlap(release) && s.MayOverlap(i.Release())
		if !i.State.Terminal() && s.UsesVolumes(i) && !mayOverlap {
			return fmt.Sprintf("instance %s must leave the volumes first", i.ID)
		}
	}
	return ""
}

// DumpWait says which dump of a backup must be loaded before the group launches an instance, or returns "".
func (v *Volumes) DumpWait() string {
	if v.Exist() && v.ledger.State.AwaitsLoadRun(v.group.Name) {
		return "it waits until its dump is loaded"
	}
	if awaited := v.ledger.State.AwaitedDump(v.group.Name); awaited != "" {
		return "it waits until the dump of group " + awaited + " is loaded"
	}
	return ""
}

// SharingWait says which other user of the volumes the group's next launch waits for, or returns "".
func (v *Volumes) SharingWait() string {
	if !v.Exist() {
		return ""
	}
	if wait := v.ledger.State.SharingWait(v.group.Name, v.group.Release()); wait != "" {
		return "it " + wait
	}
	return v.ownerWait()
}

// ownerWait names another group that has yet to start on a new volume which it owns and this group mounts, or returns "".
// The node starts the owner first in any case. The planner waits too, so that the owner's long first start does not fail
// this group's rollout.
func (v *Volumes) ownerWait() string {
	s := v.ledger.State
	for _, vs := range v.sets {
		owner, exists := s.Groups.Get(vs.Group)
		willStart := exists && (owner.Desired != 0 || s.AwaitedRun(owner.Name) != nil)
		if !willStart || vs.Group == v.group.Name {
			continue
		}

		for _, m := range s.MountsFrom(vs.Group, v.group.Name, v.group.Release()) {
			if volume, _ := vs.Volume(m.Name); !volume.Started {
				return fmt.Sprintf("it waits until group %s has started on volume %s", vs.Group, vs.Title(m.Name))
			}
		}
	}
	return ""
}

// LaunchObstacle says why the state would refuse a launch of a release because of volumes, or returns "".
func (v *Volumes) LaunchObstacle(r fsm.Release, t *fsm.Template) string {
	if wait := cmp.Or(v.DumpWait(), v.ownerWait(), v.writeCheckWait(), v.oldRunWait()); wait != "" {
		return wait
	}
	if !v.Exist() && len(t.Volumes) == 0 {
		return ""
	}
	return RefusalText(v.ledger.State.CheckVolumesUsable(v.group.Name, r))
}

// RestartObstacle says why the group's release could not start even after its present instances have ended, or returns "".
func (v *Volumes) RestartObstacle(present instance.List) string {
	release := v.group.Release()
	t := v.ledger.Template(release)
	if t == nil {
		return release.String() + " was deleted"
	}
	obstacle := cmp.Or(v.Wait(), v.LaunchObstacle(release, t))
	if obstacle != "" {
		return obstacle
	}

	candidates := v.ledger.Candidates(v.group, t)
	if len(candidates) == 0 {
		_, obstacle = v.ledger.WhyNoNode(v.group, t)
	}
	for _, n := range candidates {
		free := v.ledger.FreeWithout(n, present, t)
		if free.Lacks(t) == "" {
			return ""
		}
		obstacle = fmt.Sprintf("node %s %s", n.Name, free.Lacks(t))
	}
	return obstacle
}

// RollBackAbandonedRestore returns the command that undoes a restore of the group's volumes which no node continues. The
// restoring node holds a lease, which it renews while it works. Until the lease expires there is no command, and wake is the
// expiry. A group that is being deleted rolls back at once, because nothing is planned for it once it is gone.
func (v *Volumes) RollBackAbandonedRestore() (rollBack fsm.Command, wake time.Time) {
	vs, _ := v.ledger.State.VolumeSets.Get(v.group.Name)
	if !vs.HasLease() {
		return nil, time.Time{}
	}
	if !v.group.Deleting && v.ledger.Now.Before(vs.Load.Deadline) {
		return nil, vs.Load.Deadline
	}
	return fsm.RollBackLoad{Group: vs.Group, Attempt: vs.Load.Attempt, Expired: !v.group.Deleting}, time.Time{}
}

// RefusalText returns an error of the state with its hint, or "" for nil.
func RefusalText(err error) string {
	e, isRefusal := errors.AsType[*fsm.Error](err)
	if !isRefusal {
		return ""
	}

	text := fmt.Sprintf("%s %s %s", e.Noun, e.Key, e.Message)
	if e.Hint == "" {
		return text
	}
	return reason.Join(text, e.Hint)
}
