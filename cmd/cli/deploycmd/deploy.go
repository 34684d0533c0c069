// Package deploycmd has the command deploy.
package deploycmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/cli/groupcmd"
	"github.com/pacelinehq/paceline/cmd/cli/groupflags"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/templateflags"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// deployment is one run of `paceline deploy`.
type deployment struct {
	out  *output.Printer
	c    *client.Client
	name string
	// before is the group as it was; nil for a new one.
	before *fsm.Group
	// template and group are the fields that the flags name.
	template, group spec.Document
	// upload is the new program; its Artifact is nil if the program stays.
	upload upload.Uploaded
	// mounted are the digests of the files that --mount names.
	mounted []string
	// imageIsUnknown says that no node could inspect the image at the deploy.
	imageIsUnknown bool
	// mayLackVolume says that the nodes may refuse the image for a VOLUME that the deploy did not know of.
	mayLackVolume bool
	// hasHostFlag says that a folder's deploy has --host, which implies --https.
	hasHostFlag bool
	// isDryRun says that nothing is uploaded or written.
	isDryRun bool
	build    *buildFlags
	follower follow.Follower
}

// Command makes `paceline deploy`.
func Command(env *command.Env) *cobra.Command {
	var cmd *cobra.Command
	var templateFields *spec.Fields
	var groupFields spec.Fields
	var build buildFlags
	var reason *string
	var detach, dryRun *bool
	cmd = env.Verb("deploy [GROUP] [PATH]", "Deploy a folder or a program, and roll back if it fails",
		"paceline deploy                                  # this folder: its paceline.yaml, compose.yaml or Dockerfile\n"+
			"paceline deploy --host shop.example.com          # the same, with HTTPS; saves the host\n"+
			"paceline deploy ./cart --dry-run                 # the plan for another folder\n"+
			"paceline deploy web ./build/web --check-http /healthz --route --min 3\n"+
			"paceline deploy web ./build/web                  # new version, same settings\n"+
			"paceline deploy web ./build/web --canary 5%,25%  # compare it with the old one first\n"+
			"paceline deploy web ./build/web --dry-run        # show what would change\n"+
			"paceline deploy web ./dist --command bin/web     # a directory, tar or tar.gz\n"+
			"paceline deploy web . --build --route            # from a Dockerfile\n"+
			"paceline deploy web ./build/web --host shop.example.com --https\n"+
			"paceline deploy web --env COLOR=blue             # same program, new setting\n"+
			"paceline deploy api ./build/api --internal       # reachable only from the cluster's machines\n"+
			"paceline deploy web --link api                   # sets API_URL, API_HOST and API_PORT\n"+
			"paceline deploy bank ./bank.py --shard-key path:2 --turns --check-http /healthz\n"+
			"paceline deploy db --image postgres:17 --volume data:/var/lib/postgresql/data --internal=5432/tcp\n"+
			"paceline deploy front --image nginx:1.27 --mount ./nginx.conf:/etc/nginx/nginx.conf --volume web/uploads:/srv:ro\n"+
			"paceline deploy web --env-file .env --check-host example.org --buffer-requests",
		command.Args(checkForm), func(ctx context.Context, c *client.Client, args []string) error {
			if dir := folderOf(args); dir != "" {
				return deployFolder(ctx, env, c, cmd, dir)
			}

			d := &deployment{out: env.Out, c: c, name: args[0], template: spec.Document{}, group: spec.Document{}, isDryRun: *dryRun, build: &build, follower: follow.New(env.Out, c, cmd)}
			if err := groupflags.ImplyDurable(cmd); err != nil {
				return err
			}
			if err := cmp.Or(templateFields.Fill(cmd, d.template), groupFields.Fill(cmd, d.group)); err != nil {
				return err
			}
			if err := d.prepare(ctx, env, cmd, args[1:]); err != nil {
				return err
			}
			if err := d.mergeWithRunningTemplate(ctx, cmd); err != nil {
				return err
			}
			groupflags.NotePushedMetric(env.Out, cmd, d.name)
			spec.WarnOfCommands(env.Out, fsm.KindTemplate, d.name, d.template)
			opts := slices.Concat(groupflags.ScaleOn(cmd), groupflags.ChangeVolumes(cmd), groupflags.AdoptData(cmd))
			opts = append(opts, spec.Confirmed(cmd))
			if d.isDryRun {
				return d.plan(ctx, opts)
			}

			reasonOption := client.WithReason(cmp.Or(*reason, "deploy"))
			g, err := d.write(ctx, append(opts, reasonOption))
			if err != nil {
				return err
			}

			groupcmd.WarnOfUnreachedNodes(ctx, env.Out, d.c, g)
			hosts := d.hostsToAwait(ctx, cmd, g)
			if err := d.rollOut(ctx, g, *detach, opts, reasonOption); err != nil {
				return err
			}
			d.warnOfFetchedImage(ctx)
			if *detach && d.imageIsUnknown {
				filecmd.NoteUnknownImage(env.Out, g, "deploy")
			}
			if err := d.printPrivateServices(ctx, cmd, g); err != nil || *detach {
				return err
			}
			return d.awaitCertificates(ctx, cmd, hosts)
		})
	cmd.PreRunE = func(_ *cobra.Command, args []string) error { return prepareFolder(env, args) }
	cmd.Long = `Deploy a folder or a program, and roll back if it fails.

Without GROUP, it deploys the current folder, or one such as ./cart: its paceline.yaml, or else its compose.yaml,
which it writes for a Dockerfile. It builds, shows the plan, applies that file, and prints the URL. Settings that the
file omits are reset, but it asks before it removes a route, a protection, a variable or a secret.

For a folder, --host sets up the route and HTTPS, and names missing DNS records; a new folder without one gets port 80.

With GROUP, it deploys the program at PATH, or an --image. The settings come from the flags, and paceline.yaml is
ignored. Settings that you do not specify keep their current values.

The deploy of a folder asks once for the CA's terms, and which Compose service and ports are public; --accept-terms,
--service, --container-port and --publish answer instead. Hosts and ports are saved in the folder. Of the other flags, it
accepts only --dry-run, --plan, --detach, --wait-watch, --https-wait, --change-volumes and --adopt-data.

PATH is an executable, a directory, a tar or tar.gz archive, or the output of "docker save". With --build, it is
a directory with a Dockerfile, which your own docker command builds, also for --dry-run. The program must
listen on $PORT. The template and group are created if they do not exist, with one instance unless --min is set.
The program becomes the next version of the group's template. Ctrl-C stops watching; the rollout continues.
If launches fail, the last output of a failed instance is printed, with the values of its secrets masked
in their common encodings.

Environment files such as .env are not uploaded. Paceline's keys and backups are refused, and so is an image that
contains one of these files. To upload one anyway, name it in .pacelineignore with a line such as !.env.

The new version is rolled back if its requests fail, time out or are much slower than the old version's. The
cluster keeps watching for that after the rollout, for 5 minutes by default; --wait-watch waits for the result.

A group with a --volume has one instance, which stops before the next one starts unless its volumes allow an overlap.
Only you can roll back a version that has been healthy on the data, or whose new program has written to it.
A new group also gets a volume for each VOLUME of its image. If it may have several instances, it is refused until
you name that path with --temporary-path.

With --https, or when it adds a host to an HTTPS service, it then waits for the certificates that are missing.
A failed order never rolls the version back.

Exit codes: 0 the version is fully rolled out, 1 the rollout failed, 3 the rollout stalled or watching was
interrupted, 5 a newer deploy superseded it, 8 the version is rolled out but a certificate is missing.`
	templateFields = templateflags.Fields(cmd)
	_ = cmd.Flags().MarkHidden("artifact") // PATH says it
	build.add(cmd)
	groupflags.Fields(cmd, &groupFields)
	groupflags.AdoptDataFlag(cmd)
	reason, detach = follow.ReasonFlag(cmd), follow.DetachFlag(cmd)
	dryRun = cmd.Flags().Bool("dry-run", false, "show what would change, without uploading or changing anything in the cluster; unlike plan, it runs a folder's build, and exits with 0 if there are changes")
	cmd.Flags().String("plan", "", "for a folder, deploy only the plan with this `hash`, and ask nothing; exit with code 5 if the changes would differ")
	follow.WaitWatchFlag(cmd)
	httpsWaitFlag(cmd)
	setupFlags(cmd)
	command.GroupFlags(cmd, spec.DeployFlagGroups)
	return env.Complete(cmd, command.GroupNames)
}

// prepare checks the arguments, uploads the program if a path is given, reads the stored group into d.before, and resolves the
// group's flags against it.
func (d *deployment) prepare(ctx context.Context, env *command.Env, cmd *cobra.Command, paths []string) (err error) {
	if !fsm.ValidName(d.name) {
		return &exit.UsageError{Text: fmt.Sprintf("invalid group name %q: use lowercase letters, digits and dashes", d.name), Hint: "the group name comes first: paceline deploy web ./build/web"}
	}
	if err := cmp.Or(groupflags.CheckInternalSyntax(cmd, paths), d.build.check(cmd, d.name, paths)); err != nil {
		return err
	}
	if err := d.checkPassedOver(ctx, env, cmp.Or(paths...)); err != nil {
		return err
	}
	if len(paths) > 0 {
		if err := d.uploadProgram(ctx, cmd, paths[0]); err != nil {
			return err
		}
		d.template["artifact"] = d.upload.Digest
	}

	d.before, err = d.c.GetGroup(ctx, d.name, command.Strong)
	if client.CodeOf(err) == fsm.NotFound {
		groupflags.ResolveNew(d.group)
		return cmp.Or(groupflags.ResolveHTTPS(cmd, d.group, nil), d.checkProgram(ctx))
	}
	if err != nil {
		return err
	}
	return groupflags.ResolvePatch(ctx, d.out, d.c, cmd, d.name, d.group)
}

// uploadProgram uploads what is at a path, or the image that is built from it.
func (d *deployment) uploadProgram(ctx context.Context, cmd *cobra.Command, path string) (err error) {
	source := upload.Source{Path: path, Private: templateflags.EnvFiles(cmd)}
	if d.build.isOn {
		built, err := d.buildProgram(ctx, cmd)
		if err != nil {
			return err
		}
		defer built.Close()
		source.Path, source.Context = built.Archive, path
	}
	d.noteDockerfile(source.Path)

	if d.isDryRun {
		d.upload, err = upload.Describe(ctx, d.out, source)
	} else {
		d.upload, err = upload.Artifact(ctx, d.out, d.c, source)
	}
	return err
}

// mergeWithRunningTemplate merges flags such as --link and --unmount with the lists of the version that the group runs, because a
// patch replaces a list as a whole. It also uploads the files of --mount.
func (d *deployment) mergeWithRunningTemplate(ctx context.Context, cmd *cobra.Command) error {
	if !templateflags.NeedsBase(cmd, d.template) && !templateflags.ChangesFiles(cmd) {
		return nil
	}
	running, err := d.runningTemplate(ctx)
	if err != nil {
		return err
	}

	base := cmp.Or(running, &fsm.Template{})
	templateflags.WarnOfDroppedHandles(d.out, cmd, base)
	if err := templateflags.MergeLinks(d.out, cmd, base, d.template); err != nil {
		return err
	}
	if err := templateflags.MergeVariables(d.out, cmd, base, d.template); err != nil {
		return err
	}
	if err := templateflags.MergeVolumes(d.out, cmd, base, d.template); err != nil || !templateflags.ChangesFiles(cmd) {
		return err
	}

	uploader := d.c
	if d.isDryRun {
		uploader = nil // MergeFiles then only computes digests
	}
	d.mounted, err = templateflags.MergeFiles(ctx, d.out, uploader, cmd, base, d.template)
	return err
}

// runningTemplate returns the version that the group runs. For a new group, it returns the latest version of the template with
// the group's name, or nil.
func (d *deployment) runningTemplate(ctx context.Context) (*fsm.Template, error) {
	if d.before != nil {
		return d.c.GetTemplateVersion(ctx, d.before.Template, d.before.Version, command.Strong)
	}

	latest, err := d.c.GetTemplate(ctx, d.name, command.Strong)
	return latest, command.IgnoreNotFound(err)
}

// checkProgram refuses a first deploy that names no program and has no template to take one from.
func (d *deployment) checkProgram(ctx context.Context) error {
	if deploy.NamesProgram(d.template) {
		return nil
	}

	_, err := d.c.GetTemplate(ctx, d.name, command.Strong)
	if client.CodeOf(err) == fsm.NotFound {
		return &exit.UsageError{Text: "PATH is required: template " + d.name + " does not exist yet", Hint: "paceline deploy " + d.name + " ./build/" + d.name}
	}
	return err
}

// write sends the deploy, prints its notes and changes, and returns the group with the version and the rollout to follow.
func (d *deployment) write(ctx context.Context, opts []client.Option) (*fsm.Group, error) {
	done, err := d.c.Deploy(ctx, d.name, client.DeployRequest{Template: d.template, Group: d.group}, opts...)
	if err != nil {
		return nil, err
	}

	d.printNotes(done.Notes)
	d.warnOfImage(done.Image)
	d.mayLackVolume = done.Image != nil && (!done.Image.Known || done.Image.BlocksLaunch)
	d.printChanges(done.Changes)

	g := &done.Group
	if done.Started { // the response to a retry has the group as it is now, perhaps after another deploy
		g.Template, g.Version, g.Rollout = done.Rollout.To.Template, done.Rollout.To.Version, done.Rollout.ID
	}
	return g, nil
}

func (d *deployment) printNotes(notes []string) {
	for _, note := range notes {
		d.out.Notef("note: %s", note)
	}
}

// printChanges prints the group's changed settings. The rollout shows the version.
func (d *deployment) printChanges(changes []fsm.Difference) {
	for _, x := range changes {
		if x.Field != "version" {
			spec.PrintChange(d.out, x)
		}
	}
}

// follow follows the rollout that leads to g's version: a new one, or one that is in progress or must be resumed. With detach, it
// only shows the rollout. For a new group, it then prints how clients reach the group.
func (d *deployment) follow(ctx context.Context, g *fsm.Group, detach bool) error {
	var meta client.Meta
	st, err := d.c.GroupStatus(ctx, g.Name, command.Strong, client.Capture(&meta))
	if err != nil {
		return err
	}
	groupcmd.NoteMaintenance(d.out, st)

	r, want := st.Rollout, fsm.RolloutSucceeded
	switch {
	case g.Rollout > 0 && (d.before == nil || g.Rollout > d.before.Rollout): // this deploy has begun a rollout
		r, err = d.c.GetRollout(ctx, g.Name, g.Rollout, command.Strong)
	case st.Template != g.Template || st.Version != g.Version:
		return await.ErrMovedOn(st.Group, st.Template, st.Version)
	case r == nil || r.State.Terminal(): // nothing has changed
		return d.reportUnchanged(ctx, g, meta.Index, detach)
	case r.State == fsm.RolloutRollingBack:
		want = fsm.RolloutRolledBack
	case r.State == fsm.RolloutFailed || r.State == fsm.RolloutStalled: // deploying the same version again retries it
		r, err = d.c.ResumeRollout(ctx, g.Name, client.Capture(&meta))
	}
	if err != nil {
		return err
	}
	isSameRollout := d.before != nil && d.before.Rollout == g.Rollout
	if isSameRollout && (!slices.Equal(d.before.Update.Canary, g.Update.Canary) || d.before.Update.BlueGreen != g.Update.BlueGreen) {
		d.out.Notef("note: the rollout in progress keeps its original steps; to skip them: paceline group promote %s --all", g.Name)
	}
	if detach {
		return output.Show(d.out, follow.RolloutView(d.out), r)
	}
	if err := d.follower.Follow(ctx, r, meta.Index, want); err != nil || d.before != nil || !d.out.ForPeople() {
		return err
	}
	return d.printAccess(ctx, g)
}

// printAccess prints how clients reach a new group.
func (d *deployment) printAccess(ctx context.Context, g *fsm.Group) error {
	if keyspace := d.missingKeyspace(ctx, g.Service); keyspace != "" {
		return d.out.Say("requests to this group get 503 until the keyspace of its route exists: paceline keyspace create %s --owners %s", keyspace, g.Name)
	}
	if g.Service.IsInternal() { // printPrivateServices says how to reach it
		return nil
	}
	if g.Service == nil && g.Project != "" {
		return d.out.Say("the containers of project %s reach it as %s", g.Project, strings.Join(g.HostNames(), ", "))
	}
	if g.Service == nil && g.Closed() { // it has no instance to route to
		return nil
	}
	if g.Service == nil {
		return d.out.Say("no traffic is routed to this group; to enable routing: paceline deploy %s --route", g.Name)
	}
	if g.Service.HasHTTPS() {
		return d.out.Say("this group is routed at %s", output.EscapeField(groupcmd.Routes(g.Service)))
	}
	return d.printRoute(ctx, g.Service)
}

// reportUnchanged ends a deploy whose version the group runs already. It first waits until the instances are healthy.
func (d *deployment) reportUnchanged(ctx context.Context, g *fsm.Group, index uint64, detach bool) error {
	if !detach {
		if err := await.Group(ctx, d.out, d.c, g.Name, g.Release(), time.Minute, index); err != nil {
			return err
		}
	}
	if err := d.follower.AwaitCurrentWatch(ctx, g.Name); err != nil {
		return err
	}
	if d.out.ForPeople() || g.Rollout == 0 {
		return d.out.Say("%s is already running", g.Release())
	}
	r, err := d.c.GetRollout(ctx, g.Name, g.Rollout, command.Strong)
	if err != nil {
		return err
	}
	return output.Show(d.out, follow.RolloutView(d.out), r)
}
