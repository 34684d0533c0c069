package fsm

import (
	"fmt"
	"slices"
)

// unconfirm makes a volume missing until a user adopts a copy.
func (v *Volume) unconfirm(reason string) {
	v.State, v.Reason, v.Unconfirmed = VolumeMissing, reason, true
}

// distrust withdraws all that a set says about disks. It is for a row that may be older than they
// are: the volumes may have been created, moved or adopted since.
func (tx *Tx) distrust(vs *VolumeSet, reason string) {
	vs.dropMove("the copy of a move that may have been completed", false, tx.Meta.Time)
	for k := range vs.Volumes {
		vs.Volumes[k].unconfirm(reason)
	}
	for k := range vs.Copies {
		vs.Copies[k].Deleting = false
	}
	vs.Earlier = nil // a load may have been finished since, so rolling it back could delete what clients have written
}

// distrustVolumes follows a forced recovery, which may have dropped the entry that switched a move.
// Running instances go on; the next launch needs a user's word.
func (tx *Tx) distrustVolumes() {
	for _, vs := range collect(tx.VolumeSets.All()) {
		vs = vs.clone()
		tx.distrust(vs, "the cluster was recovered without its quorum, so a newer copy may exist")
		tx.storeVolumes(vs)
	}
}

// mergeRestoredVolumes follows the restore of a snapshot, which has left the live sets in place.
// old is the state before, and saved has the snapshot's rows.
func (tx *Tx) mergeRestoredVolumes(old, saved *State) {
	const reason = "it is known only from a restored snapshot, so a newer copy may exist"

	for _, name := range tx.copies() { // their groups are gone, and a saved one may have the same name
		tx.deleteCopyVolumes(name)
	}

	for name, g := range old.Groups.All() {
		if restored, exists := tx.Groups.Get(name); !exists || restored.Set == "" {
			tx.rememberSet(g)
		}
	}

	for _, from := range collect(saved.VolumeSets.All()) {
		from = from.clone()
		tx.distrust(from, reason)

		live, exists := tx.VolumeSets.Get(from.Group)
		if !exists {
			tx.storeVolumes(from)
			continue
		}

		if from.FilesByDefault && !live.FilesByDefault { // it belongs to the group, which is the restored one now
			live = tx.edit(&tx.State.VolumeSets, live, func(vs *VolumeSet) { vs.FilesByDefault = true })
		}

		vs := live.clone()
		unknown := slices.DeleteFunc(from.Volumes, func(v Volume) bool { return vs.indexOf(v.Name) >= 0 })
		if len(unknown) > 0 {
			vs.dropMove("the partial copy of a move that a restore has canceled", false, tx.Meta.Time)
			vs.Volumes = append(vs.Volumes, unknown...)
			tx.storeVolumes(vs)
		}
	}

	for _, vs := range collect(tx.VolumeSets.All()) {
		if vs.Fallback() != nil && !tx.Groups.Has(vs.Group) { // nothing is planned for it, so no deadline would end its load
			vs = tx.rollBackLoad(vs.clone())
		}

		for _, user := range append([]string{vs.Group}, tx.GuestsOf(vs.Group)...) {
			tx.loseRestoredUsers(old, user)
		}
		tx.holdRestoredGroup(old, vs.clone())
		tx.markLoadingInstances(vs.Group)
	}
}

// loseRestoredUsers gives up the instances that the snapshot has on a group's volumes, unless they still live.
func (tx *Tx) loseRestoredUsers(old *State, group string) {
	for _, i := range collect(tx.InstancesOf(group)) {
		live, exists := old.Instances.Get(i.ID)
		isAlive := exists && !live.State.Terminal()
		if !i.State.Terminal() && !isAlive && (tx.UsesVolumes(i) || tx.AttachedVolumes(group) != nil) {
			tx.loseInstance(i, "the state was restored from a snapshot")
		}
	}
}

// holdRestoredGroup keeps an older version from starting on data that a newer one may have converted.
func (tx *Tx) holdRestoredGroup(old *State, vs *VolumeSet) {
	vs.thaw("the state was restored from a snapshot")
	vs.Prepared = VolumePreparation{}
	tx.holdRestoredGuests(old, vs)

	g, exists := tx.Groups.Get(vs.Group)
	switch {
	case !exists || !old.VolumeSets.Has(vs.Group):
	case !vs.Healthy.IsZero() && !tx.runsAsBefore(g, old, vs.Healthy):
		vs.Held = fmt.Sprintf("a restore set it to %s, but another version was last healthy on its volumes", g.Release())
	case tx.differsFromWriter(g, old):
		vs.Held = fmt.Sprintf("a restore set it to %s, but another version may have written to its volumes", g.Release())
	}
	tx.storeVolumes(vs)
}

// differsFromWriter reports whether a rollout in the state before a restore may have written to the volumes of a restored
// group with other settings than the group has.
func (s *State) differsFromWriter(g *Group, old *State) bool {
	writer := old.VolumeUseOf(g.Name).By
	return !writer.IsZero() && !s.runsAsBefore(g, old, writer)
}

// runsAsBefore reports whether a restored group has the settings of a release in the state before the restore.
func (s *State) runsAsBefore(g *Group, old *State, r Release) bool {
	last, errLast := old.TemplateAt(r.Template, r.Version)
	restored, errRestored := s.TemplateAt(g.Template, g.Version)
	return errLast == nil && errRestored == nil && restored.sameSpec(last)
}

// forgetDirectories drops all that a restored set says about disks, before a load gives it new volumes.
func (tx *Tx) forgetDirectories(group string) {
	restored, exists := tx.VolumeSets.Get(group)
	tx.del(&tx.State.VolumeSets, group)
	if exists && restored.FilesByDefault {
		tx.put(&tx.State.VolumeSets, &VolumeSet{Group: group, FilesByDefault: true})
	}
}
