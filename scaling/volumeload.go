package scaling

import (
	"cmp"

	"github.com/pacelinehq/paceline/fsm"
)

// rollBackExpiredLoad lets a group's earlier volumes serve again when the restore that replaces them has died,
// or deletes a copy whose load has died.
// It reports whether it does so. A group that is being deleted does not wait: nothing is planned for it once it is gone.
func (v *view) rollBackExpiredLoad() bool {
	vs, _ := v.fleet.state.VolumeSets.Get(v.group.Name)
	if !vs.HasLease() || (!v.group.Deleting && v.wakeAt(vs.Load.Deadline)) {
		return false
	}

	v.out.Commands = append(v.out.Commands, fsm.RollBackLoad{Group: vs.Group, Attempt: vs.Load.Attempt, Expired: !v.group.Deleting})
	return true
}

// placeVolumesForFiles chooses the node of volumes that await the files of a backup, as their first launch would.
func (v *view) placeVolumesForFiles() {
	t := v.fleet.template(v.group.Template, v.group.Version)
	if !v.volumes.AwaitsFiles() || v.volumes.Group != v.group.Name || v.volumes.Node != "" || t == nil || v.isSettled {
		return
	}

	best := pick(v.fleet.candidates(v.group, t), v.group.Name, t, nil)
	if best == nil {
		return
	}

	best.reserve(t)
	v.bindVolumes(best.node.Name)
	v.out.RunNodes = append(v.out.RunNodes, best.node.Name)
	v.out.Commands = append(v.out.Commands, fsm.PlaceVolumes{Group: v.group.Name, Node: best.node.Name, Term: v.Term})
}

// runObstacle says why a run cannot be placed now, whichever node has capacity, or "". The run that loads a dump is
// what all others wait for.
func (v *view) runObstacle(r *fsm.Run, t *fsm.Template) string {
	if v.fleet.state.IsLoadRun(r) {
		return refusalText(v.fleet.state.CheckRunMayUseVolumes(r.Group, r.Release))
	}
	return cmp.Or(v.runWait(), v.volumeObstacle(r.Release, t), v.cronObstacle(r))
}
