package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// DeleteVolume has a node delete the data of a volume, or its retired copies. No other command of a user deletes data.
type DeleteVolume struct {
	Group  string `json:"group"`
	Volume string `json:"volume"`
	// Copy, if given, is the node whose retired copies are deleted. The volume itself then stays.
	Copy       string  `json:"copy,omitempty"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteVolume) Name() string { return "DeleteVolume" }

// Apply implements [Command]; its value is the [*VolumeSet]. Without Copy, the retired copies of the volume are deleted too.
func (c DeleteVolume) Apply(tx *Tx) (any, error) {
	vs, err := tx.confirmedVolumes(c.Group, c.Volume, c.IfRevision)
	if err != nil {
		return nil, err
	}
	if err := vs.checkNoFallback(); err != nil {
		return nil, err
	}
	title := vs.Title(c.Volume)

	v, exists := vs.Volume(c.Volume)
	if exists && c.Copy == "" {
		if err := tx.checkDeletable(vs, v); err != nil {
			return nil, err
		}
		vs.retire(v, "deleted", true, tx.Meta.Time)
		vs.Volumes = slices.Delete(vs.Volumes, vs.indexOf(v.Name), vs.indexOf(v.Name)+1)
		tx.recordVolume(c.Group, "%s", tx.byActor("volume "+title+" was deleted", ""))
	}

	marked := vs.deleteCopies(c.Volume, c.Copy)
	switch {
	case marked == 0 && c.Copy != "":
		return nil, Errorf(NotFound, "volume", short(title), "has no retired copy on node %s", short(c.Copy)).WithHint("see: paceline volume get %s", short(title))
	case marked == 0 && !exists:
		return nil, errNoVolume(title)
	}

	// No report will come from a node that has left.
	vs.Copies = slices.DeleteFunc(vs.Copies, func(c VolumeCopy) bool { return c.Deleting && !tx.Nodes.Has(c.Node) })
	return tx.storeVolumes(vs), nil
}

// confirmedVolumes returns a copy of a group's set, if it is still what the user has confirmed a change of.
func (tx *Tx) confirmedVolumes(group, name string, ifRevision *uint64) (*VolumeSet, error) {
	vs, err := tx.volumesToChange(group)
	if err != nil {
		return nil, err
	}
	return vs, tx.checkRevision("volume", short(vs.Title(name)), ifRevision, vs.Revision)
}

// deleteCopies marks the copies of a volume on a node, or on all nodes for "", and counts them.
func (vs *VolumeSet) deleteCopies(name, node string) (marked int) {
	for k, c := range vs.Copies {
		if c.Name == name && (node == "" || c.Node == node) {
			vs.Copies[k].Deleting = true
			marked++
		}
	}
	return marked
}

func (s *State) checkDeletable(vs *VolumeSet, v Volume) error {
	g, exists := s.Groups.Get(vs.Group)
	switch {
	case vs.Move != nil:
		return errMoving(vs)
	case exists && g.Deleting && v.Attached:
		return Errorf(Conflict, "volume", vs.Title(v.Name), "is in use until group %s is gone", g.Name).WithHint("wait until its instance has stopped")
	case exists && v.Attached:
		return Errorf(Conflict, "volume", vs.Title(v.Name), "is attached to group %s", g.Name).
			WithHint("delete the group first, or deploy it without the volume and with --change-volumes")
	}

	users, runs := s.VolumeUsers(vs.Group)
	for _, r := range runs {
		users = append(users, &Instance{Group: r.Group, Template: r.Release.Template, Version: r.Release.Version})
	}
	for _, u := range users {
		if slices.ContainsFunc(s.MountsFrom(vs.Group, u.Group, u.Release()), func(m VolumeMount) bool { return m.Name == v.Name }) {
			return Errorf(Conflict, "volume", vs.Title(v.Name), "is still in use by %s", u.Release()).WithHint("wait until its instance and runs have ended")
		}
	}
	return nil
}

// AbandonVolume gives up the data of a volume that is missing, or of all volumes of a group whose
// node is down. The group starts on new, empty volumes. The old directories are retired, not deleted.
type AbandonVolume struct {
	Group      string  `json:"group"`
	Volume     string  `json:"volume"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (AbandonVolume) Name() string { return "AbandonVolume" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c AbandonVolume) Apply(tx *Tx) (any, error) {
	vs, err := tx.confirmedVolumes(c.Group, c.Volume, c.IfRevision)
	if err != nil {
		return nil, err
	}
	_, asked, err := tx.LookupVolume(c.Group, c.Volume)
	if err != nil {
		return nil, err
	}

	nodeIsGone := vs.Node != "" && !tx.isUp(vs.Node)
	if !nodeIsGone && asked.State != VolumeMissing {
		return nil, Errorf(Conflict, "volume", vs.Title(c.Volume), "is %s; only one that is missing, or whose node is down, can be abandoned", asked.State).
			WithHint("to put it on another node with its data: paceline volume move %s NODE", vs.Title(c.Volume))
	}
	if err := cmp.Or(vs.checkCopyLimit(), tx.endVolumeUsers(vs, "its volume was abandoned")); err != nil {
		return nil, err
	}

	vs.dropMove("the partial copy of an abandoned volume", false, tx.Meta.Time)
	for k, v := range vs.Volumes {
		if v.Name != c.Volume && !nodeIsGone {
			continue
		}

		vs.retire(v, "abandoned", false, tx.Meta.Time)
		fresh := tx.newVolume(c.Group, v.Name)
		fresh.Attached, fresh.Path, fresh.Replaces = v.Attached, v.Path, v.ID
		vs.Volumes[k] = fresh
		tx.recordVolume(c.Group, "%s", tx.byActor("volume "+vs.Title(v.Name)+" was abandoned", ""))
	}

	mark := len(tx.changes)
	vs = tx.storeVolumes(vs)
	tx.runAgainOnEmptyVolumes(mark)
	return vs, nil
}

// endVolumeUsers gives up the instance on the volumes of a node that is gone, so that no proxy routes
// to it. A node that is up must have stopped it.
func (tx *Tx) endVolumeUsers(vs *VolumeSet, cause string) error {
	if tx.isUp(vs.Node) {
		return tx.checkUnused(vs.Group)
	}

	instances, _ := tx.VolumeUsers(vs.Group)
	for _, i := range instances {
		tx.loseInstance(i, cause)
	}
	return nil
}

// AdoptVolume declares a directory on a node to be a volume that is missing. The proposer has asked that node for it.
type AdoptVolume struct {
	Group  string `json:"group"`
	Volume string `json:"volume"`
	Node   string `json:"node"`
	// ID and Generation are those of the directory.
	ID         string  `json:"id"`
	Generation int64   `json:"generation"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// ValidVolumeID reports whether a text has the form of [Volume.ID].
func ValidVolumeID(id string) bool {
	return len(id) == 16 && strings.Trim(id, "0123456789abcdef") == ""
}

// Name implements [Command].
func (AdoptVolume) Name() string { return "AdoptVolume" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c AdoptVolume) Apply(tx *Tx) (any, error) {
	vs, err := tx.confirmedVolumes(c.Group, c.Volume, c.IfRevision)
	if err != nil {
		return nil, err
	}
	_, old, err := tx.LookupVolume(c.Group, c.Volume)
	if err != nil {
		return nil, err
	}
	if err := c.check(tx.State, vs, old); err != nil {
		return nil, err
	}

	vs.dropMove("the partial copy of a move", false, tx.Meta.Time)
	if vs.Node != c.Node || old.ID != c.ID || old.Generation != c.Generation {
		if err := tx.endVolumeUsers(vs, "another copy of its volume was adopted"); err != nil {
			return nil, err
		}
		vs.retire(old, "another copy was adopted", false, tx.Meta.Time)
	}
	vs.Copies = slices.DeleteFunc(vs.Copies, c.is)
	for k, other := range vs.Volumes {
		if vs.Node != c.Node && other.MayHaveData() && other.Name != c.Volume {
			vs.retire(other, "another volume of its group was adopted elsewhere", false, tx.Meta.Time)
			vs.Volumes[k].unconfirm("another volume of its group was adopted on node " + c.Node)
		}
	}

	v := &vs.Volumes[vs.indexOf(c.Volume)]
	if v.ID != c.ID {
		v.SavedAt, v.SavedEmpty = time.Time{}, false
	}
	v.ID, v.Generation, v.AdoptedAt = c.ID, c.Generation, tx.Meta.Time
	v.State, v.Reason, v.Unconfirmed = VolumeReady, "", false
	vs.Node, vs.Prepared = c.Node, VolumePreparation{}
	vs.LastGeneration = max(vs.LastGeneration, c.Generation)

	tx.recordVolume(c.Group, "%s", tx.byActor("the copy of volume "+vs.Title(c.Volume)+" on node "+c.Node+" was adopted", ""))
	return tx.storeVolumes(vs), nil
}

func (c AdoptVolume) is(o VolumeCopy) bool {
	return o.Node == c.Node && o.ID == c.ID && o.Generation == c.Generation
}

func (c AdoptVolume) check(s *State, vs *VolumeSet, v Volume) error {
	title := vs.Title(v.Name)
	sourceIsGone := vs.Node != "" && !s.isUp(vs.Node)
	switch {
	case !ValidVolumeID(c.ID) || c.Generation < 1:
		return Errorf(Invalid, "volume", title, "cannot adopt a copy without a valid ID and generation")
	case v.State != VolumeMissing && !sourceIsGone:
		return Errorf(Conflict, "volume", title, "is %s; a copy can be adopted only if the volume is missing or its node is down", v.State)
	case !s.isUp(c.Node):
		return Errorf(Conflict, "node", short(c.Node), "is down or not a member")
	case slices.ContainsFunc(vs.Copies, func(o VolumeCopy) bool { return c.is(o) && o.Deleting }):
		return Errorf(Conflict, "volume", title, "has a copy on node %s that is being deleted", c.Node)
	}

	for _, other := range vs.Volumes {
		if vs.Node != c.Node && other.State == VolumeReady && !sourceIsGone {
			return Errorf(Conflict, "volume", title, "must be on node %s, like %s", vs.Node, vs.Title(other.Name))
		}
	}
	return cmp.Or(s.checkNotBeingRemoved(c.Node), s.checkApart(c.Group, c.Node))
}
