package scaling

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// A group with volumes is planned as a group of one that stops first, with one possible node. This file has the
// differences. Their common rule: the instance is not stopped for a successor that could not start.

// runPatience is how long a run waits for the node or the move of its group's volumes.
const runPatience = 15 * time.Minute

func (v *view) findVolumes() {
	v.volumeSets = v.fleet.state.MountedSets(v.group.Name, v.group.Release())
	if len(v.volumeSets) > 0 {
		v.volumes = v.volumeSets[0]
	}
}

// movingTo returns the target of a move that has any of the group's volumes in a phase, or "".
func (v *view) movingTo(phase fsm.MovePhase) string {
	for _, vs := range v.volumeSets {
		if vs.Move != nil && vs.Move.Phase == phase {
			return vs.Move.To
		}
	}
	return ""
}

// bindVolumes notes the node of a placement, if it is the first one and so chooses the node of the group's volumes.
func (v *view) bindVolumes(node string) {
	if v.volumes == nil || v.fleet.volumeNodes[v.group.Name] != "" {
		return
	}
	for _, group := range v.fleet.state.SharingGroups(v.group.Name) {
		v.fleet.volumeNodes[group] = cmp.Or(v.fleet.volumeNodes[group], node)
	}
}

// volumeNode returns the node of the group's volumes; nil if there are none, or if they have no node that is a member.
func (v *view) volumeNode() *place {
	if v.volumes == nil {
		return nil
	}
	return v.fleet.named[v.volumes.Node]
}

// volumeWait says what the group has to wait for without anyone being at fault, or "": the return of its
// volumes' node, the end of a move's final pass, or another group on them. Its rollout makes no progress and is not judged meanwhile.
func (v *view) volumeWait() string {
	p := v.volumeNode()
	switch {
	case v.dumpWait() != "":
		return v.dumpWait()
	case p != nil && p.node.State == fsm.NodeStateDown:
		return volumeNodeText(p.node.Name, "is down")
	case v.movingTo(fsm.MoveFrozen) != "":
		return "its volumes are moving to node " + v.movingTo(fsm.MoveFrozen)
	}
	return v.sharingWait()
}

// dumpWait says which dump of a backup must be loaded before the group launches an instance, or "".
func (v *view) dumpWait() string {
	if v.volumes != nil && v.fleet.state.AwaitsLoadRun(v.group.Name) {
		return "it waits until its dump is loaded"
	}

	awaited := v.fleet.state.AwaitedDump(v.group.Name)
	if awaited == "" {
		return ""
	}
	return "it waits until the dump of group " + awaited + " is loaded"
}

// volumeObstacle says why the state would refuse a launch of a release because of volumes, or "".
func (v *view) volumeObstacle(r fsm.Release, t *fsm.Template) string {
	if wait := cmp.Or(v.dumpWait(), v.ownerWait()); wait != "" {
		return wait
	}
	if v.volumes == nil && len(t.Volumes) == 0 {
		return ""
	}
	return refusalText(v.fleet.state.CheckVolumesUsable(v.group.Name, r))
}

// refusalText is an error of the state with its hint, or "" for nil.
func refusalText(err error) string {
	e, isRefusal := errors.AsType[*fsm.Error](err)
	if !isRefusal {
		return ""
	}

	text := fmt.Sprintf("%s %s %s", e.Noun, e.Key, e.Message)
	if e.Hint == "" {
		return text
	}
	return joinShort(text, e.Hint)
}

// restartObstacle says why a release could not start on the group's volumes even after the present
// instance has ended, or "".
func (v *view) restartObstacle(r fsm.Release) string {
	t := v.fleet.template(r.Template, r.Version)
	if t == nil {
		return r.String() + " was deleted"
	}
	obstacle := cmp.Or(v.volumeWait(), v.volumeObstacle(r, t))
	if obstacle != "" {
		return obstacle
	}

	candidates := v.fleet.candidates(v.group, t)
	if len(candidates) == 0 {
		_, obstacle = v.fleet.why(v.group, t)
		return obstacle
	}
	for _, p := range candidates {
		lacks := v.withoutGroup(p, t).full(t)
		if lacks == "" {
			return ""
		}
		obstacle = fmt.Sprintf("node %s %s", p.node.Name, lacks)
	}
	return obstacle
}

// leavesVolumes reports whether an active instance of a group with volumes is to be replaced. A drain or a node
// label does not move it, and an unhealthy one is better than none.
func (v *view) leavesVolumes(i *fsm.Instance) bool {
	return sick(i) && !v.spared(i) && !v.mayRecover(i) && v.restartObstacle(v.group.Release()) == ""
}

// holdOldInstance keeps the old instance of a rollout while the new one could not start, or could not start at once.
func (v *view) holdOldInstance() {
	if v.volumes == nil || len(v.old.usable) == 0 {
		return
	}

	v.successorObstacle = v.restartObstacle(v.own.release)
	if v.successorObstacle != "" || v.awaitsPreparation() {
		v.own.want = 0
		v.old.keep = max(v.old.keep, v.group.Desired)
	}
}

// stopForMove stops the instance for the final pass of a move, even if it is protected.
func (v *view) stopForMove() {
	to := v.frozenFor()
	if to == "" {
		return
	}

	active := slices.Concat(v.own.usable, v.old.usable, v.baseline.usable, v.leaving)
	v.own.usable, v.old.usable, v.baseline.usable, v.leaving = nil, nil, nil, nil
	v.stop(active, cmp.Or(v.volumeWait(), "its volumes are moving to node "+to))
}

// skipsBackoff reports whether earlier failures say nothing about the next launch on the group's volumes:
// the last instance was stopped while it worked, as for a move, or the volumes have left its node.
func (v *view) skipsBackoff() bool {
	if v.volumeNode() == nil || len(v.all) == 0 {
		return false
	}

	last := v.all[len(v.all)-1]
	return last.Node != v.volumes.Node || (last.State == fsm.Stopped && !hasFailed(last))
}

// reserveForVolumes keeps the capacity of a missing instance on the node of its volumes, and on the target of their
// move. No other claim goes before it, because the group can use no other node.
func (v *view) reserveForVolumes() {
	home := v.volumeNode()
	if home == nil || v.group.Deleting {
		return
	}

	for _, s := range []*side{&v.own, &v.old} {
		if v.missing(s) > 0 && needOf(s.template) != (need{}) && v.reserveCapacityOn(s, home) {
			break
		}
	}

	move := v.volumes.Move
	if move != nil && move.Phase != fsm.MoveFailed && v.group.Desired > 0 && v.fleet.named[move.To] != nil {
		v.moved.template = v.own.template
		v.reserveCapacityOn(&v.moved, v.fleet.named[move.To])
		v.fleet.claimants = append(v.fleet.claimants, v)
	}
}

// runWait says what a pending run has to wait for, or "".
func (v *view) runWait() string {
	if v.volumes != nil && v.volumes.Loading != "" {
		return "its volumes await the dump of backup " + v.volumes.Loading
	}
	if to := v.movingTo(fsm.MoveWaiting); to != "" {
		return "its volumes are moving to node " + to
	}
	return v.volumeWait()
}

// volumeNotes say what the group waits for, and why it stays on a node that it would otherwise leave.
func (v *view) volumeNotes() (notes []string) {
	p := v.volumeNode()
	if wait := v.sharingWait(); p == nil && wait != "" {
		return []string{wait}
	}
	if p == nil {
		return nil
	}

	stays := func(why string) string {
		title := v.volumes.Title(v.volumes.Attached()[0].Name)
		return fmt.Sprintf("its volumes keep it on node %s, which %s; to move them: paceline volume move %s NODE", p.node.Name, why, title)
	}
	switch {
	case v.runWait() != "":
		return []string{v.runWait()}
	case v.group.Deleting, v.volumes.Move != nil:
	case p.node.State == fsm.NodeStateDraining:
		notes = append(notes, stays("is draining"))
	case v.group.IsExposedOn(p.node):
		notes = append(notes, stays("gives it a public address"))
	case !v.group.Selects(p.node):
		notes = append(notes, stays("lacks the group's zone or node labels"))
	}

	sickInstances := those(v.own.usable, func(i *fsm.Instance) bool { return sick(i) && !v.spared(i) })
	switch {
	case v.successorObstacle != "":
		notes = append(notes, "the old instance stays, because the new one could not start: "+v.successorObstacle)
	case v.awaitsPreparation():
		notes = append(notes, v.preparationText())
	case len(sickInstances) > 0 && v.mayRecover(sickInstances[0]):
		left := sickInstances[0].HealthSince.Add(volumePatience).Sub(v.fleet.now)
		notes = append(notes, fmt.Sprintf("it has volumes and may only be slow, so it gets %s more to recover", seconds(left)))
	case len(sickInstances) > 0:
		notes = append(notes, "it is not replaced, because no instance could start: "+v.restartObstacle(v.own.release))
	}
	return notes
}

// volumeNodeText says what keeps a group from running on the node of its volumes.
func volumeNodeText(node, obstacle string) string {
	return fmt.Sprintf("its volumes are on node %s, which %s", node, obstacle)
}
