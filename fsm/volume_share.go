package fsm

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// A shared volume has one owner, whose [VolumeSet] is the only record of the data. Who its guests are is derived from
// the releases in use, so no restore can leave a stale list. This file has these relations (ADR 92).

// ownerKey is in the encoded form of each template that mounts a volume as a guest.
const ownerKey = `"owner":`

// VolumeOwners returns the groups whose volumes the template mounts as a guest, sorted.
func (t *Template) VolumeOwners() []string { return ownersOf(t.Volumes) }

func ownersOf(mounts []VolumeMount) (owners []string) {
	for _, m := range mounts {
		if m.IsGuest() {
			owners = append(owners, m.Owner)
		}
	}

	slices.Sort(owners)
	return slices.Compact(owners)
}

// guestMountsOf returns what a release mounts of other groups' volumes. It decodes no template that has no such mount.
func (s *State) guestMountsOf(r Release) []VolumeMount {
	mayHave := table.Of(&s.Templates).RowContains(r.Template, ownerKey) ||
		table.Of(&s.TemplateVersions).RowContains(seqKey(r.Template, uint64(r.Version)), ownerKey)
	if !mayHave {
		return nil
	}
	return s.mountsWhere(r, VolumeMount.IsGuest)
}

func (s *State) mountsWhere(r Release, matches func(VolumeMount) bool) (mounts []VolumeMount) {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil
	}

	for _, m := range t.Volumes {
		if matches(m) {
			mounts = append(mounts, m)
		}
	}
	return mounts
}

// MountsFrom returns what a release of a group mounts of the volumes of an owner, which may be that group.
func (s *State) MountsFrom(owner, group string, r Release) []VolumeMount {
	return s.mountsWhere(r, func(m VolumeMount) bool { return cmp.Or(m.Owner, group) == owner })
}

// MountedSets returns the sets that a release of a group needs: the group's own if it has attached volumes, and then
// those of which it is a guest.
func (s *State) MountedSets(group string, r Release) (sets []*VolumeSet) {
	for _, owner := range append([]string{group}, ownersOf(s.guestMountsOf(r))...) {
		if vs := s.AttachedVolumes(owner); vs != nil {
			sets = append(sets, vs)
		}
	}
	return sets
}

// NeedsVolumes reports whether a group has attached volumes, or is a guest of another group's.
func (s *State) NeedsVolumes(g *Group) bool {
	return s.AttachedVolumes(g.Name) != nil || len(s.guestMountsOf(g.Release())) > 0
}

// GuestsOf returns the groups that mount a volume of an owner in any release that they use, sorted.
func (s *State) GuestsOf(owner string) (guests []string) {
	var releases []Release
	for _, versions := range []*Table[Template]{&s.Templates, &s.TemplateVersions} {
		for row := range table.Of(versions).Containing(ownerKey + `"` + owner + `"`) {
			if t := row.(*Template); slices.Contains(t.VolumeOwners(), owner) {
				releases = append(releases, Release{Template: t.Name, Version: t.Version})
			}
		}
	}
	if len(releases) == 0 {
		return nil
	}

	isGuest := func(r Release) bool { return slices.ContainsFunc(releases, r.SameVersion) }
	for name, g := range s.Groups.All() {
		if name != owner && slices.ContainsFunc(s.releasesInUse(g), isGuest) {
			guests = append(guests, name)
		}
	}
	return guests
}

// OwnersAbove returns the groups of whose volumes a group's release is a guest, directly or through others.
func (s *State) OwnersAbove(group string) []string {
	owners := func(name string) []string {
		g, err := s.livingGroup(name)
		if err != nil {
			return nil
		}
		return ownersOf(s.guestMountsOf(g.Release()))
	}
	return reachable(owners(group), owners)
}

// SharingGroups returns a group and all that shared volumes connect it to, directly or through others. They run on one
// node, and move together.
func (s *State) SharingGroups(group string) []string {
	return reachable([]string{group}, func(name string) (neighbors []string) {
		if s.VolumeSets.Has(name) {
			neighbors = s.GuestsOf(name)
		}
		if g, exists := s.Groups.Get(name); exists {
			for _, r := range s.releasesInUse(g) {
				neighbors = append(neighbors, ownersOf(s.guestMountsOf(r))...)
			}
		}
		return neighbors
	})
}

// reachable returns some names, followed by all others that next leads to.
func reachable(found []string, next func(string) []string) []string {
	for k := 0; k < len(found); k++ {
		for _, name := range next(found[k]) {
			if !slices.Contains(found, name) {
				found = append(found, name)
			}
		}
	}
	return found
}

// ConnectedSets returns the sets with attached volumes of the other [State.SharingGroups] of a group.
func (s *State) ConnectedSets(group string) (sets []*VolumeSet) {
	for _, name := range s.SharingGroups(group)[1:] {
		if vs := s.AttachedVolumes(name); vs != nil {
			sets = append(sets, vs)
		}
	}
	return sets
}

// guestUsers returns the instances and the runs with a node that mount a volume of an owner as guests, and have not ended.
func (s *State) guestUsers(owner string) (instances []*Instance, runs []*Run) {
	for _, guest := range s.GuestsOf(owner) {
		moreInstances, moreRuns := s.usersAmong(guest, owner)
		instances = append(instances, moreInstances...)
		runs = append(runs, moreRuns...)
	}
	return instances, runs
}

// usersAmong returns those of a group's living instances and placed runs that mount a volume of an owner.
func (s *State) usersAmong(group, owner string) (instances []*Instance, runs []*Run) {
	for _, i := range s.InstancesOf(group) {
		if !i.State.Terminal() && s.VolumeSets.Has(owner) && len(s.MountsFrom(owner, group, i.Release())) > 0 {
			instances = append(instances, i)
		}
	}
	for _, r := range s.LivingRuns(group) {
		if r.Node != "" && len(s.MountsFrom(owner, group, r.Release)) > 0 {
			runs = append(runs, r)
		}
	}
	return instances, runs
}

// mountsInUse returns what some instances and runs mount of the volumes of an owner.
func (s *State) mountsInUse(owner string, instances []*Instance, runs []*Run) (mounts []VolumeMount) {
	for _, i := range instances {
		mounts = append(mounts, s.MountsFrom(owner, i.Group, i.Release())...)
	}
	for _, r := range runs {
		mounts = append(mounts, s.MountsFrom(owner, r.Group, r.Release)...)
	}
	return mounts
}

// loseGuests gives up the instances of an owner's guests, because its directories are about to be replaced.
func (tx *Tx) loseGuests(owner, cause string) {
	instances, _ := tx.guestUsers(owner)
	for _, i := range instances {
		tx.loseInstance(i, cause)
	}
}

// MayOverlap reports whether an instance of a release allows another one of its group on all of its volumes.
func (s *State) MayOverlap(r Release) bool {
	t, err := s.TemplateAt(r.Template, r.Version)
	isExclusive := func(m VolumeMount) bool { return !m.Overlap }
	return err == nil && len(t.Volumes) > 0 && !slices.ContainsFunc(t.Volumes, isExclusive)
}

// overlaps reports whether all releases that a group has instances of, or may launch, allow an overlap.
func (s *State) overlaps(g *Group) bool {
	if !s.MayOverlap(g.Release()) {
		return false
	}
	if r := s.ActiveRollout(g.Name); r != nil && !r.From.IsZero() && !s.MayOverlap(r.From) {
		return false
	}

	for _, i := range s.InstancesOf(g.Name) {
		if !i.State.Terminal() && !s.MayOverlap(i.Release()) {
			return false
		}
	}
	return true
}

// leavesDataAsItIs reports whether a release has volumes, and only reads them or is made to run beside other versions.
func (s *State) leavesDataAsItIs(r Release) bool {
	t, err := s.TemplateAt(r.Template, r.Version)
	mayConvert := func(m VolumeMount) bool { return !m.ReadOnly && !m.Overlap }
	return err == nil && len(t.Volumes) > 0 && !slices.ContainsFunc(t.Volumes, mayConvert)
}
