package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Save writes a backup of the cluster to w, encrypted to the recovery key, of which it needs only the public half.
// progress may be nil.
//
// With a summary, w has a whole file. It comes with an error if that is [client.BackupSummary.Incomplete]: such a file
// is worth keeping, but must not replace an older one.
func (s *Service) Save(ctx context.Context, w io.Writer, o client.BackupOptions, progress func(client.BackupProgress)) (*client.BackupSummary, error) {
	st, err := s.currentState(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkSavable(st, o); err != nil {
		return nil, err
	}

	file, err := archive.NewWriter(w, recoveryKeyOf(st))
	if err != nil {
		return nil, err
	}

	v := &saver{Service: s, state: st.WithoutCopies().WithServingVersions(), file: file, exclude: o.Exclude, progress: progress, cutOf: map[string]int{}}
	v.describe()
	for _, step := range []func(context.Context) error{v.saveState, v.saveArtifacts, v.saveKeyspaces, v.saveVolumes, v.finish} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}

	s.cfg.Log.Info("saved a backup", "backup", v.Summary.ID, "bytes", v.Summary.Bytes)
	return &v.Summary, errIncomplete(&v.Summary)
}

func recoveryKeyOf(st *fsm.State) []byte {
	chain, isSecured := st.NewestKey()
	if !isSecured {
		return nil
	}
	return chain.Recovery
}

func checkSavable(st *fsm.State, o client.BackupOptions) error {
	if len(recoveryKeyOf(st)) == 0 {
		return fsm.Errorf(fsm.Conflict, "cluster", "", "has no recovery key to encrypt a backup to").
			WithHint("create one, and keep it apart from the backups: paceline cluster recovery-key recovery.key")
	}

	for _, name := range o.Exclude {
		keyspace, isKeyspace := strings.CutPrefix(name, archive.Keyspace)
		group, isVolume := strings.CutPrefix(name, archive.Volume)
		exists := (isKeyspace && st.Keyspaces.Has(keyspace)) || (isVolume && st.VolumeSets.Has(group))
		if !exists {
			return fsm.Errorf(fsm.Invalid, "backup", "", "cannot exclude %.100q, which does not exist", name).WithHint("name a keyspace/NAME or a volume/GROUP")
		}
	}
	return nil
}

func errIncomplete(summary *client.BackupSummary) error {
	for _, o := range summary.LeftOut {
		if o.Failed {
			return fsm.Errorf(fsm.Conflict, "backup", summary.ID, "is incomplete: it lacks %s: %s", o.Name, o.Reason)
		}
	}
	return nil
}

// saver is one backup. All its parts are those of one state, though a keyspace may have a later layout.
type saver struct {
	*Service
	archive.Trailer
	state    *fsm.State
	file     *archive.Writer
	exclude  []string
	progress reporter
	// cutOf has the keyspaces that were written, each with the number of the cut that it shares with others, or noCut.
	cutOf map[string]int
	// isLastPart is true while no other part waits.
	isLastPart bool
}

func (v *saver) describe() {
	v.Summary = client.BackupSummary{
		ID: ulid.Make().String(), ClusterID: v.state.ClusterID(), CreatedAt: v.cfg.Cluster.Now().UTC(),
		Groups: v.state.Groups.Len(), Secrets: v.state.Secrets.Len(), Certificates: v.state.Certificates.Len(),
	}
	for _, t := range v.state.Tokens.All() {
		v.Tokens = append(v.Tokens, fsm.Token{Name: t.Name, Role: t.Role, Groups: t.Groups, Data: t.Data, ExpiresAt: t.ExpiresAt})
	}
}

func (v *saver) leaveOut(name, reason string) {
	v.Summary.LeftOut = append(v.Summary.LeftOut, client.BackupOmission{Name: name, Reason: reason})
}

// saveOrNote saves a part whose failure does not end the backup: one team's database must not cost the others theirs.
func (v *saver) saveOrNote(ctx context.Context, name string, fill func(context.Context, *partWriter) error) error {
	w := &partWriter{file: v.file, progress: v.progress, part: client.BackupPart{Name: name, Files: v.savesFiles(name)}}
	v.progress.report("saving", w.part)

	var limited context.Context
	limited, w.share = newTimeShare(ctx, v.isLastPart)
	defer w.share.end()

	err := v.file.Section(archive.SectionOf(w.part), func() error { return fill(limited, w) })
	if err != nil && limited.Err() != nil {
		err = context.Cause(limited)
	}

	switch {
	case v.file.Err() != nil:
		return v.file.Err()
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		v.Summary.LeftOut = append(v.Summary.LeftOut, client.BackupOmission{Name: name, Reason: err.Error(), Output: outputOf(err), Failed: true})
	default:
		v.Summary.Parts = append(v.Summary.Parts, w.part)
	}
	return nil
}

// partWriter writes the content of a part, and counts it.
type partWriter struct {
	file     *archive.Writer
	progress reporter
	part     client.BackupPart
	share    *timeShare
}

// Write implements [io.Writer].
func (w *partWriter) Write(b []byte) (int, error) {
	w.part.Bytes += int64(len(b))
	w.progress.report("saving", w.part)
	defer w.share.noteProgress()
	return w.file.Write(b)
}

func (w *partWriter) writePage(order *archive.PageOrder, shard int, entries []*store.Entry) error {
	page := &archive.Page{Shard: shard, Entries: make([]archive.Entry, len(entries))}
	for n, e := range entries {
		page.Entries[n] = archive.Entry{Key: e.Key, Value: e.Value, Revision: uint64(e.Revision()), Expires: e.At}
	}
	if !order.Accepts(page) {
		return fmt.Errorf("shard %d has keys that are out of place, which a restore would refuse; save them with kv export, or durable keys with durable get", shard)
	}

	w.part.Keys += int64(len(entries))
	w.part.Bytes += page.Bytes()
	w.progress.report("saving", w.part)
	defer w.share.noteProgress()
	return w.file.WritePage(page)
}

func (v *saver) saveState(ctx context.Context) error {
	saved, err := v.cfg.Cluster.StateToSave(ctx, v.state)
	if err != nil {
		return err
	}
	return v.file.Section(archive.State, func() error { return saved.WriteSnapshot(v.file) })
}

func (v *saver) saveArtifacts(ctx context.Context) error {
	users := v.state.ArtifactUsers()
	needed := neededArtifacts(v.state)
	for _, digest := range slices.Sorted(maps.Keys(users)) {
		if digest == "" {
			continue
		}

		omitted := len(v.Summary.LeftOut)
		err := v.saveOrNote(ctx, archive.Artifact+digest, func(ctx context.Context, w *partWriter) error {
			if err := v.copyArtifact(ctx, w, digest); err != nil {
				return fmt.Errorf("template %s uses it, but %w", users[digest][0], err)
			}
			return nil
		})
		if err != nil {
			return err
		}

		if len(v.Summary.LeftOut) > omitted {
			v.Summary.LeftOut[omitted].Failed = needed[digest]
		}
	}
	return nil
}

// neededArtifacts returns those of the newest template versions, and of the versions that groups run. The others
// serve only rollbacks: one that is lost for good would otherwise make every backup incomplete.
func neededArtifacts(st *fsm.State) map[string]bool {
	needed := map[string]bool{}
	addTemplate := func(t *fsm.Template) {
		for _, digest := range t.LaunchArtifacts() {
			needed[digest] = true
		}
	}
	for _, t := range st.Templates.All() {
		addTemplate(t)
	}

	add := func(r fsm.Release) {
		if t, err := st.TemplateAt(r.Template, r.Version); err == nil {
			addTemplate(t)
		}
	}
	for name, g := range st.Groups.All() {
		add(g.Release())
		if rollout := st.ActiveRollout(name); rollout != nil {
			add(rollout.From)
		}
	}
	return needed
}

func (v *saver) copyArtifact(ctx context.Context, w io.Writer, digest string) error {
	a, err := v.state.Artifacts.Lookup(digest)
	if err != nil {
		return err
	}

	content, err := v.cfg.Artifacts.Read(ctx, a)
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }()

	_, err = io.Copy(w, content)
	return err
}

func (v *saver) saveKeyspaces(ctx context.Context) error {
	for _, k := range v.state.Keyspaces.All() {
		name := archive.Keyspace + k.Name
		switch {
		case k.Staged != nil:
		case slices.Contains(v.exclude, name):
			v.leaveOut(name, "it was excluded")
		case k.IsDurableMap(): // the state has the shard map, and another keyspace its data
		case k.HasOwners():
			v.leaveOut(name, "the instances of group "+k.Owners+" keep its data")
		case len(v.linkedIn(v.state, k)) > 1: // saveLinked follows
		default:
			if err := v.saveKeyspace(ctx, k); err != nil {
				return err
			}
		}
	}
	return v.saveLinked(ctx)
}

func (v *saver) finish(ctx context.Context) error {
	end, err := v.currentState(ctx)
	if err != nil {
		return err
	}
	if !bytes.Equal(recoveryKeyOf(end), recoveryKeyOf(v.state)) {
		return fsm.Errorf(fsm.Conflict, "backup", "", "was not saved, because the recovery key was replaced meanwhile").WithHint("save it again")
	}
	if end.Level() != v.state.Level() { // its keys may have entries that the level of its state does not know
		return fsm.Errorf(fsm.Conflict, "backup", "", "was not saved, because the feature level was raised meanwhile").WithHint("save it again")
	}

	v.Summary.Revision = end.Revision()
	return v.file.Finish(&v.Trailer)
}
