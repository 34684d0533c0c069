package fsm

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
)

// mayNameOwners refuses a template that mounts a volume of a group which the caller's token does not cover.
func (tx *Tx) mayNameOwners(t *Template) error {
	for _, owner := range t.VolumeOwners() {
		if err := tx.mayTouch("group", owner); err != nil {
			return asError(err).WithHint(sharingTokenHint)
		}
	}
	return nil
}

const sharingTokenHint = "groups that share a volume can change each other's files, so use a token that covers all of them and their templates"

// mayReachSharedData refuses a caller whose token does not cover all groups that share volumes with a group.
func (tx *Tx) mayReachSharedData(group string) error {
	if tx.caller == nil || len(tx.caller.Groups) == 0 {
		return nil
	}
	members := tx.SharingGroups(group)
	if len(members) == 1 {
		return nil
	}

	for _, name := range members {
		err := tx.mayTouch("group", name)
		if g, exists := tx.Groups.Get(name); exists {
			err = cmp.Or(err, tx.mayTouch("template", g.Template))
		}
		if vs, exists := tx.VolumeSets.Get(name); exists {
			err = cmp.Or(err, tx.mayTouch("template", vs.Template))
		}
		if err != nil {
			return asError(err).WithHint(sharingTokenHint)
		}
	}
	return nil
}

// checkSharingScope applies mayReachSharedData to each group in which the changes since mark would run other code, or
// open it to other clients. It looks at the rows that were written, so it covers every command.
func (tx *Tx) checkSharingScope(mark int) error {
	if tx.caller == nil || len(tx.caller.Groups) == 0 || tx.Level() < LevelSafeguards {
		return nil
	}

	for _, c := range tx.changes[min(mark, len(tx.changes)):] {
		if group := groupWithNewCode(c); group != "" {
			if err := tx.mayReachSharedData(group); err != nil {
				return err
			}
		}
	}
	return nil
}

// groupWithNewCode returns the group to which a change gives a release, a service, a run or an active cron, or "".
func groupWithNewCode(c Change) string {
	switch row := c.New().(type) {
	case *Group:
		if old, _ := c.Old().(*Group); old == nil || old.Release() != row.Release() || !reflect.DeepEqual(old.Service, row.Service) {
			return row.Name
		}
	case *Run:
		if c.Created() {
			return row.Group
		}
	case *Cron:
		if !row.Paused {
			return row.Group
		}
	}
	return ""
}

// checkShares refuses a group, as it is stored, that breaks a share: as a guest, or as an owner.
func (s *State) checkShares(group string) error {
	g, exists := s.Groups.Get(group)
	switch {
	case !exists:
		return nil
	case slices.Contains(s.OwnersAbove(g.Name), g.Name):
		return Errorf(Conflict, "group", g.Name, "would be a guest of its own volumes, directly or through other groups").
			WithHint("let one group own the volumes that several mount; a group names its own volumes without an owner")
	}
	return cmp.Or(s.checkGuestMounts(g.Name, g.Release()), s.checkKeepsShares(g.Name, g.Release()))
}

// checkGuestMounts refuses a release of a group that mounts what its owner does not offer.
func (s *State) checkGuestMounts(group string, r Release) error {
	for _, m := range s.guestMountsOf(r) {
		if obstacle := s.offerObstacle(r, m); obstacle != "" {
			return Errorf(Conflict, "group", group, "cannot mount volume %s: %s", m.title(), obstacle).
				WithHint("its owner must mount it as shared, as in: paceline deploy %s --volume %s:PATH:shared", m.Owner, m.Name)
		}
	}
	return nil
}

func (s *State) offerObstacle(guest Release, m VolumeMount) string {
	owner, err := s.livingGroup(m.Owner)
	if err != nil {
		return fmt.Sprintf("group %s does not exist, or is being deleted", m.Owner)
	}

	v, _ := s.AttachedVolumes(m.Owner).Volume(m.Name)
	switch {
	case s.IsCopy(m.Owner):
		return fmt.Sprintf("group %s is an isolated copy from a backup", m.Owner)
	case !v.Attached:
		return fmt.Sprintf("group %s does not mount it", m.Owner)
	}
	return s.shareObstacle(owner.Release(), guest, m.Name)
}

// shareObstacle says why a release of an owner does not share a volume with that of a guest, or "".
func (s *State) shareObstacle(owner, guest Release, name string) string {
	if !slices.ContainsFunc(s.MountsOf(owner), func(m VolumeMount) bool { return m.Name == name && m.Shared }) {
		return fmt.Sprintf("%s does not share it", owner)
	}

	offering, _ := s.TemplateAt(owner.Template, owner.Version) // both have mounts
	mounting, _ := s.TemplateAt(guest.Template, guest.Version)
	if offering.Driver != mounting.Driver {
		return fmt.Sprintf("%s has the driver %s, and %s has %s", owner, offering.Driver, guest, mounting.Driver)
	}
	return ""
}

// checkKeepsShares refuses a release of an owner that takes a volume from a guest. The zero release is that of a deletion.
func (s *State) checkKeepsShares(owner string, r Release) error {
	if !s.VolumeSets.Has(owner) {
		return nil
	}

	for _, name := range s.GuestsOf(owner) {
		guest, err := s.livingGroup(name)
		if err != nil {
			continue
		}

		for _, m := range s.MountsFrom(owner, name, guest.Release()) {
			why := "its owner cannot be deleted"
			if !r.IsZero() {
				why = s.shareObstacle(r, guest.Release(), m.Name)
			}
			if why != "" {
				return Errorf(Conflict, "volume", m.title(), "is mounted by group %s, but %s", name, why).
					WithHint("delete group %s first, or deploy it with --detach-volume %s --change-volumes", name, m.Name)
			}
		}
	}
	return nil
}

// checkGuestChange refuses a release that would drop or move a guest mount of a group without the user's word, or that
// would need two nodes.
func (s *State) checkGuestChange(group string, to Release, change bool) error {
	var before []VolumeMount
	if stored, exists := s.Groups.Get(group); exists {
		before = s.guestMountsOf(stored.Release())
	}
	after := s.guestMountsOf(to)

	if lost, has := firstAbsent(before, after); has && !change {
		return Errorf(Conflict, "group", group, "would no longer find its data: %s does not mount volume %s where it is now", to, lost.title()).
			WithHint("keep the volume as it is, or add --change-volumes; the data is not deleted either way")
	}
	if _, has := firstAbsent(after, before); !has {
		return nil
	}

	sets := s.MountedSets(group, to)
	if own := s.AttachedVolumes(group); own != nil && len(s.MountsOf(to)) == 0 {
		sets = sets[1:] // they are about to be detached
	}
	return checkOneNode(group, sets)
}

// firstAbsent returns a mount that others do not have at its path.
func firstAbsent(mounts, others []VolumeMount) (VolumeMount, bool) {
	for _, m := range mounts {
		isSame := func(o VolumeMount) bool { return o.Owner == m.Owner && o.Name == m.Name && o.Path == m.Path }
		if !slices.ContainsFunc(others, isSame) {
			return m, true
		}
	}
	return VolumeMount{}, false
}

// checkOneNode refuses the sets of a group if they are on different nodes.
func checkOneNode(group string, sets []*VolumeSet) error {
	var first *VolumeSet
	for _, vs := range sets {
		switch {
		case vs.Node == "":
		case first == nil:
			first = vs
		case vs.Node != first.Node:
			return Errorf(Conflict, "group", group, "needs volume %s on node %s and volume %s on node %s", first.firstTitle(), first.Node, vs.firstTitle(), vs.Node).
				WithHint("bring them together: paceline volume move %s %s", vs.firstTitle(), first.Node)
		}
	}
	return nil
}

// firstTitle names a set that has attached volumes by one of them.
func (vs *VolumeSet) firstTitle() string { return vs.Title(vs.Attached()[0].Name) }

// SharingWait says what a release of a group must wait for before it is launched beside the other users of shared
// volumes, or "". A guest stays off volumes that are being restored, or whose owner still runs a version that does not
// share them. Such a version waits for the end of the guests.
func (s *State) SharingWait(group string, r Release) string {
	for _, m := range s.guestMountsOf(r) {
		if s.IsLoading(m.Owner) {
			return fmt.Sprintf("waits until volume %s is restored", m.title())
		}

		instances, runs := s.usersAmong(m.Owner, m.Owner)
		isExclusive := func(o VolumeMount) bool { return o.Name == m.Name && !o.Shared }
		if slices.ContainsFunc(s.mountsInUse(m.Owner, instances, runs), isExclusive) {
			return fmt.Sprintf("waits until group %s has stopped the version that does not share volume %s", m.Owner, m.title())
		}
	}
	if !s.VolumeSets.Has(group) {
		return ""
	}

	instances, runs := s.guestUsers(group)
	for _, m := range s.mountsInUse(group, instances, runs) {
		if slices.ContainsFunc(s.MountsOf(r), func(own VolumeMount) bool { return own.Name == m.Name && !own.Shared }) {
			return fmt.Sprintf("waits until the guests of volume %s have stopped", m.title())
		}
	}
	return ""
}

// checkPrunedOwners refuses the deletion of a group whose guests are still there after an apply's last write.
func (c ApplyDescriptions) checkPrunedOwners(s *State) error {
	for _, ref := range c.Delete {
		if ref.Kind != KindGroup {
			continue
		}
		if err := s.checkKeepsShares(ref.Name, Release{}); err != nil {
			return locate(err, ref)
		}
	}
	return nil
}
