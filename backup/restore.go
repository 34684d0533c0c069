package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Restore verifies a backup and restores it. progress may be nil, and is first called when the file was read to its end.
//
// Live data changes in one entry of the log, after all keys were loaded beside it. Only the dumps of volumes are
// loaded later. If that fails, the error comes with a report of what has changed: groups that had live volumes are
// back on them, and for the others another call with the same backup continues there.
func (s *Service) Restore(ctx context.Context, file io.Reader, o client.RestoreOptions, progress func(client.BackupProgress)) (*client.RestoreReport, error) {
	if o.FenceAbove >= maxExactNumber {
		return nil, fsm.Errorf(fsm.Invalid, "fencing number", "", "must be below 2^53, because it can never be lowered again")
	}
	if err := checkCopyOptions(o); err != nil {
		return nil, err
	}

	source, err := s.receive(ctx, file, o, progress)
	if err != nil {
		return nil, err
	}
	defer source.spool.close()

	r := s.newRestorer(source)
	if r.live, err = s.currentState(ctx); err != nil {
		return nil, err
	}
	if o.DryRun {
		r.Service, r.progress = s.rehearse(r.live, r.backup, o.RecoveryKey), nil
	}

	ctx = fsm.WithRequestID(ctx, "")
	if o.As != "" {
		return r.restoreCopy(ctx)
	}
	return r.run(ctx)
}

// upload is a verified backup on this node, with what its sender has asked for.
type upload struct {
	options  client.RestoreOptions
	progress reporter
	spool    *spool
	backup   *archive.Contents
	file     *archive.Reader
}

// receive spools and verifies a file. The caller closes the spool.
func (s *Service) receive(ctx context.Context, file io.Reader, o client.RestoreOptions, progress reporter) (u upload, err error) {
	if _, err := s.currentState(ctx); err != nil { // before the file is sent in vain
		return u, err
	}

	u = upload{options: o, progress: progress}
	if u.spool, err = newSpool(&s.cfg); err != nil {
		return u, err
	}

	u.backup, err = archive.Verify(io.TeeReader(file, u.spool), o.RecoveryKey, nil)
	if err == nil {
		u.file, err = archive.NewReader(u.spool.reader(), o.RecoveryKey)
	}
	if err != nil {
		u.spool.close()
	}
	return u, err
}

func (s *Service) newRestorer(u upload) *restorer {
	return &restorer{Service: s, upload: u, attempt: ulid.Make().String(), volumes: map[string]*fsm.VolumeSet{}}
}

// restorer is one attempt to restore a verified backup.
type restorer struct {
	*Service
	upload
	attempt string
	// live is the state that the plan was made for.
	live *fsm.State
	plan *plan
	// volumes has for each group the empty volumes that this attempt has created, and that no other one loads.
	volumes map[string]*fsm.VolumeSet
	// synced are the groups whose dump this attempt has loaded, checked and synced.
	synced []string
	// emptyDumps are the loaded parts whose dump is the same as an empty instance's.
	emptyDumps []string
	// smallDumps are the others whose dump is no larger. It may differ only by a timestamp, or have a few rows in a padded page.
	smallDumps []string
	// replaced is the last state that this node had before the commit, and committed the first one after it.
	replaced, committed *fsm.State
	// secrets set the single secrets that differ from the live ones.
	secrets []fsm.PutSecret
	// source is the saved group, if the one that is loaded is a copy of it.
	source string
	// loadNotes are what the loads leave to do.
	loadNotes []client.RestoreNote
}

// partOf returns the name of the backup's part that a group is loaded from.
func (r *restorer) partOf(group string) string { return archive.Volume + cmp.Or(r.source, group) }

func (r *restorer) run(ctx context.Context) (_ *client.RestoreReport, err error) {
	r.plan, err = newPlan(r.backup, r.live, r.options, r.cfg.Cluster.Now())
	if err != nil {
		return nil, err
	}

	r.cfg.Log.Warn("restoring a backup", "backup", r.backup.Summary.ID, "parts", r.plan.restored, "includeErased", r.options.IncludeErased)
	switch {
	case len(r.plan.named(archive.Secret)) > 0:
		err = r.restoreSecrets(ctx)
	case !r.plan.resumes:
		err = r.replaceLiveData(ctx)
		r.committed = r.cfg.Cluster.State()
	}
	if err != nil {
		return nil, err
	}

	load := r.loadDumps
	if r.options.DryRun {
		load = r.rehearseLoads
	}
	err = cmp.Or(load(ctx), r.plan.shortfall)
	return r.report(context.WithoutCancel(ctx)), err
}

// replaceLiveData loads all that can be loaded beside the live data, and commits it.
func (r *restorer) replaceLiveData(ctx context.Context) error {
	var failure error
	for _, step := range []func(context.Context) error{r.dropAbandoned, r.checkFits, r.checkDiskSpace, r.uploadArtifacts, r.checkNodes, r.loadKeyspaces, r.commit} {
		failure = step(ctx)
		if failure != nil {
			break
		}
	}
	if failure == nil {
		return nil
	}

	if r.abandon(context.WithoutCancel(ctx)) {
		return nil
	}
	if fsm.KindOf(failure) == fsm.UnknownOutcome {
		return fsm.Errorf(fsm.UnknownOutcome, "backup", "", "may or may not have been restored: %v", failure).WithHint("repeat the command; without --again it restores nothing twice")
	}
	return withSuffix(failure, "; live data is unchanged")
}

func withSuffix(err error, suffix string) error {
	known, is := errors.AsType[*fsm.Error](err)
	if !is {
		return fmt.Errorf("%w%s", err, suffix)
	}

	longer := *known
	longer.Message += suffix
	return &longer
}

// abandon deletes the staged keyspaces of this attempt, and reports whether it was committed after all.
func (r *restorer) abandon(ctx context.Context) (isCommitted bool) {
	st, err := r.currentState(ctx)
	if err != nil {
		return false
	}

	for _, k := range st.StagedKeyspaces() {
		if k.Staged.Attempt == r.attempt {
			_, _ = r.propose(ctx, fsm.DeleteKeyspace{Keyspace: k.Name}) // status reports one that stays
		}
	}
	return r.cfg.Cluster.State().LastRestore().Attempt == r.attempt
}

func (r *restorer) uploadArtifacts(ctx context.Context) error {
	if !r.plan.restores(archive.State) {
		return nil
	}

	for _, part := range r.backup.Summary.Parts {
		if !strings.HasPrefix(part.Name, archive.Artifact) {
			continue
		}
		if err := r.uploadArtifact(ctx, r.file, part); err != nil {
			return err
		}
	}
	return nil
}

func (r *restorer) uploadArtifact(ctx context.Context, file *archive.Reader, part client.BackupPart) error {
	r.progress.report("restoring", part)
	if err := file.SkipTo(part.Name); err != nil {
		return err
	}

	digest, name := strings.TrimPrefix(part.Name, archive.Artifact), ""
	if a, exists := r.backup.State.Artifacts.Get(digest); exists {
		name = a.Name
	}
	_, err := r.cfg.Artifacts.Upload(ctx, digest, name, part.Bytes, file)
	return err
}

// checkNodes refuses a restore whose dumps could not be loaded, because no node can run their group.
func (r *restorer) checkNodes(context.Context) error {
	if !r.plan.restores(archive.State) {
		return nil
	}

	st := r.cfg.Cluster.State()
	for _, group := range r.plan.named(archive.Volume) {
		g, _ := r.backup.State.Groups.Get(group) // the plan has checked both
		t, _ := r.backup.State.TemplateAt(g.Template, g.Version)
		if obstacle := obstacleOfAllNodes(st, g, t); obstacle != "" {
			return fsm.Errorf(fsm.Conflict, "group", group, "could not load its dump on any node: %s", obstacle).WithHint("start the nodes as those of the old cluster were")
		}
	}
	return nil
}

// obstacleOfAllNodes says what keeps one of the nodes from running a group, or "" if any can.
func obstacleOfAllNodes(st *fsm.State, g *fsm.Group, t *fsm.Template) (obstacle string) {
	for name, n := range st.Nodes.All() {
		lacks := st.ArtifactObstacle(n, t)
		switch {
		case !slices.Contains(n.Drivers, t.Driver):
			lacks = "lacks the driver " + t.Driver
		case !g.Selects(n):
			lacks = "lacks the group's zone or node labels"
		case lacks == "":
			return ""
		}
		obstacle = "node " + name + " " + lacks
	}
	return obstacle
}

func (r *restorer) commit(ctx context.Context) error {
	summary := &r.backup.Summary
	cmd := fsm.CommitBackup{
		Backup: summary.ID, ClusterID: summary.ClusterID, Attempt: r.attempt, Again: r.options.Again, Force: r.options.Force, MinRevision: r.plan.minRevision,
		Keyspaces: len(r.plan.named(archive.Keyspace)), ReplacesState: slices.Contains(slices.Concat(r.options.Replace, r.options.Only), archive.State),
	}
	for _, group := range r.plan.named(archive.Volume) {
		vs, _ := r.live.VolumeSets.Get(group)
		cmd.Loads = append(cmd.Loads, fsm.PlannedLoad{
			Group: group, Replaces: vs.DataID(), BeforeStart: r.loadsBeforeStart(group), Files: hasFiles(r.backup, r.partOf(group)),
		})
	}

	r.replaced = r.cfg.Cluster.State()
	var res fsm.Result
	var err error
	if r.plan.restores(archive.State) {
		r.progress.report("restoring", client.BackupPart{Name: archive.State})
		res, err = r.cfg.Cluster.RestoreState(ctx, r.backup.State, r.options.RecoveryKey, func(state fsm.CommitRestore) fsm.Command {
			cmd.State = &state
			return cmd
		})
	} else {
		res, err = r.propose(ctx, cmd)
	}

	sets, _ := res.Value.([]*fsm.VolumeSet)
	for _, vs := range sets {
		r.volumes[vs.Group] = vs
	}
	return err
}
