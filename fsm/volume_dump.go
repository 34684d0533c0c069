package fsm

import (
	"cmp"
	"slices"
	"time"
)

// BackupCommands put the volumes of a group into backups. Unless RestoreBeforeStart is set, both commands run inside
// the group's instance, as `paceline exec` would run them.
type BackupCommands struct {
	// Dump writes a consistent copy of the data to standard output, and exits with status 0.
	Dump []string `json:"dump"`
	// Restore reads that copy from standard input, and exits with status 0. It runs in a healthy instance that has
	// started on empty volumes, and that is restarted afterwards.
	Restore []string `json:"restore"`
	// RestoreBeforeStart runs the restore command on its own, on empty volumes, before any instance starts. It is for
	// a command that writes the program's files.
	RestoreBeforeStart bool `json:"restoreBeforeStart,omitempty"`
	// Timeout is how long each command may run; 1h by default, 24h at most.
	Timeout Duration `json:"timeout,omitzero"`
}

// TimeoutOrDefault returns how long each command may run.
func (b *BackupCommands) TimeoutOrDefault() time.Duration {
	return b.Timeout.Or(defaultRunTimeout).Std()
}

func (t *Template) validateBackup(f *fieldErrors) {
	if t.Backup == nil {
		return
	}
	f.check(slices.ContainsFunc(t.Volumes, func(m VolumeMount) bool { return !m.IsGuest() }), "backup", "needs a volume")
	f.span("backup.timeout", t.Backup.Timeout, maxRunTimeout)

	check := func(field string, command []string) {
		var found fieldErrors
		RunSpec{Command: command}.validate(&found, "", t)
		for _, e := range found.list {
			f.add(field, "%s", e.Message)
		}
	}
	check("backup.dump", t.Backup.Dump)
	check("backup.restore", t.Backup.Restore)
}

// DataID identifies the data of a set, which may be nil; "" if it has none.
func (vs *VolumeSet) DataID() string {
	if vs == nil {
		return ""
	}

	for _, v := range vs.Volumes {
		if v.MayHaveData() {
			return v.ID
		}
	}
	return ""
}

// LoadID identifies the volumes that a dump is loaded into. The set may be nil.
func (vs *VolumeSet) LoadID() string {
	attached := vs.Attached()
	if len(attached) == 0 {
		return ""
	}
	return attached[0].ID
}

// IsLoading reports whether a group's volumes await their dump.
func (s *State) IsLoading(group string) bool {
	vs := s.AttachedVolumes(group)
	return vs != nil && vs.Loading != ""
}

// LinkedGroups returns the groups that a group starts after, links or whose volumes it mounts, directly or through others,
// in any version that it uses.
func (s *State) LinkedGroups(group string) []string {
	found := []string{group}
	for k := 0; k < len(found); k++ {
		g, exists := s.Groups.Get(found[k])
		if !exists {
			continue
		}

		needed := g.dependencies()
		for _, r := range s.releasesInUse(g) {
			needed = slices.Concat(needed, s.linksOf(r), s.volumeOwnersOf(r))
		}
		for _, name := range needed {
			if !slices.Contains(found, name) {
				found = append(found, name)
			}
		}
	}
	return found[1:]
}

// AwaitedDump returns a linked group, or another member of its set, whose dump must be loaded before a group launches an
// instance, or "". A group that awaits a dump of its own launches anyway, or two that link each other would wait for ever.
func (s *State) AwaitedDump(group string) string {
	_, isAnyLoading := find(&s.VolumeSets, func(vs *VolumeSet) bool { return vs.Loading != "" })
	if !isAnyLoading || s.IsLoading(group) {
		return ""
	}

	for _, linked := range s.LinkedGroups(group) {
		if s.IsLoading(linked) {
			return linked
		}
	}
	return s.loadingMember(group)
}

// checkDumpsLoaded refuses a launch of a group, or a run, that would find an empty or half-loaded database.
func (s *State) checkDumpsLoaded(group string, isRun bool) error {
	awaited := s.AwaitedDump(group)
	if (isRun && s.IsLoading(group)) || s.AwaitsLoadRun(group) {
		awaited = group
	}
	if awaited == "" {
		return nil
	}
	return Errorf(Conflict, "group", group, "waits until the dump of group %s is loaded", awaited).WithHint("see: paceline status")
}

// CheckLoadable refuses a group that cannot load a dump.
func (s *State) CheckLoadable(group string) error {
	g, err := s.livingGroup(group)
	if err != nil {
		return err
	}

	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil || t.Backup == nil {
		return Errorf(Conflict, "group", group, "has no restore command to load its dump with").WithHint("add backup.restore to template %s", g.Template)
	}
	if g.Desired == 0 {
		return Errorf(Conflict, "group", group, "has no instance to load its dump into").WithHint("start one: paceline group update %s --min 1 --max 1", group)
	}
	if g.Wanted() == 0 {
		return Errorf(Conflict, "group", group, "has completed, so it has no instance to load its dump into").WithHint("start one: paceline group restart %s", group)
	}
	return nil
}

// checkRenewable refuses to replace volumes that a run uses, or whose directories could not be listed as retired.
func (s *State) checkRenewable(group string) error {
	vs, exists := s.VolumeSets.Get(group)
	if !exists {
		return nil
	}
	return cmp.Or(s.checkNotCopy(group), s.checkNoRunOnVolumes(group), vs.checkCopyLimit())
}

func (s *State) checkNoRunOnVolumes(group string) error {
	_, runs := s.VolumeUsers(group)
	if len(runs) == 0 {
		return nil
	}
	return Errorf(Conflict, "group", group, "still has %s on its volumes", runs[0].Title()).WithHint("%s", runs[0].stopHint())
}

// renewVolumes gives a loadable group new, empty volumes that await the dump of a backup. The old directories are
// retired, not deleted.
func (tx *Tx) renewVolumes(group, backup string) *VolumeSet {
	g, _ := tx.Groups.Get(group)
	for _, i := range collect(tx.InstancesOf(group)) {
		if !i.State.Terminal() {
			tx.loseInstance(i, "its volumes were replaced by a restore")
		}
	}

	tx.loseGuests(group, "the volumes of group "+group+" were replaced by a restore")

	vs := &VolumeSet{Group: group}
	if old, exists := tx.VolumeSets.Get(group); exists {
		vs = old.clone()
	}
	vs.dropMove("the partial copy of a move that a restore has canceled", false, tx.Meta.Time)

	mounts := tx.MountsOf(g.Release())
	var kept []Volume
	for _, v := range vs.Volumes {
		isMounted := slices.ContainsFunc(mounts, func(m VolumeMount) bool { return m.Name == v.Name })
		if isMounted || !tx.isUp(vs.Node) {
			vs.retire(v, "replaced by a restore", vs.isPartial(v) && tx.Nodes.Has(vs.Node), tx.Meta.Time)
			continue
		}
		v.Attached = false
		kept = append(kept, v)
	}

	// After the restore of a snapshot, the group may be older than its data and the backups of that.
	vs.ImageUser = g.ImageUser || tx.KeepsImageUser(group)
	vs.Volumes = kept
	for _, m := range mounts {
		v := tx.newVolume(group, m.Name)
		v.Attached, v.Path = true, m.Path
		vs.Volumes = append(vs.Volumes, v)
	}

	vs.KeepsOwners = vs.KeepsOwners || tx.hasOwnUser(g, g.Release())
	vs.Template, vs.Loading, vs.Held = g.Template, backup, ""
	vs.Healthy, vs.Prepared, vs.Guests = Release{}, VolumePreparation{}, nil
	tx.recordVolume(group, "it has new volumes, which await the dump of backup %s", backup)
	return tx.storeVolumes(vs)
}

// markLoadingInstances makes the living instances of a group agree with its volumes on whether they may be routed.
func (tx *Tx) markLoadingInstances(group string) {
	isLoading := tx.IsLoading(group)
	for _, i := range collect(tx.InstancesOf(group)) {
		if !i.State.Terminal() && i.Loading != isLoading {
			tx.edit(&tx.State.Instances, i, func(i *Instance) { i.Loading = isLoading })
		}
	}
}

// ResetLoad gives a group that awaits a dump new, empty volumes once more: an earlier attempt may have loaded a part.
type ResetLoad struct {
	Group  string `json:"group"`
	Backup string `json:"backup"`
	// Attempt, BeforeStart and Files become those of the [VolumeLoad]. They are used from [LevelSafeguards] on.
	Attempt     string `json:"attempt,omitempty"`
	BeforeStart bool   `json:"beforeStart,omitempty"`
	Files       bool   `json:"files,omitempty"`
}

// Name implements [Command].
func (ResetLoad) Name() string { return "ResetLoad" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c ResetLoad) Apply(tx *Tx) (any, error) {
	if !tx.IsLoading(c.Group) || tx.AttachedVolumes(c.Group).Loading != c.Backup {
		return nil, Errorf(Conflict, "group", short(c.Group), "does not await a dump of this backup")
	}
	if err := tx.CheckLoadableAs(c.Group, c.Files); err != nil {
		return nil, err
	}
	if err := tx.checkRenewable(c.Group); err != nil {
		return nil, err
	}

	plan := tx.planLoad(c.Attempt, PlannedLoad{Group: c.Group, BeforeStart: c.BeforeStart, Files: c.Files})
	return tx.beginLoad(c.Group, c.Backup, plan), nil
}

// FinishLoad routes a group whose dump was loaded, and lets the groups that link it start. A group whose files are given
// up starts on empty volumes, not on a part of them.
type FinishLoad struct {
	Group string `json:"group"`
	// Volumes is the [VolumeSet.LoadID] that was loaded; empty if a user gives up the dump.
	Volumes string `json:"volumes,omitempty"`
	// Instance, if given, is the one whose data was checked, and must still be healthy. It is used from [LevelSafeguards] on.
	Instance string `json:"instance,omitempty"`
}

// Name implements [Command].
func (FinishLoad) Name() string { return "FinishLoad" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c FinishLoad) Apply(tx *Tx) (any, error) {
	vs, exists := tx.VolumeSets.Get(c.Group)
	checked, _ := tx.Instances.Get(c.Instance)
	switch {
	case !exists || vs.Loading == "":
		return nil, Errorf(Conflict, "group", short(c.Group), "does not await a dump")
	case c.Volumes != "" && c.Volumes != vs.LoadID():
		return nil, Errorf(Conflict, "group", c.Group, "has other volumes than those that were loaded").WithHint("another restore has begun; wait for it")
	case c.Volumes != "" && vs.AwaitsFiles():
		return nil, Errorf(Conflict, "group", c.Group, "still awaits its files")
	case c.Instance != "" && (checked == nil || !checked.Serves()):
		return nil, Errorf(Conflict, "instance", short(c.Instance), "is no longer healthy on the loaded data")
	case c.Volumes == "":
		tx.recordVolume(c.Group, "%s", tx.byActor("the dump of backup "+vs.Loading+" was skipped", ""))
	default:
		tx.recordVolume(c.Group, "the dump of backup %s was loaded", vs.Loading)
	}

	if vs.CopyOf != nil && vs.CopyOf.Drill { // in this entry, or a node that dies now would leave it behind
		return tx.deleteCopy(vs.clone())
	}

	tx.endLoadRun(c.Group, "its dump was skipped")
	if vs.AwaitsFiles() {
		vs = vs.clone()
		tx.dropPartialFiles(vs)
		vs = tx.storeVolumes(vs)
	}
	vs = tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.Loading, vs.Load = "", nil })
	tx.markLoadingInstances(c.Group)
	return vs, nil
}
