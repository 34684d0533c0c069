package fsm

import (
	"cmp"
	"fmt"
	"path"
	"slices"
)

// VolumeWrites says whether another program than a rollout's old one has changed the files of the group's volumes.
//
//	none ──a launch──► unchecked ──the node's check──► none, found or unknown
type VolumeWrites string

// The values of [VolumeWrites]. The last two are final.
const (
	// WritesNone means that no other program has been launched, or that it has changed nothing.
	WritesNone VolumeWrites = ""
	// WritesUnchecked means that another program has been launched. Its node checks the files once it has ended.
	WritesUnchecked VolumeWrites = "unchecked"
	// WritesFound means that files have changed since the launch.
	WritesFound VolumeWrites = "found"
	// WritesUnknown means that the files could not be checked, so they count as changed.
	WritesUnknown VolumeWrites = "unknown"
)

// VolumeUse records what a rollout has done on its group's volumes. It decides whether the old version may start again.
type VolumeUse struct {
	// Launched is true once another version than the old one has been launched on the volumes.
	Launched bool `json:"launched,omitempty"`
	// Writes says whether another image, artifact or command has changed the files: unchecked, found or unknown. It is
	// omitted if none has.
	Writes VolumeWrites `json:"writes,omitempty"`
	// By is the release that has, or may have, changed the files.
	By Release `json:"by,omitzero"`
	// First is the ID of the first launch that the check of the files covers.
	First string `json:"first,omitempty"`
	// Last is the ID of the last launch that the check of the files covers.
	Last string `json:"last,omitempty"`
	// Detail says why the files could not be checked.
	Detail string `json:"detail,omitempty"`
}

// VolumeUseOf returns the record of a group's rollout. It is zero if no rollout is under way.
func (s *State) VolumeUseOf(group string) VolumeUse {
	if r := s.ActiveRollout(group); r != nil {
		return r.VolumeUse
	}
	return VolumeUse{}
}

// volumeUseObstacle says why a group's rollout keeps a release off the volumes, or returns "". Below [LevelDefaults]
// nothing is recorded, so it needs no check of the level.
func (s *State) volumeUseObstacle(group string, to Release) string {
	r := s.ActiveRollout(group)
	g, exists := s.Groups.Get(group)
	if r == nil || !exists || r.From != to {
		return ""
	}

	switch use := r.VolumeUse; {
	case use.Writes == WritesFound:
		return fmt.Sprintf("the volume's files changed while %s ran, so it may have converted them", use.By)
	case use.Writes == WritesUnknown:
		return fmt.Sprintf("%s may have written to the volume, whose files could not be checked: %s", use.By, use.Detail)
	case use.Launched && !g.Update.RollsBack():
		return "autoRollback is false"
	case use.Writes == WritesUnchecked:
		return fmt.Sprintf("%s may have written to the volume", use.By)
	}
	return ""
}

// MustReportLaunch reports whether a node must commit [ReportVolumeLaunch] before it starts a release of a group.
func (s *State) MustReportLaunch(group string, release Release) bool {
	r := s.ActiveRollout(group)
	if s.Level() < LevelDefaults || r == nil || r.From.IsZero() || r.From.SameVersion(release) {
		return false
	}

	mayOverlap := s.MayOverlap(r.From) && s.MayOverlap(release)
	return s.mountsVolumes(group, release) && !mayOverlap
}

// HasUncheckedWrites reports whether the fate of a group's rollout may depend on a check of its volumes that is yet to
// come. Volumes without a node have no files, and nobody who could check them.
func (s *State) HasUncheckedWrites(group string) bool {
	r := s.ActiveRollout(group)
	return r != nil && r.VolumeUse.Writes == WritesUnchecked && r.State != RolloutRollingBack && s.VolumeNode(group) != ""
}

// AwaitsWriteCheck reports whether the node of a group's volumes must check them now, because all launches of the new
// version have ended.
func (s *State) AwaitsWriteCheck(group string) bool {
	if !s.HasUncheckedWrites(group) {
		return false
	}

	from := s.ActiveRollout(group).From
	isNewInstance := func(i *Instance) bool { return !i.State.Terminal() && !from.SameVersion(i.Release()) }
	isNewRun := func(r *Run) bool { return r.State.Claimed() && !from.SameVersion(r.Release) }
	return s.findInstance(group, isNewInstance) == nil && !slices.ContainsFunc(s.LivingRuns(group), isNewRun)
}

// isSameProgram reports whether two releases differ only in settings. A version that is gone is another program.
func (s *State) isSameProgram(a, b Release) bool {
	t, errA := s.TemplateAt(a.Template, a.Version)
	o, errB := s.TemplateAt(b.Template, b.Version)
	if errA != nil || errB != nil {
		return false
	}

	first, otherFirst := valueOr(t.RunFirst, RunSpec{}), valueOr(o.RunFirst, RunSpec{})
	hasSameFiles := t.Driver == o.Driver && t.Image == o.Image && t.Artifact == o.Artifact && slices.Equal(t.mountedCode(), o.mountedCode())
	hasSameEntrypoint := slices.Equal(valueOr(t.Container, Container{}).Entrypoint, valueOr(o.Container, Container{}).Entrypoint)
	hasSameCommand := t.Command == o.Command && slices.Equal(t.Args, o.Args) // Compose's command is stored in Args
	hasSameRunFirst := first.OwnCommand == otherFirst.OwnCommand && slices.Equal(first.Command, otherFirst.Command) && slices.Equal(first.Args, otherFirst.Args)
	return hasSameFiles && hasSameEntrypoint && hasSameCommand && hasSameRunFirst
}

// configExtensions mark a mounted file as a setting. Its place in the command cannot, because a script and a configuration
// file are both arguments. Apply depends on the list, so a change needs a feature level.
var configExtensions = []string{".cfg", ".cnf", ".conf", ".config", ".crt", ".env", ".ini", ".json", ".key", ".pem", ".properties", ".toml", ".xml", ".yaml", ".yml"}

// mountedCode returns the mounts that may be part of the program, which are all but single configuration files.
func (t *Template) mountedCode() []FileMount {
	isConfig := func(m FileMount) bool { return m.File != "" && slices.Contains(configExtensions, path.Ext(m.Path)) }
	return slices.DeleteFunc(slices.Clone(t.Files), isConfig)
}

// ReportVolumeLaunch records that a node is about to start an instance or a run on its volumes. It is refused if the
// launch must not happen, as when a rollback has begun.
type ReportVolumeLaunch struct {
	Node            string `json:"node"`
	NodeIncarnation uint64 `json:"nodeIncarnation"`
	// Launch is the ID of the instance, or of the run's instance.
	Launch string `json:"launch"`
}

// Name implements [Command].
func (ReportVolumeLaunch) Name() string { return "ReportVolumeLaunch" }

// Apply implements [Command]; it has no value.
func (c ReportVolumeLaunch) Apply(tx *Tx) (any, error) {
	if err := tx.checkIncarnation(c.Node, c.NodeIncarnation); err != nil {
		return nil, err
	}
	i, err := tx.InstanceOrRun(c.Launch)
	if err != nil {
		return nil, err
	}
	if i.State != Starting || i.Node != c.Node {
		return nil, Errorf(Conflict, "instance", i.ID, "is not starting on node %s", c.Node)
	}
	if !tx.MustReportLaunch(i.Group, i.Release()) {
		return nil, nil
	}

	r := tx.ActiveRollout(i.Group)
	if r.State == RolloutRollingBack {
		return nil, Errorf(Conflict, "group", i.Group, "is rolling back to %s", r.From)
	}

	use := r.VolumeUse
	use.Launched = true
	isFinal := use.Writes == WritesFound || use.Writes == WritesUnknown
	if !isFinal && !tx.isSameProgram(r.From, i.Release()) {
		use.Writes, use.By = WritesUnchecked, i.Release()
		use.First, use.Last = cmp.Or(use.First, i.ID), i.ID
	}
	tx.storeVolumeUse(r, use)
	return nil, nil
}

// ReportVolumeWrites records the result of a node's check of a group's volumes.
type ReportVolumeWrites struct {
	Node            string `json:"node"`
	NodeIncarnation uint64 `json:"nodeIncarnation"`
	Group           string `json:"group"`
	// Last is the last launch that the check covers.
	Last string `json:"last"`
	// Found says that files have changed.
	Found bool `json:"found,omitempty"`
	// Error says why the files could not be checked.
	Error string `json:"error,omitempty"`
}

// Name implements [Command].
func (ReportVolumeWrites) Name() string { return "ReportVolumeWrites" }

// Apply implements [Command]; it has no value. A result that a launch or a move has overtaken changes nothing.
func (c ReportVolumeWrites) Apply(tx *Tx) (any, error) {
	if err := tx.checkIncarnation(c.Node, c.NodeIncarnation); err != nil {
		return nil, err
	}

	use := tx.VolumeUseOf(c.Group)
	if !tx.AwaitsWriteCheck(c.Group) || tx.VolumeNode(c.Group) != c.Node || use.Last != c.Last {
		return nil, nil
	}

	switch {
	case c.Found:
		use.Writes = WritesFound
	case c.Error != "":
		use.Writes, use.Detail = WritesUnknown, truncateReason(c.Error)
	default:
		use = VolumeUse{Launched: true}
	}
	tx.storeVolumeUse(tx.ActiveRollout(c.Group), use)
	return nil, nil
}

func (tx *Tx) storeVolumeUse(r *Rollout, use VolumeUse) {
	if r.VolumeUse != use {
		tx.edit(&tx.State.Rollouts, r, func(r *Rollout) { r.VolumeUse = use })
	}
}
