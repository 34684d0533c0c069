package fsm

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

// SetOf returns the set of a group. For a deleted group whose volumes are left, it returns the set that the group was in.
func (s *State) SetOf(group string) SetName {
	if g, exists := s.Groups.Get(group); exists {
		return g.setName()
	}
	if vs, exists := s.VolumeSets.Get(group); exists {
		return vs.FormerSet
	}
	return SetName{}
}

// rememberSet records the set of a group that is gone with the volumes that it leaves.
func (tx *Tx) rememberSet(g *Group) {
	vs, exists := tx.VolumeSets.Get(g.Name)
	if exists && vs.FormerSet != g.setName() {
		edit(tx, &tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.FormerSet = g.setName() })
	}
}

// checkNoMemberHasData refuses to give a member older data while another member has data, which would overwrite it.
func (s *State) checkNoMemberHasData(g *Group) error {
	if g.Set == "" {
		return nil
	}

	for other, vs := range s.VolumeSets.All() {
		if other != g.Name && s.SetOf(other) == g.setName() && vs.DataID() != "" {
			return Errorf(Conflict, "group", g.Name, "cannot revert while member %s of set %s has data, which would overwrite the earlier volumes", other, g.Set).
				WithHint("save a backup, and delete the other members and their volumes first; then apply them again")
		}
	}
	return nil
}
