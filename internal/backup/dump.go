package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/backup/archive"
)

// saveVolumes dumps the volumes of all groups. A group links more groups than any that it depends on, so dependencies
// come first, as a restore needs them.
func (v *saver) saveVolumes(ctx context.Context) error {
	groups := v.state.VolumeSets.Keys("")
	slices.SortStableFunc(groups, func(a, b string) int { return cmp.Compare(len(v.state.LinkedGroups(a)), len(v.state.LinkedGroups(b))) })

	for _, group := range groups {
		if err := v.saveVolumeSet(ctx, group); err != nil {
			return err
		}
	}
	return nil
}

func (v *saver) saveVolumeSet(ctx context.Context, group string) error {
	vs, _ := v.state.VolumeSets.Get(group)
	name := archive.Volume + group
	for _, volume := range vs.Volumes {
		if !volume.Attached && volume.MayHaveData() {
			v.leaveOut(name+"/"+volume.Name, "it is detached")
		}
	}
	if !slices.ContainsFunc(vs.Attached(), fsm.Volume.MayHaveData) && !v.state.IsLoading(group) {
		return nil
	}

	g, exists := v.state.Groups.Get(group)
	switch {
	case slices.Contains(v.exclude, name):
		v.leaveOut(name, "it was excluded")
	case !exists || g.Deleting:
		v.leaveOut(name, "its group was deleted")
	case g.Backup.Method == fsm.BackupExcluded:
		v.leaveOut(name, "its group has --backup none")
	case v.savesFiles(name):
		return v.saveOrNote(ctx, name, func(w *partWriter) error { return v.saveFiles(ctx, w, group) })
	case commandsOf(v.state, g.Release()) == nil:
		v.leaveOut(name, "template "+g.Template+" has no backup commands; to save its files: paceline group update "+group+" --backup files")
	default:
		return v.saveOrNote(ctx, name, func(w *partWriter) error { return v.dump(ctx, w, g, vs) })
	}
	return nil
}

// commandsOf returns the backup commands of a release, or nil.
func commandsOf(st *fsm.State, r fsm.Release) *fsm.BackupCommands {
	t, err := st.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil
	}
	return t.Backup
}

func (v *saver) dump(ctx context.Context, w *partWriter, g *fsm.Group, vs *fsm.VolumeSet) error {
	i, err := v.instanceToDump(ctx, g, vs)
	if err != nil {
		return err
	}

	commands := commandsOf(v.state, g.Release())
	if err := v.exec(ctx, i, commands.Dump, commands.TimeoutOrDefault(), nil, w); err != nil {
		return err
	}
	if w.part.Bytes == 0 {
		return fmt.Errorf("%s wrote nothing to standard output", commands.Dump[0])
	}
	return nil
}

// instanceToDump returns an instance of the version and on the volumes that the saved state has: that version will
// have to load the dump.
func (v *saver) instanceToDump(ctx context.Context, g *fsm.Group, vs *fsm.VolumeSet) (*fsm.Instance, error) {
	now, err := v.currentState(ctx)
	if err != nil {
		return nil, err
	}

	rollout := v.state.ActiveRollout(g.Name)
	switch {
	case now.IsLoading(g.Name):
		return nil, errors.New("it still awaits the dump of an earlier backup")
	case now.AttachedVolumes(g.Name).LoadID() != vs.LoadID():
		return nil, errors.New("its volumes were replaced during the backup")
	case rollout != nil && !rollout.From.IsZero() && !rollout.From.SameVersion(rollout.To):
		return nil, fmt.Errorf("rollout %d of its group has not ended", rollout.ID)
	case g.Desired == 0:
		return nil, errors.New("its group is scaled to 0")
	}

	for _, i := range now.InstancesOf(g.Name) {
		if i.Serves() && i.Release().SameVersion(g.Release()) {
			return i, nil
		}
	}
	return nil, fmt.Errorf("its group has no healthy instance of %s", g.Release())
}
