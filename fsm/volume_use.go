package fsm

import (
	"slices"
	"strings"
)

// StrategyOf returns the rollout strategy that applies to a group. One with volumes stops its instance first, unless
// they allow an overlap. A member of a set always does.
func (s *State) StrategyOf(g *Group) Update {
	u := g.Strategy()
	if g.Set != "" || (s.NeedsVolumes(g) && !s.overlaps(g)) {
		u.MaxSurge, u.MaxUnavailable = new(0), 1
	}
	return u
}

// UsesVolumes reports whether an instance, or a run in the form of one, mounts a volume.
func (s *State) UsesVolumes(i *Instance) bool { return s.mountsVolumes(i.Group, i.Release()) }

func (s *State) mountsVolumes(group string, r Release) bool {
	return (s.VolumeSets.Has(group) && len(s.MountsOf(r)) > 0) || len(s.guestMountsOf(r)) > 0
}

// VolumeUsers returns the instances that have not terminated and the runs that have a node and have
// not ended, if they mount a volume of a group: its own first, then those of its guests.
func (s *State) VolumeUsers(group string) (instances []*Instance, runs []*Run) {
	instances, runs = s.usersAmong(group, group)
	guestInstances, guestRuns := s.guestUsers(group)
	return append(instances, guestInstances...), append(runs, guestRuns...)
}

// checkUnused refuses while something may write to the volumes of a group.
func (s *State) checkUnused(group string) error {
	instances, _ := s.VolumeUsers(group)
	if len(instances) > 0 {
		return Errorf(Conflict, "group", group, "still has instance %s on its volumes, which is %s on node %s", instances[0].ID, instances[0].State, instances[0].Node).
			WithHint("wait until it has stopped; to stop it: paceline group update %s --min 0 --max 0", instances[0].Group)
	}
	return s.checkNoRunOnVolumes(group)
}

// CheckVolumesUsable says why no instance or run of a release can be placed on a group's volumes now.
// It returns nil for a group and a release without volumes.
func (s *State) CheckVolumesUsable(group string, r Release) error {
	if err := s.CheckMounts(group, r); err != nil {
		return err
	}

	sets := s.MountedSets(group, r)
	for _, vs := range sets {
		if err := vs.checkUsable(); err != nil {
			return err
		}
	}
	if wait := s.SharingWait(group, r); wait != "" {
		return Errorf(Conflict, "group", group, "%s", wait)
	}
	return checkOneNode(group, sets)
}

func (vs *VolumeSet) checkUsable() error {
	for _, v := range vs.Attached() {
		if v.State == VolumeMissing {
			return Errorf(Conflict, "volume", vs.Title(v.Name), "is missing: %s", v.Reason).
				WithHint("see where its copies are: paceline volume get %s", vs.Title(v.Name))
		}
	}
	switch {
	case vs.Held != "":
		return Errorf(Conflict, "group", vs.Group, "is held: %s", vs.Held).
			WithHint("deploy the version that fits the data, or start this one: paceline group restart %s", vs.Group)
	case vs.IsFrozen():
		return errMoving(vs)
	}
	return nil
}

// CheckRunMayUseVolumes is [State.CheckVolumesUsable] for a run, which also waits
// while a move waits for the end of earlier runs.
func (s *State) CheckRunMayUseVolumes(group string, r Release) error {
	for _, vs := range s.MountedSets(group, r) {
		if vs.Move != nil && vs.Move.Phase == MoveWaiting {
			return errMoving(vs)
		}
	}
	return s.CheckVolumesUsable(group, r)
}

// checkVolumeLaunch refuses a launch beside another user of the volumes, and binds pending volumes to its node.
func (tx *Tx) checkVolumeLaunch(c LaunchInstances) error {
	if err := tx.CheckVolumesUsable(c.Group, c.Release); err != nil {
		return err
	}
	if len(tx.MountedSets(c.Group, c.Release)) == 0 || len(c.Launches) == 0 {
		return nil
	}

	g, _ := tx.Groups.Get(c.Group)
	obstacle := tx.AutoRollbackObstacle(c.Group, c.Release)
	if c.Release != g.Release() && obstacle != "" {
		return Errorf(Conflict, "group", c.Group, "cannot fall back to %s: %s", c.Release, obstacle)
	}

	living := len(c.Launches)
	for _, i := range tx.InstancesOf(c.Group) {
		if !i.State.Terminal() {
			living++
		}
	}
	if living > 1 && (!tx.overlaps(g) || !tx.MayOverlap(c.Release)) {
		return Errorf(Conflict, "group", c.Group, "has volumes, and would have %d instances that have not terminated", living)
	}

	for _, l := range c.Launches {
		if err := tx.placeOnVolumes(c.Group, l.Node); err != nil {
			return err
		}
	}
	return nil
}

// placeOnVolumes refuses another node than that of a group's volumes. The first placement chooses it, also for the
// groups that share volumes with this one.
func (tx *Tx) placeOnVolumes(group, node string) error {
	if home := tx.VolumeNode(group); home != "" && home != node {
		return Errorf(Conflict, "group", group, "has its volumes on node %s, not on %s", home, node)
	}

	isPending := func(vs *VolumeSet) bool { return vs.Node == "" }
	if !slices.ContainsFunc(tx.setsOfGroup(group), isPending) {
		return nil
	}
	if err := tx.checkNotBeingRemoved(node); err != nil {
		return err
	}

	for _, name := range tx.SharingGroups(group) {
		if vs := tx.AttachedVolumes(name); vs != nil && isPending(vs) {
			if err := tx.checkApart(name, node); err != nil {
				return err
			}
			vs = vs.clone()
			vs.bind(node)
			tx.storeVolumes(vs)
		}
	}
	return nil
}

// noteHealthyOnVolumes remembers the release of an instance that is healthy on its group's volumes.
func (tx *Tx) noteHealthyOnVolumes(id string) {
	if tx.VolumeSets.Len() == 0 {
		return
	}
	tx.noteStartedOnVolumes(id)

	i, exists := tx.Instances.Get(id)
	if !exists || i.Health != Healthy {
		return
	}

	tx.noteHealthyGuest(i)

	vs, exists := tx.VolumeSets.Get(i.Group)
	if exists && vs.Healthy != i.Release() && len(tx.MountsOf(i.Release())) > 0 {
		tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.Healthy = i.Release() })
	}
}

// VolumeReport is what a node has found out about one directory.
type VolumeReport struct {
	Group      string `json:"group"`
	ID         string `json:"id"`
	Generation int64  `json:"generation"`
	// Problem says why the directory cannot be used; empty if it is there, synced, and has this identity.
	Problem string `json:"problem,omitempty"`
	// Deleted says that a copy which was to be deleted is gone.
	Deleted bool `json:"deleted,omitempty"`
}

// ReportVolumes records what a node has found on its disk. Reports about other nodes' volumes and
// other generations are skipped: they come from a node that has not seen the newest state yet.
type ReportVolumes struct {
	Node            string         `json:"node"`
	NodeIncarnation uint64         `json:"nodeIncarnation"`
	Reports         []VolumeReport `json:"reports"`
}

// Name implements [Command].
func (ReportVolumes) Name() string { return "ReportVolumes" }

// Apply implements [Command]; it has no value.
func (c ReportVolumes) Apply(tx *Tx) (any, error) {
	if err := tx.checkIncarnation(c.Node, c.NodeIncarnation); err != nil {
		return nil, err
	}

	for _, r := range c.Reports {
		vs, exists := tx.VolumeSets.Get(r.Group)
		switch {
		case !exists:
		case r.Deleted:
			tx.forgetCopy(vs.clone(), c.Node, r)
		case vs.Node == c.Node:
			tx.reportVolume(vs.clone(), r)
		}
	}
	return nil, nil
}

func (s *State) checkIncarnation(node string, incarnation uint64) error {
	n, err := s.Nodes.Lookup(node)
	if err == nil && n.Incarnation != incarnation {
		return Errorf(Conflict, "node", node, "has restarted since this report")
	}
	return err
}

func (tx *Tx) forgetCopy(vs *VolumeSet, node string, r VolumeReport) {
	k := slices.IndexFunc(vs.Copies, func(c VolumeCopy) bool {
		return c.Deleting && c.Node == node && c.ID == r.ID && c.Generation == r.Generation
	})
	if k >= 0 {
		vs.Copies = slices.Delete(vs.Copies, k, k+1)
		tx.storeVolumes(vs)
	}
}

func (tx *Tx) reportVolume(vs *VolumeSet, r VolumeReport) {
	k := slices.IndexFunc(vs.Volumes, func(v Volume) bool { return v.ID == r.ID && v.Generation == r.Generation })
	if k < 0 || vs.Volumes[k].Unconfirmed {
		return
	}

	v, before := &vs.Volumes[k], vs.Volumes[k]
	v.State, v.Reason = VolumeReady, truncateReason(r.Problem)
	if r.Problem != "" {
		v.State = VolumeMissing
		vs.failMove("volume " + vs.Title(v.Name) + " is missing")
	}
	if *v == before {
		return
	}

	if v.State != before.State {
		tx.recordVolume(vs.Group, "volume %s is %s on node %s", vs.Title(v.Name), v.State, vs.Node)
	}
	tx.storeVolumes(vs)
}

// ReportPrepared records that the node of a group's volumes has fetched the program of a release,
// or has failed to. A rollout stops the running instance only after a success.
type ReportPrepared struct {
	Node            string `json:"node"`
	NodeIncarnation uint64 `json:"nodeIncarnation"`
	Group           string `json:"group"`
	VolumePreparation
}

// Name implements [Command].
func (ReportPrepared) Name() string { return "ReportPrepared" }

// Apply implements [Command]; it has no value. A report about another release than the group's changes nothing.
func (c ReportPrepared) Apply(tx *Tx) (any, error) {
	if err := tx.checkIncarnation(c.Node, c.NodeIncarnation); err != nil {
		return nil, err
	}

	prepared := VolumePreparation{Release: c.Release, Error: truncateReason(c.Error)}
	g, exists := tx.Groups.Get(c.Group)
	sets := tx.MountedSets(c.Group, c.Release)
	if !exists || g.Release() != c.Release || len(sets) == 0 || sets[0].Node != c.Node {
		return nil, nil
	}

	switch vs := sets[0]; {
	case vs.Group != c.Group:
		guest := vs.guest(c.Group)
		guest.Prepared, guest.Node = prepared, c.Node
		tx.storeGuest(vs, guest)
	case vs.Prepared != prepared:
		tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.Prepared = prepared })
	}
	return nil, nil
}

// truncateReason cuts a text to what the state keeps, at the end of a character.
func truncateReason(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxReason)], "")
}
