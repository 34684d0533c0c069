package scaling

import (
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy/permit"
)

// A guest of shared volumes is planned like their owner: as a group of one, with one possible node. This file has what
// the groups wait for of each other.

// sharingWait says which other user of its volumes the group's next launch waits for, or "".
func (v *view) sharingWait() string {
	if v.volumes == nil {
		return ""
	}
	if wait := v.fleet.state.SharingWait(v.group.Name, v.group.Release()); wait != "" {
		return "it " + wait
	}
	return v.ownerWait()
}

// ownerWait names an owner that is about to start on a new volume of the group, or is "". The node's gate decides;
// this keeps a long first start of the owner from counting against the guest's rollout.
func (v *view) ownerWait() string {
	for _, vs := range v.volumeSets {
		owner, exists := v.fleet.state.Groups.Get(vs.Group)
		if !exists || vs.Group == v.group.Name || (owner.Desired == 0 && v.fleet.state.AwaitedRun(owner.Name) == nil) {
			continue
		}

		for _, m := range v.fleet.state.MountsFrom(vs.Group, v.group.Name, v.group.Release()) {
			if volume, _ := vs.Volume(m.Name); !volume.Started {
				return fmt.Sprintf("it waits until group %s has started on volume %s", vs.Group, vs.Title(m.Name))
			}
		}
	}
	return ""
}

// frozenFor returns the target of a move that needs the group's instances stopped, or "". An old instance may be the
// guest of a volume that the group's release no longer mounts.
func (v *view) frozenFor() string {
	if to := v.movingTo(fsm.MoveFrozen); to != "" || v.fleet.state.VolumeSets.Len() == 0 {
		return to
	}

	for _, i := range v.old.usable {
		for _, vs := range v.fleet.state.MountedSets(i.Group, i.Release()) {
			if vs.IsFrozen() {
				return vs.Move.To
			}
		}
	}
	return ""
}

// sharingObstacle says why a node must not get the first placement of a group, which also chooses the node of the
// groups that it shares volumes with; "" if it may.
func (p *place) sharingObstacle(g *fsm.Group, t *fsm.Template) string {
	if len(t.Volumes) == 0 || p.state.VolumeNode(g.Name) != "" {
		return ""
	}

	var together fsm.Resources
	others := p.state.SharingGroups(g.Name)[1:]
	for _, name := range others {
		other, exists := p.state.Groups.Get(name)
		if !exists || other.Deleting {
			continue
		}
		_, isRefused := permit.RefusesGroup(p.state, p.node, name)
		if isRefused || p.state.RunObstacle(other, other.Release(), p.node) != "" {
			return "cannot run group " + name + ", which shares its volumes"
		}

		if needs, err := p.state.TemplateAt(other.Template, other.Version); err == nil && other.Desired > 0 {
			together.CPU += needs.Resources.CPU
			together.MemoryMiB += needs.Resources.MemoryMiB
		}
	}

	together.CPU += t.Resources.CPU
	together.MemoryMiB += t.Resources.MemoryMiB
	whole := place{cpu: p.unused.cpu, memory: p.unused.memory} // the others' reservations must not count twice
	if lacks := whole.full(&fsm.Template{Resources: together}); len(others) > 0 && lacks != "" {
		return lacks + " for all groups that share its volumes"
	}
	return ""
}
