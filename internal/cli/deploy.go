package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// deployment is one run of `paceline deploy`.
type deployment struct {
	*app
	c    *client.Client
	name string
	// before is the group as it was; nil for a new one.
	before *fsm.Group
	// template and group are the fields that the flags name.
	template, group document
	// upload is the new program; its Artifact is nil if the program stays.
	upload uploaded
	// newTemplate says that this deploy creates the template.
	newTemplate bool
}

func deployCommand(a *app) *cobra.Command {
	var cmd *cobra.Command
	var ofTemplate *fields
	var ofGroup fields
	var reason *string
	var detach *bool
	cmd = a.verb("deploy GROUP [PATH]", "Upload a program and roll it out, rolling back if it fails",
		"paceline deploy web ./build/web --check-http /healthz --route --min 3\n"+
			"paceline deploy web ./build/web                  # new version, same settings\n"+
			"paceline deploy web ./build/web --canary 5%,25%  # compare it with the old one first\n"+
			"paceline deploy web ./dist --command bin/web     # a directory, tar or tar.gz\n"+
			"paceline deploy web --env COLOR=blue             # same program, new setting\n"+
			"paceline deploy web --env-file .env --check-host example.org --buffer-requests",
		checked(cobra.RangeArgs(1, 2)), func(ctx context.Context, c *client.Client, args []string) error {
			d := &deployment{app: a, c: c, name: args[0], template: document{}, group: document{}}
			if err := cmp.Or(ofTemplate.fill(cmd, d.template), ofGroup.fill(cmd, d.group)); err != nil {
				return err
			}
			if err := d.prepare(ctx, cmd, args[1:]); err != nil {
				return err
			}
			t, err := d.writeTemplate(ctx)
			if err != nil {
				return err
			}
			a.tellPushedMetric(cmd, d.name)
			g, err := d.writeGroup(ctx, t, append(scaleOn(cmd), client.WithReason(cmp.Or(*reason, "deploy"))))
			if err != nil {
				return err
			}
			return d.follow(ctx, g, *detach)
		})
	cmd.Long = `Upload a program, make it the next version of the group's template, and follow the rollout.

PATH is an executable, a directory, a tar or tar.gz archive, or the output of "docker save". The program must
listen on $PORT. The template and group are created if they do not exist, with one instance unless --min is set.
Settings that you do not specify keep their current values. Ctrl-C stops watching; the rollout continues.
If launches fail, the last output of a failed instance is printed, with the values of its secrets masked
in their common encodings.

The new version is rolled back if its requests fail, time out or are much slower than the old version's. The
cluster keeps watching for that after the rollout, for 5 minutes by default; --wait-watch waits for the result.

Exit codes: 0 the version is fully rolled out, 1 the rollout failed, 3 the rollout stalled or watching was
interrupted, 5 a newer deploy superseded it.`
	cmd.GroupID = groupTools
	ofTemplate = templateFields(cmd)
	_ = cmd.Flags().MarkHidden("artifact") // PATH says it
	settingFields(cmd, &ofGroup)
	reason, detach = reasonFlag(cmd), detachFlag(cmd)
	a.waitWatchFlag(cmd)
	GroupFlags(cmd, deployFlagGroups)
	return cmd
}

var strong = client.WithConsistency(client.Strong)

// prepare uploads the program, if a path is given, and reads the group.
func (d *deployment) prepare(ctx context.Context, cmd *cobra.Command, paths []string) (err error) {
	if !fsm.ValidName(d.name) {
		return &usageError{text: fmt.Sprintf("invalid group name %q: use lowercase letters, digits and dashes", d.name), hint: "the group name comes first: paceline deploy web ./build/web"}
	}
	if len(paths) > 0 {
		if d.upload, err = d.uploadArtifact(ctx, d.c, paths[0]); err != nil {
			return err
		}
	}
	if d.before, err = d.c.GetGroup(ctx, d.name, strong); err != nil {
		return ignoreNotFound(err)
	}
	return completeGroupPatch(ctx, d.c, cmd, d.name, d.group)
}

func ignoreNotFound(err error) error {
	if client.CodeOf(err) == fsm.NotFound {
		return nil
	}
	return err
}

// writeTemplate returns the version to run. It makes a new one unless the group has an equal one.
func (d *deployment) writeTemplate(ctx context.Context) (*fsm.Template, error) {
	name := d.name
	if d.before != nil {
		name = d.before.Template
	}
	current, err := d.c.GetTemplate(ctx, name, strong)
	if ignoreNotFound(err) != nil {
		return nil, err
	}
	base := current
	if d.before != nil { // a newer version was taken back, or is another group's
		if base, err = d.c.GetTemplateVersion(ctx, name, d.before.Version, strong); err != nil {
			return nil, err
		}
	}
	next, err := d.describe(base)
	if err != nil {
		return nil, err
	}
	if current != nil && current.Version != base.Version {
		_, _ = fmt.Fprintf(d.Err, "note: using the settings of v%d, the group's current version, not those of v%d\n", base.Version, current.Version)
	}
	if next.Name = name; base != nil && len(fsm.CompareTemplates(base, next)) == 0 {
		return base, nil
	}
	unchanged := client.IfAbsent()
	if d.newTemplate = current == nil; !d.newTemplate {
		unchanged = client.IfRevision(current.Revision)
	}
	next, err = d.c.PutTemplate(ctx, *next, unchanged)
	if err == nil && base != nil && len(fsm.CompareTemplates(base, next)) == 0 { // the tag of an image has not moved
		return base, nil
	}
	return next, d.overtaken(err, fsm.StaleRevision)
}

// describe returns a template version, nil for none, with the flags and the program of the deploy.
func (d *deployment) describe(base *fsm.Template) (*fsm.Template, error) {
	if base == nil {
		if base = (&fsm.Template{}); d.upload.Artifact == nil && d.template["command"] == nil && d.template["image"] == nil {
			return nil, &usageError{text: "PATH is required: template " + d.name + " does not exist yet", hint: "paceline deploy " + d.name + " ./build/" + d.name}
		}
	}
	if up := d.upload; up.Artifact != nil {
		_, has := up.Programs[path.Clean(base.Command)]
		up.describe(d.template, has || base.Artifact != "" && path.IsAbs(base.Command)) // an interpreter stays
	}
	var row document
	next := &fsm.Template{}
	if err := convert(base, &row); err != nil {
		return nil, err
	}
	d.dropProgram(row)
	client.DropCheckFields(row, d.template)
	row = client.MergePatch(row, d.template)
	if row["driver"] == "" {
		delete(row, "driver")
	}
	runProcess(row)
	if up := d.upload; up.Artifact != nil && len(up.Programs) > 1 && row["driver"] == "process" && (row["command"] == nil || row["command"] == "") {
		names := slices.Sorted(maps.Keys(up.Programs))
		return nil, &usageError{text: "--command is required: the upload contains several executables", hint: clean("choose one of: " + strings.Join(names[:min(len(names), 8)], ", "))}
	}
	if err := convert(row, next); err != nil {
		return nil, err
	}

	// A flag that is set to its default, such as --stop-signal-all=false, is no reason for a new version.
	next.Stop = nilIfStillUnset(base.Stop, next.Stop)
	next.Networking = nilIfStillUnset(base.Networking, next.Networking)
	return next, nil
}

// nilIfStillUnset returns after, or nil if it is empty and there was nothing before.
func nilIfStillUnset[T comparable](before, after *T) *T {
	var zero T
	if before == nil && after != nil && *after == zero {
		return nil
	}
	return after
}

// dropProgram removes from a template what belongs to a program that the deploy replaces. The
// command and arguments of a process mean nothing in a container, and the other way round.
func (d *deployment) dropProgram(row document) {
	if d.upload.Artifact == nil && d.template["image"] == nil {
		return
	}
	d.dropRegistrySecret(row)
	delete(row, "artifact")
	delete(row, "image")
	if isProcess := d.upload.Artifact != nil && d.upload.Image == nil; isProcess != (row["driver"] == "process") {
		delete(row, "driver")
		delete(row, "command")
		delete(row, "args")
		networking, _ := row["networking"].(map[string]any)
		delete(networking, "containerPort")
	}
}

// dropRegistrySecret removes the login from a template unless its new image comes from the same
// registry: no other registry may get the password by accident.
func (d *deployment) dropRegistrySecret(row document) {
	before, _ := row["image"].(string)
	after, _ := d.template["image"].(string)
	isSameRegistry := d.upload.Artifact == nil && registryOf(before) == registryOf(after)
	if row["registrySecret"] == nil || d.template["registrySecret"] != nil || isSameRegistry {
		return
	}

	delete(row, "registrySecret")
	_, _ = fmt.Fprintln(d.Err, "note: the new program does not come from the old image's registry, so its login is removed; to set one: --registry-secret SECRET")
}

// registryOf returns the registry of an image, or "" if it is not a valid reference.
func registryOf(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}

// convert fills one value from another through JSON.
func convert(from, to any) error {
	raw, err := json.Marshal(from)
	if err != nil {
		return usagef("cannot encode the input as JSON: %v", err)
	}
	return json.Unmarshal(raw, to)
}

// writeGroup creates the group, or moves it to a version. --min raises a lower maximum that is not named.
func (d *deployment) writeGroup(ctx context.Context, t *fsm.Template, opts []client.Option) (*fsm.Group, error) {
	if d.before == nil || d.before.Version != t.Version { // naming the old one would undo a deploy that has come between
		d.group["template"], d.group["version"] = t.Name, t.Version
	}
	method, most := http.MethodPatch, 0
	if d.before != nil {
		most = d.before.MaxSize
	} else {
		method, opts = http.MethodPut, append(opts, client.IfAbsent())
		d.group["minSize"] = cmp.Or(d.group["minSize"], any(1))
	}
	if least, named := d.group["minSize"].(int); named && d.group["maxSize"] == nil && max(least, 1) > most {
		d.group["maxSize"] = max(least, 1)
	}
	done, err := submit(ctx, d.c, method, pathOf("group", d.name), d.group, opts...)
	if err != nil {
		if d.newTemplate { // or the next deploy would inherit its settings; one that a group uses stays
			_ = d.c.DeleteTemplate(ctx, t.Name, client.IfRevision(t.Revision))
		}
		return nil, d.overtaken(err, fsm.StaleRevision, fsm.NotFound)
	}
	for _, x := range done.changes {
		if x.Field != "version" {
			_, _ = fmt.Fprintln(d.Err, clean(x.String()))
		}
	}
	g := &fsm.Group{}
	if err := json.Unmarshal(done.answer.Body, g); err != nil {
		return nil, err
	}
	if g.Template != t.Name || g.Version != t.Version {
		return nil, errMovedOn(g.Name, g.Template, g.Version)
	}
	return g, nil
}

// overtaken explains the errors of some kinds by a write that came between two of the deploy's own.
func (d *deployment) overtaken(err error, kinds ...fsm.Kind) error {
	if err == nil || !slices.Contains(kinds, client.CodeOf(err)) {
		return err
	}
	return fsm.Errorf(fsm.Conflict, "group", d.name, "was modified by another client during this deploy: %s", problemOf(err).Detail).
		WithHint("check what is running, then deploy again: paceline rollout list %s", d.name)
}

// follow finds the rollout that leads to the version which g has, and follows it.
func (d *deployment) follow(ctx context.Context, g *fsm.Group, detach bool) error {
	var meta client.Meta
	st, err := d.c.GroupStatus(ctx, g.Name, strong, client.Capture(&meta))
	if err != nil {
		return err
	}
	r, want := st.Rollout, fsm.RolloutSucceeded
	switch {
	case g.Rollout > 0 && (d.before == nil || g.Rollout > d.before.Rollout):
		r, err = d.c.GetRollout(ctx, g.Name, g.Rollout, strong)
	case st.Template != g.Template || st.Version != g.Version:
		return errMovedOn(st.Group, st.Template, st.Version)
	case r == nil && (d.before == nil || d.before.Version != g.Version || len(st.Versions) > 1):
		return fsm.Errorf(fsm.Unavailable, "group", g.Name, "is being updated to %s without a rollout, because not all nodes are upgraded", g.Release()).
			WithHint("to follow its progress: paceline group status %s --watch", g.Name)
	case r == nil || r.State.Terminal():
		return d.confirm(ctx, g, meta.Index, detach)
	case r.State == fsm.RolloutRollingBack:
		want = fsm.RolloutRolledBack
	case r.State == fsm.RolloutFailed || r.State == fsm.RolloutStalled:
		r, err = d.c.ResumeRollout(ctx, g.Name, client.Capture(&meta))
	}
	if err != nil {
		return err
	}
	if b := d.before; b != nil && b.Rollout == g.Rollout && (!slices.Equal(b.Update.Canary, g.Update.Canary) || b.Update.BlueGreen != g.Update.BlueGreen) {
		_, _ = fmt.Fprintf(d.Err, "note: the rollout in progress keeps its original steps; to skip them: paceline group promote %s --all\n", g.Name)
	}
	if detach {
		return showOne(d.app, d.Out, rolloutView(d.app), r)
	}
	if err := d.followRollout(ctx, d.c, r, meta.Index, want); err != nil || d.before != nil || !d.human() {
		return err
	}
	if g.Service == nil {
		return d.said("no traffic is routed to this group; to enable routing: paceline deploy %s --route", g.Name)
	}
	return d.said("every node routes to this group: %s (the shared port is 7780 by default)", clean(routes(g.Service)))
}

// confirm says that a group has the version already, once its instances are healthy.
func (d *deployment) confirm(ctx context.Context, g *fsm.Group, index uint64, detach bool) error {
	if !detach {
		if err := d.awaitGroup(ctx, d.c, g.Name, g.Release(), time.Minute, index); err != nil {
			return err
		}
	}
	if err := d.awaitCurrentWatch(ctx, d.c, g.Name); err != nil {
		return err
	}
	if d.human() || g.Rollout == 0 {
		return d.said("%s is already running", g.Release())
	}
	r, err := d.c.GetRollout(ctx, g.Name, g.Rollout, strong)
	if err != nil {
		return err
	}
	return showOne(d.app, d.Out, rolloutView(d.app), r)
}
