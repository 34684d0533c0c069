package deploycmd

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cli/await"
	"github.com/pacelinehq/paceline/internal/cli/command"
	"github.com/pacelinehq/paceline/internal/cli/exit"
	"github.com/pacelinehq/paceline/internal/cli/spec"
	"github.com/pacelinehq/paceline/internal/deploy"
)

// writeSeparately deploys to a cluster with nodes of an earlier release, which cannot do it in one call.
func (d *deployment) writeSeparately(ctx context.Context, opts []client.Option) (*fsm.Group, error) {
	change, err := d.readTemplate(ctx)
	if err != nil {
		return nil, err
	}
	t, err := d.writeTemplate(ctx, change)
	if err != nil {
		return nil, err
	}

	g, err := d.writeGroup(ctx, t, opts)
	if err != nil && change.Current == nil { // the next deploy must not inherit the new template; a node keeps it if a group uses it
		_ = d.c.DeleteTemplate(ctx, t.Name, client.IfRevision(t.Revision))
	}
	return g, err
}

// readTemplate reads the template's latest version as Current, and the version that the group runs as Base. Both are nil for a new
// template.
func (d *deployment) readTemplate(ctx context.Context) (change deploy.Template, err error) {
	change = deploy.Template{Name: d.name, Patch: d.template, Artifact: d.upload.Artifact}
	if d.before != nil {
		change.Name = d.before.Template
	}

	change.Current, err = d.c.GetTemplate(ctx, change.Name, command.Strong)
	change.Base = change.Current
	if err != nil || d.before == nil {
		return change, command.IgnoreNotFound(err)
	}
	change.Base, err = d.c.GetTemplateVersion(ctx, change.Name, d.before.Version, command.Strong)
	return change, err
}

// writeTemplate writes the changed template, and returns the version to run. If nothing has changed, that is the group's present
// version.
func (d *deployment) writeTemplate(ctx context.Context, change deploy.Template) (*fsm.Template, error) {
	raw, notes, err := change.Merge()
	if err != nil {
		return nil, err
	}
	d.printNotes(notes)

	next := &fsm.Template{}
	if err := json.Unmarshal(raw, next); err != nil {
		return nil, err
	}
	change.DropDefaults(next)
	if change.IsBase(next) {
		return change.Base, nil
	}

	precondition := client.IfAbsent()
	if change.Current != nil {
		precondition = client.IfRevision(change.Current.Revision)
	}
	next, err = d.c.PutTemplate(ctx, *next, precondition)
	if err == nil && change.IsBase(next) { // the node has resolved the image's tag to the same digest as before
		return change.Base, nil
	}
	return next, d.explainConflict(err, fsm.StaleRevision)
}

// writeGroup creates the group, or moves it to a version.
func (d *deployment) writeGroup(ctx context.Context, t *fsm.Template, opts []client.Option) (*fsm.Group, error) {
	if d.before == nil || d.before.Version != t.Version { // naming an unchanged version would undo a concurrent deploy
		d.group["template"], d.group["version"] = t.Name, t.Version
	}
	deploy.CompleteSizes(d.before, d.group)

	method := http.MethodPatch
	if d.before == nil {
		method, opts = http.MethodPut, append(opts, client.IfAbsent())
	}
	done, err := spec.Submit(ctx, d.c, method, spec.PathOf("group", d.name), d.group, opts...)
	if err != nil {
		return nil, d.explainConflict(err, fsm.StaleRevision, fsm.NotFound)
	}
	d.printChanges(done.Changes)

	g := &fsm.Group{}
	if err := json.Unmarshal(done.Answer.Body, g); err != nil {
		return nil, err
	}
	if g.Template != t.Name || g.Version != t.Version {
		return nil, await.ErrMovedOn(g.Name, g.Template, g.Version)
	}
	return g, nil
}

// explainConflict rewords an error whose code is among kinds. Such a code means that another client has written between the deploy's
// own writes.
func (d *deployment) explainConflict(err error, kinds ...fsm.Kind) error {
	if err == nil || !slices.Contains(kinds, client.CodeOf(err)) {
		return err
	}
	return fsm.Errorf(fsm.Conflict, "group", d.name, "was modified by another client during this deploy: %s", exit.ProblemOf(err).Detail).
		WithHint("check what is running, then deploy again: paceline rollout list %s", d.name)
}
