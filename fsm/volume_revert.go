package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// EarlierVolumes are volumes that a restore or a revert has replaced, and that their group can return to. Their
// directories are among the set's copies; the entry ends with any of them.
type EarlierVolumes struct {
	Node    string   `json:"node"`
	Volumes []Volume `json:"volumes"`
	// Template is the version that was last healthy on them; nil if that is unknown. It is a copy, because a restore
	// may replace all templates.
	Template *Template `json:"template,omitempty"`
	// Secrets has the [SecretHash] of each secret that this version had. The data may be encrypted with one.
	Secrets map[string]string `json:"secrets,omitempty"`
	// Guests has a hash of the settings with which each writing guest was last healthy on them.
	Guests map[string]string `json:"guests,omitempty"`
	// ImageUser is that of the set when it had them.
	ImageUser bool `json:"imageUser,omitempty"`
}

// ID identifies the entry by its first volume.
func (e *EarlierVolumes) ID() string { return e.Volumes[0].ID }

// Has reports whether a copy is one of the entry's directories.
func (e *EarlierVolumes) Has(c VolumeCopy) bool {
	return c.Node == e.Node && slices.ContainsFunc(e.Volumes, func(v Volume) bool { return v.ID == c.ID && v.Generation == c.Generation })
}

// EarlierByID returns the entry that has a volume with an ID, or the newest one for ""; nil if there is none.
func (vs *VolumeSet) EarlierByID(id string) *EarlierVolumes {
	for _, e := range slices.Backward(vs.Earlier) {
		if id == "" || slices.ContainsFunc(e.Volumes, func(v Volume) bool { return v.ID == id }) {
			return &e
		}
	}
	return nil
}

// asEarlier describes the present volumes of a set; nil if they have never served, or are not whole.
func (s *State) asEarlier(vs *VolumeSet) *EarlierVolumes {
	isNotReady := func(v Volume) bool { return v.State != VolumeReady }
	if vs.Loading != "" || slices.ContainsFunc(vs.Attached(), isNotReady) {
		return nil
	}

	e := &EarlierVolumes{Node: vs.Node, Volumes: slices.DeleteFunc(slices.Clone(vs.Volumes), isNotReady), Guests: s.guestVersions(vs), ImageUser: vs.ImageUser}
	if vs.HeldFor != nil {
		e.Template, e.Secrets, e.Guests = vs.HeldFor.Template, vs.HeldFor.Secrets, vs.HeldFor.Guests
		return e
	}

	g, exists := s.Groups.Get(vs.Group)
	if !exists || vs.Held != "" {
		return e
	}

	r := g.Release()
	if s.ActiveRollout(g.Name) != nil {
		r = cmp.Or(s.VolumeUseOf(g.Name).By, vs.Healthy, r)
	}
	e.Template, _ = s.TemplateAt(r.Template, r.Version)
	e.Secrets = s.secretHashes(g.Name, r)
	return e
}

// secretHashes identifies the values of the secrets that a release's instances get; nil if there are none.
func (s *State) secretHashes(group string, r Release) map[string]string {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil || len(t.Secrets) == 0 {
		return nil
	}

	hashes := map[string]string{}
	for _, as := range sortedKeys(t.Secrets) {
		if secret, err := s.SecretFor(&Instance{Group: group, Rollout: r.Rollout}, t.Secrets[as].Secret); err == nil {
			hashes[secret.Name] = SecretHash(secret)
		}
	}
	return hashes
}

// changedSecret returns a secret of which a group would get another value than earlier volumes have had, or "".
func (s *State) changedSecret(g *Group, e EarlierVolumes) string {
	hashes := s.secretHashes(g.Name, g.Release())
	for _, name := range sortedKeys(e.Secrets) {
		if hashes[name] != e.Secrets[name] {
			return name
		}
	}
	return ""
}

// remember adds an entry for those of some volumes that the set no longer has, and returns it. Both may be nil.
func (vs *VolumeSet) remember(replaced *EarlierVolumes) *EarlierVolumes {
	if replaced == nil {
		return nil
	}

	e := *replaced
	e.Volumes = slices.DeleteFunc(slices.Clone(e.Volumes), func(old Volume) bool {
		return slices.ContainsFunc(vs.Volumes, func(v Volume) bool { return v.ID == old.ID })
	})
	if len(e.Volumes) == 0 {
		return nil
	}

	vs.Earlier = append(vs.Earlier, e)
	return &e
}

// forgetLostEarlier drops the entries of which a directory is no longer a copy, or is being deleted.
func (vs *VolumeSet) forgetLostEarlier() {
	vs.Earlier = slices.DeleteFunc(vs.Earlier, func(e EarlierVolumes) bool {
		isKept := func(v Volume) bool {
			return slices.ContainsFunc(vs.Copies, func(c VolumeCopy) bool { return c.ID == v.ID && e.Has(c) && !c.Deleting })
		}
		return slices.ContainsFunc(e.Volumes, func(v Volume) bool { return !isKept(v) })
	})
}

// reinstate makes earlier volumes those of a set that the caller owns, and retires those whose place they take.
// The instance is given up, so that it is never routed again. Its node stops it before anything else starts there.
func (tx *Tx) reinstate(vs *VolumeSet, to EarlierVolumes, cause string) {
	tx.endLoadRun(vs.Group, cause)
	for _, i := range collect(tx.InstancesOf(vs.Group)) {
		if !i.State.Terminal() {
			tx.loseInstance(i, cause)
		}
	}
	tx.loseGuests(vs.Group, "the volumes of group "+vs.Group+" were replaced: "+cause)
	vs.dropMove("the partial copy of a move that was canceled when "+cause, false, tx.Meta.Time)

	var kept []Volume
	for _, v := range vs.Volumes {
		isReplaced := slices.ContainsFunc(to.Volumes, func(e Volume) bool { return e.Name == v.Name })
		isOfLoad := vs.Load != nil && slices.Contains(vs.Load.Volumes, v.ID)
		if isReplaced || isOfLoad || vs.Node != to.Node {
			vs.retire(v, cause, false, tx.Meta.Time)
		} else {
			kept = append(kept, v)
		}
	}

	vs.Node, vs.Volumes, vs.ImageUser = to.Node, nil, to.ImageUser
	for _, v := range to.Volumes {
		v.Reinstated = true
		vs.Volumes = append(vs.Volumes, v)
	}
	vs.Volumes = append(vs.Volumes, kept...)
	vs.Copies = slices.DeleteFunc(vs.Copies, to.Has)

	vs.Loading, vs.Load, vs.Held = "", nil, ""
	vs.Healthy, vs.Prepared, vs.Guests = Release{}, VolumePreparation{}, nil
}

// startOnEarlier stores a set with reinstated volumes, and gives its group their version. If that is impossible, the
// group is held: another version may convert the files. So is one whose secrets or guests have changed.
func (tx *Tx) startOnEarlier(vs *VolumeSet, to EarlierVolumes, cause string) *VolumeSet {
	stored := tx.storeVolumes(vs)
	g, err := tx.livingGroup(vs.Group)
	if err != nil {
		return stored
	}

	g = tx.edit(&tx.State.Groups, g, func(g *Group) { g.RetriedAt = tx.Meta.Time }) // failures on other data hold no launch back
	err = tx.returnToVersion(g, to.Template, cause)

	g, _ = tx.Groups.Get(g.Name)
	stored, _ = tx.VolumeSets.Get(g.Name)
	return tx.edit(&tx.State.VolumeSets, stored, func(vs *VolumeSet) {
		if err != nil {
			vs.Held = truncateReason(fmt.Sprintf("%s, but the version that last ran on its volumes cannot start: %v", cause, err))
			vs.HeldFor = &to
			return
		}

		vs.Healthy = g.Release()
		if name := tx.changedGuest(g.Name, to); name != "" {
			vs.Held = truncateReason(fmt.Sprintf("%s, but its guest %s has another version than when these volumes last served", cause, name))
			vs.HeldFor = &to
		}
		if name := tx.changedSecret(g, to); name != "" {
			vs.Held = truncateReason(fmt.Sprintf("%s, but secret %s was replaced since these volumes last served, and their data may need its earlier value", cause, name))
			vs.HeldFor = &to
		}
	})
}

// returnToVersion gives a group a version with the settings of an earlier one. Its runFirst is not repeated, and the
// rollout has no version to fall back to.
func (tx *Tx) returnToVersion(g *Group, earlier *Template, cause string) error {
	if earlier == nil {
		return Errorf(NotFound, "", "", "it is not known")
	}

	vs, _ := tx.VolumeSets.Get(g.Name)
	for _, m := range earlier.Volumes {
		if !m.IsGuest() && vs.indexOf(m.Name) < 0 {
			return errNoVolume(vs.Title(m.Name))
		}
	}

	t, err := tx.versionLike(earlier, g)
	if err != nil {
		return err
	}
	to := Release{Template: t.Name, Version: t.Version}
	if err := cmp.Or(tx.checkLaunchable(to), tx.checkRelease(g, to)); err != nil {
		return err
	}
	if err := tx.attachVolumes(g, to, true); err != nil {
		return err
	}
	if to.SameVersion(g.Release()) {
		return nil
	}

	ports := tx.portsOf(g.Name)
	tx.giveRelease(g, tx.beginRollout(g, Rollout{To: to, Reason: cause}).To)
	return tx.checkNewPorts(ports)
}

// versionLike returns a version with the settings of a template, preferably that of a group. It writes one if there is none.
func (tx *Tx) versionLike(earlier *Template, g *Group) (*Template, error) {
	for _, version := range []int{g.Version, earlier.Version} {
		t, err := tx.TemplateAt(earlier.Name, version)
		if err == nil && t.sameSpec(earlier) {
			return t, nil
		}
	}

	t := *earlier
	t.Revision = 0
	return PutTemplate{Template: t}.put(tx)
}

// RevertVolumes returns a group to volumes that a restore has replaced, and to their version. Its present volumes are
// kept, so that another revert undoes this one.
type RevertVolumes struct {
	Group string `json:"group"`
	// ID is that of one of the earlier volumes; empty for those that were replaced last.
	ID         string  `json:"id,omitempty"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (RevertVolumes) Name() string { return "RevertVolumes" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c RevertVolumes) Apply(tx *Tx) (any, error) {
	const cause = "its volumes were reverted"

	vs, err := tx.volumesToChange(c.Group)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRevision("volume of group", c.Group, c.IfRevision, vs.Revision); err != nil {
		return nil, err
	}
	to, err := tx.RevertTarget(c.Group, c.ID)
	if err != nil {
		return nil, err
	}

	present := tx.asEarlier(vs)
	vs.RolledBack = ""
	tx.recordVolume(c.Group, "%s", tx.byActor(cause, ""))
	tx.reinstate(vs, *to, cause)
	vs.remember(present)
	return tx.startOnEarlier(vs, *to, cause), nil
}

// RevertTarget returns the volumes that [RevertVolumes] would return to, or why it would be refused.
func (s *State) RevertTarget(group, id string) (*EarlierVolumes, error) {
	if _, err := s.livingGroup(group); err != nil {
		return nil, err
	}
	vs, exists := s.VolumeSets.Get(group)
	if !exists || len(vs.Earlier) == 0 {
		return nil, Errorf(NotFound, "group", group, "has no volumes from before a restore").WithHint("see: paceline volume list --group %s", group)
	}

	to := vs.EarlierByID(id)
	switch {
	case to == nil:
		return nil, Errorf(NotFound, "group", group, "cannot revert to a copy with the ID %s", short(id)).WithHint("see: paceline volume list --group %s -o wide", group)
	case vs.Move != nil:
		return nil, errMoving(vs)
	case !s.isUp(to.Node):
		return nil, Errorf(Conflict, "group", group, "has its earlier volumes on node %s, which is down", to.Node).WithHint("start that node")
	}

	if err := cmp.Or(vs.checkNoFallback(), s.checkNotBeingRemoved(to.Node), s.checkNoRunOnVolumes(group)); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.checkSetOfRevert(group), s.checkApart(group, to.Node)); err != nil {
		return nil, err
	}
	return to, nil
}
