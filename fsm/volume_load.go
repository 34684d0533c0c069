package fsm

import (
	"cmp"
	"slices"
	"time"
)

// loadLease is how long a load that can be rolled back outlives the last [RenewLoads] of its restore.
const loadLease = time.Minute

// VolumeLoad is one attempt to load a dump into new volumes. They get no traffic before [FinishLoad], so until then
// [RollBackLoad] loses no client's write.
//
//	[files, or restore command as a run] ─► instances, not routed ─► FinishLoad
//	                 └──────────────────────────────┴──────────────► RollBackLoad, if there is a fallback
type VolumeLoad struct {
	// Attempt identifies the restore.
	Attempt string `json:"attempt,omitempty"`
	// Volumes are the IDs of the volumes that were created for the load.
	Volumes []string `json:"volumes"`
	// BeforeStart is true if no instance is launched until Run has succeeded.
	BeforeStart bool `json:"beforeStart,omitempty"`
	// Run is the ID of the run of the restore command; 0 if there is none.
	Run int `json:"run,omitempty"`
	// Files is true if the backup has files instead of a dump. No instance is launched until they are Extracted.
	Files     bool `json:"files,omitempty"`
	Extracted bool `json:"extracted,omitempty"`
	// Fallback is the ID of the earlier volumes that serve again if the load fails.
	Fallback string `json:"fallback,omitempty"`
	// Deadline is when the leader rolls back a load with a fallback, or that of a copy.
	Deadline time.Time `json:"deadline,omitzero"`
}

// Fallback returns the volumes that serve again if the set's load fails, or nil. The set may be nil.
func (vs *VolumeSet) Fallback() *EarlierVolumes {
	if vs == nil || vs.Load == nil || vs.Load.Fallback == "" {
		return nil
	}
	return vs.EarlierByID(vs.Load.Fallback)
}

// HasLease reports whether the set has a load that is rolled back at its deadline. The set may be nil.
func (vs *VolumeSet) HasLease() bool {
	return vs.Fallback() != nil || (vs != nil && vs.Load != nil && vs.CopyOf != nil)
}

// IsLoadedBy reports whether the set awaits its dump from an attempt of a restore. The set may be nil.
func (vs *VolumeSet) IsLoadedBy(attempt string) bool {
	return vs != nil && vs.Load != nil && vs.Load.Attempt == attempt
}

// LoadRun returns the run that loads a group's dump before its start, or nil.
func (s *State) LoadRun(group string) *Run {
	vs, exists := s.VolumeSets.Get(group)
	if !exists || vs.Load == nil || vs.Load.Run == 0 {
		return nil
	}

	r, _ := s.Runs.Get(seqKey(group, uint64(vs.Load.Run)))
	return r
}

// IsLoadRun reports whether a run is its group's [State.LoadRun], the only one that may begin during a load.
func (s *State) IsLoadRun(r *Run) bool {
	loading := s.LoadRun(r.Group)
	return loading != nil && loading.ID == r.ID
}

// AwaitsLoadRun reports whether a group launches no instance, because its dump or its files must be loaded first.
func (s *State) AwaitsLoadRun(group string) bool {
	vs := s.AttachedVolumes(group)
	if vs == nil || vs.Load == nil || !vs.Load.BeforeStart {
		return vs.AwaitsFiles()
	}

	r := s.LoadRun(group)
	return r == nil || r.State != RunSucceeded
}

// loadPlan is what a load needs to know of the state before its entry, which may replace the templates.
type loadPlan struct {
	attempt     string
	beforeStart bool
	files       bool
	// node has the live volumes; empty if there are none, or it is down.
	node string
	// replaced are the live volumes; nil if they are not worth returning to.
	replaced *EarlierVolumes
	hasGroup bool
}

func (s *State) planLoad(attempt string, l PlannedLoad) loadPlan {
	p := loadPlan{attempt: attempt, beforeStart: l.BeforeStart, files: l.Files, hasGroup: s.Groups.Has(l.Group)}
	vs, exists := s.VolumeSets.Get(l.Group)
	if !exists {
		return p
	}

	p.replaced = s.asEarlier(vs)
	if s.isUp(vs.Node) {
		p.node = vs.Node
	}
	return p
}

// beginLoad gives a group new volumes on the node of its present ones, and remembers the way back to those.
func (tx *Tx) beginLoad(group, backup string, p loadPlan) *VolumeSet {
	if tx.Level() < LevelSafeguards {
		return tx.renewVolumes(group, backup)
	}

	tx.endLoadRun(group, "another restore has begun")
	vs := tx.renewVolumes(group, backup).clone()
	g, _ := tx.Groups.Get(group)
	t, _ := tx.TemplateAt(g.Template, g.Version) // the group is loadable

	// A drain is the way off a node whose disk has lost the volumes.
	n, isUp := tx.Nodes.Get(p.node)
	if isUp && tx.RunObstacle(g, g.Release(), n) == "" && (p.replaced != nil || n.State == NodeStateReady) {
		vs.bind(p.node)
	}

	load := &VolumeLoad{Attempt: p.attempt, Files: p.files}
	load.BeforeStart = !p.files && (p.beforeStart || t.Backup.RestoreBeforeStart)
	for _, v := range vs.Attached() {
		load.Volumes = append(load.Volumes, v.ID)
	}

	fallback := vs.Fallback() // of an attempt that has not finished
	if remembered := vs.remember(p.replaced); remembered != nil && p.node != "" && p.hasGroup {
		fallback = remembered
	}
	if fallback != nil {
		load.Fallback, load.Deadline = fallback.ID(), tx.Meta.Time.Add(loadLease)
	}

	vs.Load, vs.RolledBack = load, ""
	return tx.storeVolumes(vs)
}

// endLoadRun gives up the run of a load. While the state had it as living, an instance could start beside it, and
// the run would follow the group's links to that instance's volumes.
func (tx *Tx) endLoadRun(group, cause string) {
	switch r := tx.LoadRun(group); {
	case r == nil:
	case r.State.Unclaimed():
		tx.moveRun(r, RunCanceled, cause)
	case r.State.Claimed():
		tx.moveRun(r, RunUnknown, cause)
	}
}

// loadingVolumes returns a copy of a group's set, if an attempt still loads it.
func (s *State) loadingVolumes(group, attempt string) (*VolumeSet, error) {
	vs, _ := s.VolumeSets.Get(group)
	if !vs.IsLoadedBy(attempt) {
		return nil, Errorf(Conflict, "group", short(group), "no longer awaits a dump from this restore")
	}
	return vs.clone(), nil
}

// StartLoadRun runs the restore command of a group that loads its dump before the start. The run is interactive, and
// its creator sends the dump.
type StartLoadRun struct {
	Group   string `json:"group"`
	Attempt string `json:"attempt"`
}

// Name implements [Command].
func (StartLoadRun) Name() string { return "StartLoadRun" }

// Apply implements [Command]; its value is the [*Run]. A load has one run at most: a second would find half of the data.
func (c StartLoadRun) Apply(tx *Tx) (any, error) {
	vs, err := tx.loadingVolumes(c.Group, c.Attempt)
	if err := cmp.Or(err, tx.CheckLoadable(c.Group)); err != nil {
		return nil, err
	}
	if !vs.Load.BeforeStart || vs.Load.Run != 0 {
		return nil, Errorf(Conflict, "group", c.Group, "does not await a restore command before its start")
	}

	g, _ := tx.Groups.Get(c.Group)
	t, _ := tx.TemplateAt(g.Template, g.Version)
	spec := RunSpec{Command: t.Backup.Restore, Timeout: t.Backup.Timeout}
	run, err := StartRun{Group: c.Group, RunSpec: spec, Interactive: true}.Apply(tx)
	if err != nil {
		return nil, err
	}

	vs.Load.Run = run.(*Run).ID
	tx.storeVolumes(vs)
	return run, nil
}

// RenewLoads says that a restore is still at work, so that the leader does not roll back its loads.
type RenewLoads struct {
	Attempt string `json:"attempt"`
}

// Name implements [Command].
func (RenewLoads) Name() string { return "RenewLoads" }

// Apply implements [Command]; it has no value.
func (c RenewLoads) Apply(tx *Tx) (any, error) {
	for _, vs := range collect(tx.VolumeSets.All()) {
		if vs.IsLoadedBy(c.Attempt) && vs.HasLease() {
			vs = vs.clone()
			vs.Load.Deadline = tx.Meta.Time.Add(loadLease)
			tx.storeVolumes(vs)
		}
	}
	return nil, nil
}

// RollBackLoad gives up a load, and lets the volumes that it was to replace serve again, with their version. What was
// loaded is deleted: no client has written to it, and it may have filled the disk. It stays as a retired copy if the
// group has a fixed port, which clients reach without a proxy. A group that [CreateCopy] has made is deleted.
type RollBackLoad struct {
	Group   string `json:"group"`
	Attempt string `json:"attempt"`
	// Expired has the command refused before the load's deadline.
	Expired bool `json:"expired,omitempty"`
}

// Name implements [Command].
func (RollBackLoad) Name() string { return "RollBackLoad" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c RollBackLoad) Apply(tx *Tx) (any, error) {
	vs, err := tx.loadingVolumes(c.Group, c.Attempt)
	if err != nil {
		return nil, err
	}

	switch {
	case !vs.HasLease():
		return nil, Errorf(Conflict, "group", c.Group, "has no earlier volumes to roll back to")
	case c.Expired && tx.Meta.Time.Before(vs.Load.Deadline):
		return nil, Errorf(Conflict, "group", c.Group, "is still being restored")
	}

	why := "its dump was not loaded"
	if c.Expired {
		why = "the restoring node has stopped responding"
	}
	tx.recordVolume(c.Group, "the restore of backup %s was rolled back, because %s", vs.Loading, why)
	if vs.CopyOf != nil {
		return tx.deleteCopy(vs)
	}
	return tx.rollBackLoad(vs), nil
}

// rollBackLoad ends the load of a set that has a fallback, and that the caller owns.
func (tx *Tx) rollBackLoad(vs *VolumeSet) *VolumeSet {
	const cause = "a restore was rolled back"

	var unwritten []string
	if g, exists := tx.Groups.Get(vs.Group); exists && len(tx.FixedPorts(g)) == 0 { // without the group, its ports are unknown
		unwritten = vs.Load.Volumes
	}

	fallback := vs.Fallback()
	vs.RolledBack = vs.Loading
	tx.reinstate(vs, *fallback, cause)
	for k, retired := range vs.Copies {
		if slices.Contains(unwritten, retired.ID) && tx.Nodes.Has(retired.Node) {
			vs.Copies[k].Deleting = true
		}
	}
	return tx.startOnEarlier(vs, *fallback, cause)
}

// checkNoFallback refuses what would take the way back from a restore that is under way.
func (vs *VolumeSet) checkNoFallback() error {
	if vs.Fallback() == nil {
		return nil
	}
	return Errorf(Conflict, "group", vs.Group, "is being restored, and returns to its earlier volumes if that fails").
		WithHint("wait for the restore, or interrupt it; one that has died is rolled back within %s", loadLease)
}
