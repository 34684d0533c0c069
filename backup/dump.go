package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/fsm"
)

// saveVolumes dumps the volumes of all groups. A group links more groups than any that it depends on, so dependencies
// come first, as a restore needs them. Of two that depend on each other, the owner of a shared volume is first.
func (v *saver) saveVolumes(ctx context.Context) error {
	groups := v.state.VolumeSets.Keys("")
	slices.SortStableFunc(groups, func(a, b string) int {
		byLinks := cmp.Compare(len(v.state.LinkedGroups(a)), len(v.state.LinkedGroups(b)))
		return cmp.Or(byLinks, cmp.Compare(len(v.state.OwnersAbove(a)), len(v.state.OwnersAbove(b))))
	})

	for k, group := range groups {
		v.isLastPart = k == len(groups)-1
		v.leaveOutDetached(group)

		var err error
		switch members := v.equivalentMembers(group); {
		case len(members) == 0:
			err = v.saveGroup(ctx, group)
		case members[0].Name == group:
			err = v.saveOneOf(ctx, members)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// saveGroup saves the volumes of a group, and judges the copy.
func (v *saver) saveGroup(ctx context.Context, group string) error {
	parts := len(v.Summary.Parts)
	err := v.saveVolumeSet(ctx, group)
	if len(v.Summary.Parts) > parts {
		v.judgeCopy(group)
	}
	return err
}

// goodCopyOf begins the name of the omission that says why a saved part may be empty.
const goodCopyOf = "a good copy of "

// recordedDoubt says why a part of a backup may be empty, or "".
func recordedDoubt(b *archive.Contents, part string) string {
	for _, o := range b.Summary.LeftOut {
		if o.Name == goodCopyOf+part {
			return o.Reason
		}
	}
	return ""
}

// judgeCopy lists the volumes of a group that was just saved as good copies, or says why they are none.
func (v *saver) judgeCopy(group string) {
	if doubt := v.doubtAbout(group); doubt != "" {
		v.leaveOut(goodCopyOf+archive.Volume+group, "what was saved may be empty, because "+doubt)
		return
	}

	vs := v.state.AttachedVolumes(group)
	for _, saved := range vs.Attached() {
		if saved.State != fsm.VolumeReady {
			continue
		}

		v.Summary.VolumeIDs = append(v.Summary.VolumeIDs, saved.ID)
		if slices.Contains(v.Summary.EmptyVolumes, vs.Title(saved.Name)) {
			v.Summary.EmptyVolumeIDs = append(v.Summary.EmptyVolumeIDs, saved.ID)
		}
	}
}

// doubtAbout says why the copy of a group must displace no earlier one, or "". That of a missing volume may be the rescue
// of the data, or empty. A version that has never been healthy may not have found the data, and may be unable to load it.
func (v *saver) doubtAbout(group string) string {
	vs := v.state.AttachedVolumes(group)
	after, _ := v.cfg.Cluster.State().VolumeSets.Get(group)
	for _, saved := range vs.Attached() {
		now, _ := after.Volume(saved.Name)
		if saved.State == fsm.VolumeMissing || now.State == fsm.VolumeMissing {
			return "volume " + vs.Title(saved.Name) + " is missing"
		}
	}

	g, _ := v.state.Groups.Get(group)
	instances, _ := v.state.VolumeUsers(group)
	isTried := slices.ContainsFunc(instances, func(i *fsm.Instance) bool { return i.Group == group }) || v.state.ActiveRollout(group) != nil
	if isTried && !vs.Healthy.SameVersion(g.Release()) {
		return g.Release().String() + " has not been healthy on the data"
	}
	return v.doubtAboutMember(g)
}

func (v *saver) leaveOutDetached(group string) {
	vs, _ := v.state.VolumeSets.Get(group)
	for _, volume := range vs.Volumes {
		if !volume.Attached && volume.MayHaveData() {
			v.leaveOut(archive.Volume+vs.Title(volume.Name), "it is detached")
		}
	}
}

func (v *saver) saveVolumeSet(ctx context.Context, group string) error {
	vs, _ := v.state.VolumeSets.Get(group)
	name := archive.Volume + group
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
		return v.saveOrNote(ctx, name, func(ctx context.Context, w *partWriter) error { return v.saveFiles(ctx, w, group) })
	case commandsOf(v.state, g.Release()) == nil:
		v.leaveOut(name, "template "+g.Template+" has no backup commands; to save its files: paceline group update "+group+" --backup files")
	default:
		return v.saveOrNote(ctx, name, func(ctx context.Context, w *partWriter) error { return v.dump(ctx, w, g, vs) })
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
// have to load the dump. It need not be healthy, because an ailing database is the one whose dump is wanted.
func (v *saver) instanceToDump(ctx context.Context, g *fsm.Group, vs *fsm.VolumeSet) (*fsm.Instance, error) {
	now, err := v.currentState(ctx)
	if err != nil {
		return nil, err
	}

	present, _ := now.VolumeSets.Get(g.Name)
	isReplaced := func(saved fsm.Volume) bool {
		volume, _ := present.Volume(saved.Name)
		return volume.ID != saved.ID
	}
	switch {
	case now.IsLoading(g.Name):
		return nil, errors.New("it still awaits the dump of an earlier backup")
	case slices.ContainsFunc(vs.Attached(), isReplaced):
		return nil, errors.New("its volumes were replaced during the backup")
	}

	for _, i := range now.InstancesOf(g.Name) {
		isRunning := i.State == fsm.Running || i.State == fsm.Draining
		if isRunning && i.Release().SameVersion(g.Release()) {
			return i, nil
		}
	}
	if g.Desired == 0 {
		return nil, errors.New("its group is scaled to 0")
	}
	if g.Wanted() == 0 {
		return nil, errors.New("its group has completed, so no instance can make the dump")
	}
	return nil, fmt.Errorf("its group has no running instance of %s", g.Release())
}
