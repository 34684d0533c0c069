package fsm

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// ImageReport is what the nodes know of the container image of a group.
type ImageReport struct {
	// Known is false if the group runs no containers, or no node has inspected its image yet.
	Known bool `json:"known"`
	// UnmountedVolumes are the paths that the image declares as a VOLUME, and at which the group mounts nothing, except the
	// temporary ones.
	UnmountedVolumes []string `json:"unmountedVolumes,omitempty"`
	// BlocksLaunch is true if no instance starts because of them. Otherwise their files are deleted with each container.
	BlocksLaunch bool `json:"blocksLaunch,omitempty"`
	// AddedVolumes are the VOLUME paths at which the request gives the group a volume that it does not name itself.
	AddedVolumes []string `json:"addedVolumes,omitempty"`
	// IgnoredHealthCheck is true if the image has a HEALTHCHECK, and the template has neither a health check nor
	// container.imageDefaults.
	IgnoredHealthCheck bool `json:"ignoredHealthCheck,omitempty"`
}

// VolumeChanges says in sentences how the volumes of a group differ from those in an earlier state: which are
// new and empty, which bring their data back, and which are detached or mounted elsewhere.
func (s *State) VolumeChanges(earlier *State, group string) []string {
	before, _ := earlier.VolumeSets.Get(group)
	after, _ := s.VolumeSets.Get(group)
	return after.changesSince(before, earlier.Groups.Has(group))
}

// changesSince is [State.VolumeChanges] for two sets, which may be nil. existed says that the group is not new.
func (vs *VolumeSet) changesSince(before *VolumeSet, existed bool) (list []string) {
	if vs == nil {
		return nil
	}
	say := func(v Volume, format string, args ...any) {
		list = append(list, "volume "+vs.Title(v.Name)+" "+frozen.Sprintf(format, args...))
	}

	for _, v := range vs.Volumes {
		old, isKnown := before.Volume(v.Name)
		switch {
		case !v.Attached && old.Attached:
			say(v, "is detached; its data is kept until: paceline volume delete %s", vs.Title(v.Name))
		case !v.Attached:
		case !isKnown && existed:
			say(v, "is new and empty; files that earlier instances wrote are not copied into it")
		case !isKnown:
			say(v, "is new and empty")
		case old.MayHaveData() && (!existed || !old.Attached):
			say(v, "is attached again, with its data on node %s", vs.Node)
		case v.Path != old.Path:
			const ofProcess = "$PACELINE_VOLUMES"
			say(v, "keeps its data, and is mounted at %s instead of %s", cmp.Or(v.Path, ofProcess), cmp.Or(old.Path, ofProcess))
		}
	}

	if existed && before != nil && before.Held != "" && vs.Held == "" {
		list = append(list, "the hold after the restore ends, and this version starts on the data")
	}
	return list
}

// explainVolumes says what a write has done to the volumes of a group. old is nil for a new group. A group
// without volumes adds nothing to the hash.
func (i *PlanItem) explainVolumes(s *State, old *Group, before *VolumeSet) {
	after, _ := s.VolumeSets.Get(i.Name)
	if after == nil || i.Result == PlanUnchanged {
		return
	}
	i.Consequences = append(i.Consequences, after.changesSince(before, old != nil)...)

	g, _ := s.Groups.Get(i.Name)
	isRollout := old != nil && !old.Release().SameVersion(g.Release())
	for _, v := range after.Attached() {
		// The ID of a new volume depends on the time, so only that of an existing one is a fact.
		was, _ := before.Volume(v.Name)
		i.facts = append(i.facts, v.Name, v.Path)
		if was.MayHaveData() {
			i.facts = append(i.facts, was.ID)
		}

		if isRollout && was.Attached && was.Path == v.Path && was.MayHaveData() {
			i.say("volume %s keeps its data on node %s", after.Title(v.Name), after.Node)
		}
	}

	switch {
	case !isRollout || len(after.Attached()) == 0 || old.Desired == 0:
	case g.Set != "":
		i.say("is updated in turn with the other members of set %s", g.Set)
	default:
		i.say("is down from the stop of its instance until the next one is healthy")
	}
}

// explainVolumesOfDeleted says what becomes of the volumes of a deleted group: they stay, unless it is a copy.
func (i *PlanItem) explainVolumesOfDeleted(s *State) {
	vs, exists := s.VolumeSets.Get(i.Name)
	if !exists {
		return
	}

	for _, v := range vs.Volumes {
		if vs.CopyOf != nil {
			i.say("volume %s is DELETED with the group, which is a copy from a backup", vs.Title(v.Name))
		} else {
			i.say("volume %s is kept until: paceline volume delete %[1]s", vs.Title(v.Name))
		}
	}
}

// changedVolumesSince reports whether the command has written a set of volumes after a number of changes.
func (tx *Tx) changedVolumesSince(mark int) bool {
	return slices.ContainsFunc(tx.changes[mark:], func(c Change) bool { return c.Table == TableVolumeSets })
}
