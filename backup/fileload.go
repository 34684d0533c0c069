package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// hasFiles reports whether a part of a backup has files instead of a dump. That alone decides how it is restored,
// whatever the group and its template say now.
func hasFiles(b *archive.Contents, part string) bool {
	_, has := b.Files[part]
	return has
}

// checkLoadable refuses a group in a state that cannot take a part of a backup.
func checkLoadable(b *archive.Contents, part string, st *fsm.State, group string) error {
	if err := st.CheckLoadableAs(group, hasFiles(b, part)); err != nil || !hasFiles(b, part) {
		return err
	}

	unmounted, unsaved := unmatchedVolumes(b, part, st, group)
	if len(unmounted) == 0 || len(unsaved) == 0 {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "group", group, "mounts volume %s, which would be empty: the backup has %s instead", strings.Join(unsaved, ", "), strings.Join(unmounted, ", ")).
		WithHint("deploy it with the backup's names for its volumes, or extract the files from the backup")
}

// unmatchedVolumes returns the volumes that only a part with files has, and those that only the group's version mounts.
func unmatchedVolumes(b *archive.Contents, part string, st *fsm.State, group string) (unmounted, unsaved []string) {
	g, exists := st.Groups.Get(group)
	if !exists {
		return nil, nil
	}

	unmounted = slices.Clone(b.Files[part].Trees)
	for _, m := range st.MountsOf(g.Release()) {
		if k := slices.Index(unmounted, m.Name); k >= 0 {
			unmounted = slices.Delete(unmounted, k, k+1)
		} else {
			unsaved = append(unsaved, m.Name)
		}
	}
	return unmounted, unsaved
}

// checkDiskSpace refuses files that do not fit beside the volumes which they replace, before an instance is stopped
// for them. Volumes that are not ready may be replaced on another node.
func (r *restorer) checkDiskSpace(ctx context.Context) error {
	isNotReady := func(v fsm.Volume) bool { return v.State != fsm.VolumeReady }
	needed := map[string]int64{}
	for _, group := range r.plan.named(archive.Volume) {
		vs := r.live.AttachedVolumes(group)
		files, has := r.backup.Files[r.partOf(group)]
		if has && vs != nil && vs.Loading == "" && !slices.ContainsFunc(vs.Attached(), isNotReady) {
			needed[vs.Node] += files.Disk.Bytes
		}
	}

	if shortage := r.shortageOf(ctx, needed); shortage != nil {
		return shortage.WithHint(spaceBesideVolumes)
	}
	return nil
}

const spaceBesideVolumes = "free up space there, as by deleting retired copies, or move the group's volumes to another node first"

// shortageOf returns an error for a node that has less space than is needed on it. One that does not tell has enough.
func (r *restorer) shortageOf(ctx context.Context, needed map[string]int64) *fsm.Error {
	if len(needed) == 0 {
		return nil
	}

	nodes, _ := r.cfg.Volumes.Volumes(ctx)
	for _, n := range nodes {
		if bytes := needed[n.Node]; bytes > 0 && n.FreeBytes != nil && *n.FreeBytes < bytes+diskReserve {
			return &fsm.Error{
				Kind: fsm.Exhausted, Noun: "node", Key: n.Node,
				Message: fmt.Sprintf("has %s free, and needs %s for the backup's files", format.Bytes(*n.FreeBytes), format.Bytes(bytes+diskReserve)),
			}
		}
	}
	return nil
}

// remedyForSpace is for files that do not fit. A load without a fallback is repeated on the same node unless that drains.
func remedyForSpace(vs *fsm.VolumeSet) string {
	if vs.Fallback() != nil {
		return spaceBesideVolumes
	}
	return "free up space there, or have another node chosen: `paceline node drain " + vs.Node + "`"
}

// loadFiles fills the volumes before anything starts on them. A group that is scaled to 0 has no health to check.
func (l *loader) loadFiles(ctx context.Context) error {
	st, err := l.awaitVolumes(ctx)
	if err != nil {
		return err
	}
	if err := l.extract(ctx, st); err != nil {
		return err
	}
	if _, err := l.propose(ctx, fsm.ConfirmFiles{Group: l.group, Attempt: l.attempt}); err != nil {
		return err
	}

	checked := &fsm.Instance{}
	if g, exists := l.cfg.Cluster.State().Groups.Get(l.group); !exists || g.Wanted() > 0 {
		if checked, err = l.awaitInstance(ctx, l.earlierStopSpan()); err != nil {
			return err
		}
	}

	l.synced = append(l.synced, l.group)
	if err := l.finish(ctx, checked); err != nil {
		return err
	}

	l.noteUnchecked(st, checked)
	return nil
}

// awaitVolumes returns a state in which the node has created the volumes, and has deleted what an earlier attempt has
// left on the same disk.
func (l *loader) awaitVolumes(ctx context.Context) (ready *fsm.State, err error) {
	_, err = l.await(ctx, "the volumes of", 0, func(st *fsm.State) (*fsm.Instance, error) {
		vs := st.AttachedVolumes(l.group)
		for _, v := range vs.Attached() {
			isLeftOver := func(c fsm.VolumeCopy) bool { return c.Deleting && c.Node == vs.Node && c.RetiredAt.Equal(v.CreatedAt) }
			switch {
			case v.State == fsm.VolumeMissing:
				return nil, fmt.Errorf("volume %s is missing: %s", vs.Title(v.Name), v.Reason)
			case v.State != fsm.VolumeReady, slices.ContainsFunc(vs.Copies, isLeftOver):
				return nil, nil
			}
		}

		ready = st
		return &fsm.Instance{}, nil // any instance ends the wait
	})
	return ready, err
}

// extract returns when the files are whole and synced.
func (l *loader) extract(ctx context.Context, st *fsm.State) error {
	part, _ := l.backup.Part(l.partOf(l.group))
	vs := st.AttachedVolumes(l.group)
	if shortage := l.shortageOf(ctx, map[string]int64{vs.Node: l.backup.Files[part.Name].Disk.Bytes}); shortage != nil {
		return &remediedError{shortage, remedyForSpace(vs)}
	}
	if err := l.file.SkipTo(archive.SectionOf(part)); err != nil {
		return err
	}

	sent := client.BackupPart{Name: part.Name}
	input := streamFunc(func(b []byte) (int, error) {
		n, err := l.file.Read(b)
		sent.Bytes += int64(n)
		l.progress.report("restoring", sent)
		return n, err
	})

	var gate gate
	dropped, err := l.cfg.Files.RestoreFiles(ctx, gate.reader(input), st, l.group)
	gate.close()

	if dropped != "" {
		l.note("set them by hand, or give the node the rights that a move needs and restore again", "files of group %s lack owners or attributes: %s", l.group, dropped)
	}
	if fsm.KindOf(err) == fsm.Exhausted {
		return &remediedError{err, remedyForSpace(vs)}
	}
	if known, is := errors.AsType[*fsm.Error](err); is && known.Hint != "" {
		return &remediedError{err, known.Hint}
	}
	return err
}

func (l *loader) noteUnchecked(st *fsm.State, checked *fsm.Instance) {
	part := l.partOf(l.group)
	unmounted, unsaved := unmatchedVolumes(l.backup, part, st, l.group)
	for _, name := range unmounted {
		l.note("extract it from the backup if you need it", "volume %s/%s was not restored, because the group no longer mounts it", l.group, name)
	}
	for _, name := range unsaved {
		l.note("", "volume %s/%s is empty, because the backup does not have it", l.group, name)
	}

	saved, wasSaved := l.backup.State.Groups.Get(l.group)
	if g, exists := st.Groups.Get(l.group); exists && wasSaved && !st.IsCopy(l.group) && !g.Release().SameVersion(saved.Release()) {
		l.note("if they need a migration, run it: it is not repeated", "group %s runs %s, but its files were saved with %s", l.group, g.Release(), saved.Release())
	}

	if checked.ID == "" {
		l.note("", "no instance has started on the files of group %s, because it is scaled to 0", l.group)
	}
}
