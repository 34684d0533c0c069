package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// The members of a set copy the newest data that any of them has. So older data can return to one member only while no other
// member has data. A deleted member counts too, because the next apply attaches its volumes again.

// SetName identifies a set. The zero value stands for no set.
type SetName struct {
	Project string `json:"project"`
	Name    string `json:"name"`
}

func (g *Group) setName() SetName {
	if g.Set == "" {
		return SetName{}
	}
	return SetName{Project: g.Project, Name: g.Set}
}

// setOf returns the set of a group, or else the set that its volumes remember.
func (s *State) setOf(group string) (set SetName) {
	if g, exists := s.Groups.Get(group); exists {
		set = g.setName()
	}
	if vs, exists := s.VolumeSets.Get(group); exists {
		set = cmp.Or(set, vs.FormerSet)
	}
	return set
}

// rememberSet records the set of a group with its volumes. It is for a group that is removed, or that a restore takes out of its set.
func (tx *Tx) rememberSet(g *Group) {
	vs, exists := tx.VolumeSets.Get(g.Name)
	if exists && g.Set != "" {
		tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.FormerSet = g.setName() })
	}
}

// setsAcross returns the sets that a group is in before and after a restore, which leads to the state next.
func (s *State) setsAcross(next *State, group string) []SetName {
	sets := []SetName{s.setOf(group)}
	if g, exists := next.Groups.Get(group); exists {
		sets = append(sets, g.setName())
	}
	return slices.DeleteFunc(sets, func(set SetName) bool { return set.Name == "" })
}

// memberWithData returns the volumes of a member that would overwrite older data of a group, and the name of their set;
// nil if there is none. The members in replaced get older data too, and do not count.
func (s *State) memberWithData(next *State, group string, replaced []string) (*VolumeSet, string) {
	for _, set := range s.setsAcross(next, group) {
		for other, vs := range s.VolumeSets.All() {
			mayHaveData := vs.DataID() != "" || vs.Node != "" // a member that was just launched will copy the present data
			if mayHaveData && !slices.Contains(replaced, other) && slices.Contains(s.setsAcross(next, other), set) {
				return vs, set.Name
			}
		}
	}
	return nil, ""
}

// CheckSetsOfRestore refuses to restore the volumes of some groups while another member of their sets has data.
// next is the state after the restore.
func (s *State) CheckSetsOfRestore(next *State, groups []string) error {
	for _, group := range groups {
		if vs, set := s.memberWithData(next, group, groups); vs != nil {
			return Errorf(Conflict, "group", group, "cannot be restored while member %s of set %s has data, which would overwrite it", vs.Group, set).
				WithHint("try the file first with `paceline backup drill`; then remove each other member, as in %s; restore; and apply them again", s.removalOf(vs))
		}
	}
	return nil
}

// checkSetOfRevert refuses to revert the volumes of a group while another member of its set has data.
func (s *State) checkSetOfRevert(group string) error {
	if vs, set := s.memberWithData(s, group, []string{group}); vs != nil {
		return Errorf(Conflict, "group", group, "cannot revert while member %s of set %s has data, which would overwrite the earlier volumes", vs.Group, set).
			WithHint("save a backup; then remove each other member, as in %s; revert; and apply them again", s.removalOf(vs))
	}
	return nil
}

// removalOf returns the commands that delete a member and its data.
func (s *State) removalOf(vs *VolumeSet) string {
	commands := fmt.Sprintf("`paceline volume delete %s`", vs.Title(vs.Volumes[0].Name))
	if s.Groups.Has(vs.Group) {
		commands = fmt.Sprintf("`paceline group delete %s --wait` and %s", vs.Group, commands)
	}
	return commands
}

// loadingMember returns another member of a group's set that awaits a dump, or "". Until it has that, the others would
// found a new, empty database.
func (s *State) loadingMember(group string) string {
	g, exists := s.Groups.Get(group)
	if !exists {
		return ""
	}

	for _, other := range s.OtherMembers(g) {
		if s.IsLoading(other.Name) {
			return other.Name
		}
	}
	return ""
}
