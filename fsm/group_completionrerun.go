package fsm

import (
	"fmt"
	"slices"
)

// A completed group may have filled a volume: its own, or that of a database which it starts after. If such a volume
// starts empty, the group runs again (ADR 113).

// emptyVolume is a volume that a command has created for its owner, and that no backup fills.
type emptyVolume struct {
	owner string
	// title names the volume as users do, as in "db/data".
	title string
}

// rerun is a rollout that an empty volume has begun.
type rerun struct {
	rollout *Rollout
	cause   emptyVolume
}

// runAgainOnEmptyVolumes lets completed groups run again if the changes after mark have given them, or a group that they
// start after, an empty volume. A group that is stopped or only partly completed loses its count instead.
func (tx *Tx) runAgainOnEmptyVolumes(mark int) (reruns []rerun) {
	empty := tx.emptyVolumesSince(mark)
	if len(empty) == 0 {
		return nil
	}

	for _, g := range collect(tx.Groups.All()) {
		hasCompleted := tx.HasCompleted(g)
		if g.Deleting || (!hasCompleted && g.NumCompleted() == 0) {
			continue
		}

		owners := tx.reachedOwners(g)
		k := slices.IndexFunc(empty, func(v emptyVolume) bool { return slices.Contains(owners, v.owner) })
		switch {
		case k < 0:
		case hasCompleted && (g.Desired > 0 || tx.isJob(g.Release())):
			r := tx.runAgain(g, fmt.Sprintf("volume %s starts empty", empty[k].title))
			reruns = append(reruns, rerun{rollout: r, cause: empty[k]})
		default:
			tx.edit(&tx.State.Groups, g, func(g *Group) { g.Completed = Completion{} })
		}
	}
	return reruns
}

// emptyVolumesSince lists the attached volumes that the changes after mark have created.
func (tx *Tx) emptyVolumesSince(mark int) (empty []emptyVolume) {
	seen := map[string]bool{}
	for _, c := range tx.changes[mark:] {
		if c.Table != TableVolumeSets || seen[c.Key] {
			continue
		}
		seen[c.Key] = true

		before, _ := c.Old().(*VolumeSet)
		now, exists := tx.VolumeSets.Get(c.Key)
		if !exists || now.Loading != "" || tx.hasMemberWithData(now.Group) {
			continue
		}

		for _, v := range now.Attached() {
			if old, _ := before.Volume(v.Name); old.ID != v.ID {
				empty = append(empty, emptyVolume{owner: now.Group, title: now.Title(v.Name)})
			}
		}
	}
	return empty
}

// hasMemberWithData reports whether another member of a group's set has data, which the group will copy.
func (s *State) hasMemberWithData(group string) bool {
	g, exists := s.Groups.Get(group)
	return exists && slices.ContainsFunc(s.OtherMembers(g), func(other *Group) bool {
		return slices.ContainsFunc(s.AttachedVolumes(other.Name).Attached(), Volume.MayHaveData)
	})
}

// reachedOwners lists the groups whose volumes a group's work may have filled: itself, all that it starts after, and
// the owners of the volumes that any of these mount.
func (s *State) reachedOwners(g *Group) (owners []string) {
	for _, name := range append(s.allDependencies(g), g.Name) {
		other, _ := s.Groups.Get(name)
		owners = append(owners, name)
		owners = append(owners, s.volumeOwnersOf(other.Release())...)
	}
	return owners
}

// explainRerun notes that a group runs again: in its own item, or in that of the volume's owner if it has none.
func (p *Plan) explainRerun(s *State, r rerun) {
	name := r.rollout.Group
	if i := p.groupItem(name); i != nil {
		i.Result, i.Rollout = PlanChanged, r.rollout.ID
		i.facts = append(i.facts, r.rollout.ID, r.cause.title)
		i.group, _ = s.Groups.Get(name)
		i.template, _ = s.TemplateAt(i.group.Template, i.group.Version)
		i.say("runs again, because %s", r.rollout.Reason)
		return
	}

	if i := p.groupItem(r.cause.owner); i != nil {
		i.facts = append(i.facts, name)
		i.say("group %s runs again, because %s", name, r.rollout.Reason)
	}
}

// groupItem returns the item of a group, or nil.
func (p *Plan) groupItem(name string) *PlanItem {
	k := slices.IndexFunc(p.Items, func(i PlanItem) bool { return i.Ref == Ref{KindGroup, name} })
	if k < 0 {
		return nil
	}
	return &p.Items[k]
}
