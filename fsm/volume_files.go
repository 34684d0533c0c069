package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// BackupMethod says how the volumes of a group get into backups.
type BackupMethod string

// The methods of backing up volumes.
const (
	// BackupByFiles saves the files as of one moment, for which the group's programs are paused.
	BackupByFiles BackupMethod = "files"
	// BackupByCommands saves what the dump command of the group's template writes.
	BackupByCommands BackupMethod = "commands"
	// BackupExcluded leaves the volumes out on purpose.
	BackupExcluded BackupMethod = "none"
)

const (
	defaultBackupPause = 5 * time.Second
	maxBackupPause     = time.Minute
)

// GroupBackup configures the backups of a group's volumes.
type GroupBackup struct {
	// Method is files, commands or none. If omitted, it is commands if the template has them, and otherwise files,
	// unless the group has had its volumes since before feature level 12.
	Method BackupMethod `json:"method,omitempty"`
	// MaxPause is how long a backup of the files may pause the group's programs; 5s by default, 1m at most.
	MaxPause Duration `json:"maxPause,omitzero"`
}

// MaxPauseOrDefault returns how long a backup of the files may pause the group's programs.
func (b GroupBackup) MaxPauseOrDefault() time.Duration {
	return b.MaxPause.Or(defaultBackupPause).Std()
}

func (b GroupBackup) validate(f *fieldErrors) {
	isKnown := slices.Contains([]BackupMethod{"", BackupByFiles, BackupByCommands, BackupExcluded}, b.Method)
	f.check(isKnown, "backup.method", "must be files, commands or none")
	f.span("backup.maxPause", b.MaxPause, maxBackupPause)
}

// BackupMethodOf returns how a group's volumes are backed up. It returns "" if they are neither saved nor excluded,
// and for a group that is deleted or mounts none.
func (s *State) BackupMethodOf(group string) BackupMethod {
	g, err := s.livingGroup(group)
	vs := s.AttachedVolumes(group)
	if err != nil || vs == nil {
		return ""
	}

	t, err := s.TemplateAt(g.Template, g.Version)
	hasCommands := err == nil && t.Backup != nil
	switch method := g.Backup.Method; {
	case method == BackupByFiles, method == BackupExcluded:
		return method
	case hasCommands:
		return BackupByCommands
	case method == "" && vs.FilesByDefault:
		return BackupByFiles
	}
	return ""
}

// CheckLoadableAs is [State.CheckLoadable] for a dump or for files, which need neither a command nor an instance.
func (s *State) CheckLoadableAs(group string, files bool) error {
	if !files {
		return s.CheckLoadable(group)
	}

	g, err := s.livingGroup(group)
	if err != nil {
		return err
	}
	if len(s.MountsOf(g.Release())) == 0 {
		return Errorf(Conflict, "group", group, "mounts no volume to restore its files into").WithHint("deploy it with its volumes first")
	}
	return nil
}

// AwaitsFiles reports whether the set's new volumes are still to be filled with the files of a backup. The set may be nil.
func (vs *VolumeSet) AwaitsFiles() bool {
	return vs != nil && vs.Load != nil && vs.Load.Files && !vs.Load.Extracted
}

// PlaceVolumes chooses the node of volumes that await files. No launch can choose it, because the files come first.
type PlaceVolumes struct {
	Group string `json:"group"`
	Node  string `json:"node"`
	Term  uint64 `json:"term,omitempty"`
}

// Name implements [Command].
func (PlaceVolumes) Name() string { return "PlaceVolumes" }

// Apply implements [Command]; it has no value.
func (c PlaceVolumes) Apply(tx *Tx) (any, error) {
	n, err := tx.Nodes.Lookup(c.Node)
	if err := cmp.Or(tx.fence("group", c.Group, c.Term), err); err != nil {
		return nil, err
	}

	switch {
	case !tx.AttachedVolumes(c.Group).AwaitsFiles():
		return nil, Errorf(Conflict, "group", short(c.Group), "does not await files")
	case !tx.AcceptsLaunches(n, c.Group):
		return nil, Errorf(Conflict, "node", c.Node, "is not ready to take volumes")
	}
	return nil, tx.placeOnVolumes(c.Group, c.Node)
}

// ConfirmFiles says that the files of a load are whole and synced, so that the group's instance may start on them.
type ConfirmFiles struct {
	Group   string `json:"group"`
	Attempt string `json:"attempt"`
}

// Name implements [Command].
func (ConfirmFiles) Name() string { return "ConfirmFiles" }

// Apply implements [Command]; its value is the [*VolumeSet]. It may be repeated.
func (c ConfirmFiles) Apply(tx *Tx) (any, error) {
	vs, err := tx.loadingVolumes(c.Group, c.Attempt)
	if err != nil {
		return nil, err
	}
	if !vs.Load.Files {
		return nil, Errorf(Conflict, "group", c.Group, "does not await files")
	}

	for _, id := range vs.Load.Volumes {
		if !slices.ContainsFunc(vs.Attached(), func(v Volume) bool { return v.ID == id && v.State == VolumeReady }) {
			return nil, Errorf(Conflict, "group", c.Group, "no longer has all volumes that its files were restored into")
		}
	}

	vs.Load.Extracted = true
	tx.storeVolumes(vs)
	if g, exists := tx.Groups.Get(c.Group); exists {
		tx.markStarted(g.Name, g.Release())
	}
	return tx.VolumeSets.Lookup(c.Group)
}

// isPartial reports whether a volume has at most a part of a backup's files, which no program has seen. That is not
// known once the state may be older than the disks.
func (vs *VolumeSet) isPartial(v Volume) bool {
	return vs.AwaitsFiles() && slices.Contains(vs.Load.Volumes, v.ID) && !v.Unconfirmed && v.AdoptedAt.IsZero()
}

// dropPartialFiles replaces the partial volumes of a set that the caller owns by empty ones.
func (tx *Tx) dropPartialFiles(vs *VolumeSet) {
	for k, v := range vs.Volumes {
		if !vs.isPartial(v) {
			continue
		}

		vs.retire(v, "a part of a backup's files", tx.Nodes.Has(vs.Node), tx.Meta.Time)
		fresh := tx.newVolume(vs.Group, v.Name)
		fresh.Attached, fresh.Path, fresh.Replaces = v.Attached, v.Path, v.ID
		vs.Volumes[k] = fresh
	}
}

// checkNoFilesAwaited refuses a move, whose final pass would not see the files that are still to come.
func (vs *VolumeSet) checkNoFilesAwaited() error {
	if !vs.AwaitsFiles() {
		return nil
	}
	return Errorf(Conflict, "group", vs.Group, "awaits the files of a backup").
		WithHint("wait for the restore; to restore on another node, drain node %s and repeat the restore", vs.Node)
}

// recordBackupMethod leaves a trace of a change that a file or a program may have made by omitting the setting.
func (tx *Tx) recordBackupMethod(old, g *Group) {
	if old.Backup.Method != g.Backup.Method {
		change := fmt.Sprintf("its backup method was changed from %s to %s", cmp.Or(old.Backup.Method, "auto"), cmp.Or(g.Backup.Method, "auto"))
		tx.recordVolume(g.Name, "%s", tx.byActor(change, ""))
	}
}
