package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// deletePatience is how long the deletion of a copy is waited for, besides the stop of its instance.
const deletePatience = time.Minute

// copier loads one saved group into a new, isolated one. It never reads or changes the live group.
type copier struct {
	*restorer
	name  string
	drill bool
	// group and template are as the backup has them.
	group    *fsm.Group
	template *fsm.Template
	node     string
}

func (r *restorer) newCopier(part, name string, drill bool) (*copier, error) {
	r.source = strings.TrimPrefix(part, archive.Volume)
	g, err := r.backup.State.Groups.Lookup(r.source)
	if err != nil {
		return nil, err
	}

	t, err := r.backup.State.TemplateAt(g.Template, g.Version)
	return &copier{restorer: r, name: name, drill: drill, group: g, template: t}, err
}

// checkCopyOptions refuses options that have no meaning with or without --as.
func checkCopyOptions(o client.RestoreOptions) error {
	isOneVolume := len(o.Only) == 1 && strings.HasPrefix(o.Only[0], archive.Volume)
	switch {
	case o.As == "" && o.AllowUnisolated:
		return fsm.Errorf(fsm.Invalid, "restore", "", "takes --allow-unisolated only with --as")
	case o.As != "" && !isOneVolume:
		return fsm.Errorf(fsm.Invalid, "restore", "", "takes --as only with one volume").WithHint("name it, as in --only volume/db")
	}
	return nil
}

// restoreCopy is a restore with --as. A copy that does not load is deleted.
func (r *restorer) restoreCopy(ctx context.Context) (*client.RestoreReport, error) {
	if err := checkOptions(r.options, offeredParts(r.backup)); err != nil {
		return nil, err
	}
	c, err := r.newCopier(r.options.Only[0], r.options.As, false)
	if err != nil {
		return nil, err
	}

	if err := c.create(ctx); err != nil {
		return nil, err
	}
	if r.options.DryRun {
		return c.report(), nil
	}

	if err := c.load(ctx); err != nil {
		reason, remedy := c.explain(err)
		return nil, fsm.Errorf(fsm.Conflict, "group", c.name, "was not loaded: %s; %s", reason, c.awaitDeletion(ctx)).WithHint("%s", remedy)
	}
	return c.report(), nil
}

// create makes the copy, with empty volumes.
func (c *copier) create(ctx context.Context) error {
	cmd := fsm.CreateCopy{
		Load:    fsm.PlannedLoad{Group: c.name, BeforeStart: c.loadsBeforeStart(c.name), Files: hasFiles(c.backup, c.partOf(c.name))},
		Attempt: c.attempt, Backup: c.backup.Summary.ID, Group: *c.group, Template: *c.template,
		Drill: c.drill, Unisolated: c.options.AllowUnisolated,
	}
	cmd.Group.ImageUser = c.backup.State.KeepsImageUser(c.group.Name) // it belongs to the data
	cmd.Template.Turns, cmd.Template.Handles = false, nil             // a copy has no service, and so no durable keys
	if err := c.live.CheckLevel(cmd); err != nil {
		return err
	}

	var err error
	if cmd.Secrets, err = c.sealOwnSecrets(ctx); err != nil {
		return err
	}
	if err := c.provideArtifacts(ctx); err != nil {
		return err
	}
	if cmd.Node, err = c.chooseNode(ctx, cmd); err != nil {
		return err
	}

	res, err := c.propose(ctx, cmd)
	vs, isCreated := res.Value.(*fsm.VolumeSet)
	if !isCreated { // the entry may have been applied all the same
		c.rollBack(context.WithoutCancel(ctx))
		return cmp.Or(err, fmt.Errorf("node %s is behind the cluster", c.cfg.Node))
	}

	c.node, c.volumes[c.name] = cmd.Node, vs
	return nil
}

// sealOwnSecrets returns the values that the saved instance had. The live ones may be rotated or deleted.
func (c *copier) sealOwnSecrets(ctx context.Context) (list []fsm.PutSecret, _ error) {
	names := map[string]bool{}
	for _, use := range c.template.Secrets {
		names[use.Secret] = true
	}
	if c.template.RegistrySecret != "" && !hasLiveLogin(c.live, c.template) {
		names[c.template.RegistrySecret] = true
	}

	for _, name := range slices.Sorted(maps.Keys(names)) {
		saved, err := c.backup.State.SecretFor(&fsm.Instance{Group: c.group.Name, Rollout: c.group.Rollout}, name)
		if err != nil {
			return nil, err
		}
		cmd, _, err := c.sealSaved(ctx, saved, c.name+"/"+name)
		if err != nil {
			return nil, err
		}
		list = append(list, cmd)
	}
	return list, nil
}

// hasLiveLogin reports whether a live template sends the same secret to the same registry, for the same image. The
// registry may have revoked the backup's login.
func hasLiveLogin(live *fsm.State, saved *fsm.Template) bool {
	wanted, err := fsm.ParseImage(saved.Image)
	for _, t := range live.Templates.All() {
		if image, _ := fsm.ParseImage(t.Image); err == nil && t.RegistrySecret == saved.RegistrySecret && image.Name == wanted.Name {
			return true
		}
	}
	return false
}

// provideArtifacts uploads the saved program and files, unless the cluster has them. They expire once no template uses them.
func (c *copier) provideArtifacts(ctx context.Context) error {
	for _, digest := range c.template.LaunchArtifacts() {
		if err := c.provideArtifact(ctx, digest); err != nil {
			return err
		}
	}
	return nil
}

func (c *copier) provideArtifact(ctx context.Context, digest string) error {
	part, isSaved := c.backup.Part(archive.Artifact + digest)
	if a, exists := c.live.Artifacts.Get(digest); !isSaved || (exists && len(a.Nodes) > 0) {
		return nil
	}

	file, err := archive.NewReader(c.spool.reader(), c.options.RecoveryKey) // the shared reader may be past it
	if err != nil {
		return err
	}
	return c.uploadArtifact(ctx, file, part)
}

// load fills and checks the copy. If that fails, the copy is being deleted.
func (c *copier) load(ctx context.Context) error {
	watched, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { c.renewLoads(watched) })
	wg.Go(func() { cancel(c.watchNode(watched)) })

	err := c.loadDump(watched, c.name)
	if cause, isOfNode := errors.AsType[*nodeError](context.Cause(watched)); isOfNode && err != nil {
		err = cause
	}
	cancel(nil)
	wg.Wait()
	if err == nil {
		return nil
	}

	now := c.rollBack(context.WithoutCancel(ctx))
	if g, exists := now.Groups.Get(c.name); exists && !g.Deleting && c.hasLoaded(now, c.name) { // only a response was lost
		return nil
	}
	return err
}

// explain says why a load has failed, and what to do.
func (c *copier) explain(err error) (reason, remedy string) {
	reason, remedy = causeAndRemedy(err)
	if len(c.template.Links) > 0 {
		remedy += "; a copy has no links, so a program that needs them to be healthy cannot pass"
	}
	return reason, remedy
}

// isDeleted says of a copy that nothing is left of it.
const isDeleted = "the copy is deleted"

// awaitDeletion waits until the copy's group and directories are gone, and says what has become of it.
func (c *copier) awaitDeletion(ctx context.Context) string {
	stop := c.template.StopOrDefault()
	ctx, cancel := context.WithTimeout(ctx, deletePatience+stop.Grace.Std()+stop.Drain.Std()+stop.Timeout.Std())
	defer cancel()

	for {
		st := c.cfg.Cluster.State()
		vs, hasDirectories := st.VolumeSets.Get(c.name)
		g, exists := st.Groups.Get(c.name)
		switch {
		case !exists && !hasDirectories:
			return isDeleted
		case exists && !g.Deleting && !vs.HasLease():
			return "the copy stays until you run `paceline group delete " + c.name + "`"
		case !isUp(st, c.node):
			return "the copy's files are deleted when node " + c.node + " is back"
		}

		c.progress.report("deleting", client.BackupPart{Name: "group " + c.name})
		if !async.Sleep(ctx, startPoll) {
			return "the copy is still being deleted"
		}
	}
}

func (c *copier) report() *client.RestoreReport {
	isolation := "no traffic and no network"
	if c.template.Driver != fsm.DriverDocker {
		isolation = "no traffic, but with the network of its node"
	}

	change := fmt.Sprintf("group %s %s created on node %s, with the backup's data and version of group %s, and %s",
		c.name, c.verb("was", "would be"), c.node, c.source, isolation)
	c.loadNotes = append(c.loadNotes, c.emptyVolumeNotes(c.options.Only)...)
	c.note("paceline exec "+c.name+" -- COMMAND", "its data is reached only from inside")
	c.note("paceline group delete "+c.name, "it is not backed up, and its volumes are deleted with it")
	return &client.RestoreReport{Backup: c.backup.Summary, DryRun: c.options.DryRun, Restored: c.options.Only, Changes: []string{change}, Notes: c.loadNotes}
}
