package fsm

import (
	"slices"
	"time"
)

// CommitBackup ends the restore of a backup in one entry: it replaces the state, switches to the staged keyspaces,
// and gives new volumes to the groups that have a dump. It changes nothing unless all of that is possible.
type CommitBackup struct {
	// Backup is the ID of the backup, and ClusterID that of the cluster which saved it.
	Backup    string `json:"backup"`
	ClusterID string `json:"clusterId"`
	// Attempt is that of the staged keyspaces, and Keyspaces is how many there must be.
	Attempt   string `json:"attempt"`
	Keyspaces int    `json:"keyspaces,omitempty"`
	// MinRevision is as in [StageKeyspace].
	MinRevision uint64 `json:"minRevision"`
	// State commits the staged rows; without it the live state stays.
	State *CommitRestore `json:"state,omitempty"`
	// ReplacesState says that the user has agreed to lose the live state.
	ReplacesState bool `json:"replacesState,omitempty"`
	// Again permits the backup that was restored last. Without it, a repeated command cannot discard newer writes.
	Again bool `json:"again,omitempty"`
	// Loads are the groups whose dumps will be loaded.
	Loads []PlannedLoad `json:"loads,omitempty"`
	// Force permits keyspaces without those that are linked to them. It is used from [LevelProducts] on.
	Force bool `json:"force,omitempty"`
}

// PlannedLoad is a group that gets new volumes for its dump.
type PlannedLoad struct {
	Group string `json:"group"`
	// Replaces is the [VolumeSet.DataID] that the user has agreed to replace.
	Replaces string `json:"replaces,omitempty"`
	// BeforeStart runs the restore command before the start, whatever the template says. It is used from [LevelSafeguards] on.
	BeforeStart bool `json:"beforeStart,omitempty"`
	// Files says that the backup has the group's files instead of a dump. It is used from [LevelSafeguards] on.
	Files bool `json:"files,omitempty"`
}

// RestoredBackup is the last restore of a backup.
type RestoredBackup struct {
	Backup  string    `json:"backup"`
	Attempt string    `json:"attempt"`
	At      time.Time `json:"at"`
}

// LastRestore returns the last restore of a backup; zero if there was none.
func (s *State) LastRestore() RestoredBackup {
	info, exists := s.Clusters.Get(clusterKey)
	if !exists {
		return RestoredBackup{}
	}
	return info.Restored
}

// HasLiveState reports whether the state has anything that users have declared, and that a restore would discard.
func (s *State) HasLiveState() bool {
	return slices.ContainsFunc(kinds, func(k *kind) bool { return k.isDiscardedByRestore(s) })
}

// Name implements [Command].
func (CommitBackup) Name() string { return "CommitBackup" }

// Apply implements [Command]; its value is the []*VolumeSet that await a dump.
func (c CommitBackup) Apply(tx *Tx) (any, error) {
	if err := c.checkKeyspaces(tx.State); err != nil {
		return nil, err
	}
	if err := c.checkState(tx.State); err != nil {
		return nil, err
	}
	if err := c.checkLinks(tx.State); err != nil {
		return nil, err
	}

	// Nothing may fail after the state was replaced, which cannot be undone.
	wasLive, plans := map[string]bool{}, map[string]loadPlan{}
	for _, l := range c.Loads {
		wasLive[l.Group] = tx.VolumeSets.Has(l.Group)
		plans[l.Group] = tx.planLoad(c.Attempt, l)
	}
	if c.State != nil {
		if err := c.State.replace(tx); err != nil {
			return nil, err
		}
	}
	tx.State.revision = max(tx.State.revision, c.MinRevision)

	isForeign := c.ClusterID != tx.ClusterID()
	if c.State != nil && isForeign {
		tx.quietForeignState("restored from a backup of another cluster")
	}
	for _, k := range tx.StagedKeyspaces() {
		if k.Staged.Attempt == c.Attempt {
			tx.switchKeyspace(tx.pauseRestoredAlarms(k, isForeign))
		}
	}

	if info, exists := tx.Clusters.Get(clusterKey); exists {
		tx.edit(&tx.State.Clusters, info, func(info *ClusterInfo) {
			info.Restored = RestoredBackup{Backup: c.Backup, Attempt: c.Attempt, At: tx.Meta.Time}
		})
	}

	var sets []*VolumeSet
	for _, l := range c.Loads {
		if !wasLive[l.Group] { // the restored row names directories that this cluster does not have
			tx.forgetDirectories(l.Group)
		}
		sets = append(sets, tx.beginLoad(l.Group, c.Backup, plans[l.Group]))
	}
	return sets, nil
}

func errChangedSincePlan(noun, key string) error {
	return Errorf(Conflict, noun, key, "has changed during the restore, so nothing was restored").WithHint("restore again")
}

func (c CommitBackup) checkKeyspaces(s *State) error {
	staged := 0
	for _, k := range s.StagedKeyspaces() {
		if k.Staged.Attempt != c.Attempt {
			continue
		}
		staged++

		mayHaveLostKeys := func(r Replicas) bool { return r.Alone != 0 || r.Anew != 0 || r.unknown() }
		if slices.ContainsFunc(s.ReplicasOf(k.Name), mayHaveLostKeys) {
			return Errorf(Conflict, "keyspace", k.Staged.Name, "has lost replicas while it was loaded, so nothing was restored").WithHint("restore again")
		}

		live, exists := s.Keyspaces.Get(k.Staged.Name)
		isOwned := exists && live.HasOwners()
		if (exists && !isOwned && live.ID != k.Staged.Replaces) || (isOwned && c.State == nil) {
			return errChangedSincePlan("keyspace", live.Name)
		}
		if err := s.CheckRestoredKeyspace(k.Staged.Name, k); err != nil && c.State == nil {
			return err
		}
	}

	if staged != c.Keyspaces {
		return Errorf(Conflict, "backup", "", "was not restored, because its staged keyspaces are not all there").
			WithHint("another restore has begun, or one of them was deleted; restore again")
	}
	return nil
}

func (c CommitBackup) checkState(s *State) error {
	if c.Backup == "" || c.MinRevision > MaxRestoredRevision {
		return Errorf(Invalid, "backup", "", "has no ID, or needs a revision above %d", uint64(MaxRestoredRevision))
	}

	if s.LastRestore().Backup == c.Backup && !c.Again {
		return Errorf(Conflict, "backup", c.Backup, "was restored already")
	}

	next := s
	if c.State != nil {
		if s.HasLiveState() && !c.ReplacesState {
			return errChangedSincePlan("state", "")
		}
		if s.restore.staged() == nil {
			return errRestoreLost()
		}
		next = s.restore.staged().state
	}

	var groups []string
	for _, l := range c.Loads {
		groups = append(groups, l.Group)

		vs, _ := s.VolumeSets.Get(l.Group)
		if vs.DataID() != l.Replaces {
			return errChangedSincePlan("volume of group", l.Group)
		}
		if err := next.CheckLoadableAs(l.Group, l.Files); err != nil {
			return err
		}
		if err := s.checkRenewable(l.Group); err != nil {
			return err
		}
	}
	return s.CheckSetsOfRestore(next, groups)
}

// MachineGroups returns the groups whose instances are machines of a provisioner.
func (s *State) MachineGroups() (names []string) {
	for name, g := range s.Groups.All() {
		t, err := s.TemplateAt(g.Template, g.Version)
		if err == nil && t.Driver == DriverWebhook {
			names = append(names, name)
		}
	}
	return names
}
