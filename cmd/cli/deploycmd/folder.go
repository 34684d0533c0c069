package deploycmd

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/groupcmd"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// devDriver is the driver of a group that `paceline dev PATH` runs from its source.
const devDriver = "dev"

var (
	// folderFlags are the flags that apply to a folder too: they set nothing in a template or a group, or [setup] saves them.
	folderFlags = []string{"adopt-data", "change-volumes", "container-port", "detach", "dry-run", "host", "https-wait", "plan", "wait-watch"}
	// onlyFolderFlags are the other flags of [setup].
	onlyFolderFlags = []string{"accept-terms", "publish", "service"}
)

// folderOf returns the folder that the arguments name; "" if they name a group.
func folderOf(args []string) string {
	switch {
	case len(args) == 0:
		return "."
	case len(args) == 1 && !fsm.ValidName(args[0]) && isDirectory(args[0]):
		return args[0]
	}
	return ""
}

// checkForm refuses the arguments and flags that do not fit the form of the command.
func checkForm(cmd *cobra.Command, args []string) error {
	dir := folderOf(args)
	plan := cmd.Flags().Lookup("plan")
	misplaced := slices.IndexFunc(onlyFolderFlags, cmd.Flags().Changed)
	switch {
	case len(args) > 2:
		return exit.Usagef("unexpected argument %q", args[2])
	case dir == "" && plan.Changed:
		return exit.Usagef("--plan is for the deploy of a folder, which names no group").WithHint("to see the changes of this deploy, use --dry-run")
	case dir == "" && misplaced >= 0:
		return exit.Usagef("--%s is for the deploy of a folder, which names no group", onlyFolderFlags[misplaced])
	case dir == "":
		return nil
	case plan.Changed && plan.Value.String() == "": // an unset variable must not switch the check off
		return exit.Usagef("--plan is empty; use the hash from the last line of `paceline deploy --dry-run`")
	}

	var err error
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains(slices.Concat(folderFlags, onlyFolderFlags), f.Name) {
			err = cmp.Or(err, errSettingsFlag(f, dir))
		}
	})
	return err
}

// prepareFolder refuses a folder without settings. Otherwise it has even a local cluster named, because the command line shows none.
func prepareFolder(env *command.Env, args []string) error {
	dir := folderOf(args)
	switch {
	case dir == "":
		return nil
	case !filecmd.HasSettings(dir) && compose.FileIn(dir) == "" && !hasOnlyDockerfile(dir):
		return exit.Usagef("no group is named, and the folder has no %s, %s or %s", filecmd.SettingsFile, filecmd.ComposeFile, dockerfile).
			WithHint("name a folder that has one, as in paceline deploy ./cart; or a group and its program, as in paceline deploy web . --route")
	}

	env.Cluster.DeployFolder()
	return nil
}

// errSettingsFlag returns the error for a flag that a folder's deploy does not accept.
func errSettingsFlag(f *pflag.Flag, dir string) error {
	settings := filepath.Join(dir, filecmd.SettingsFile)
	if !filecmd.HasSettings(dir) {
		settings = cmp.Or(compose.FileIn(dir), filepath.Join(dir, filecmd.ComposeFile))
	}

	err := exit.Usagef("--%s cannot be used here: the deploy of a folder takes all settings from %s", f.Name, settings)
	fields := f.Annotations[exit.FieldsAnnotation]
	switch {
	case f.Name == "build":
		return err.WithHint("it always builds, so omit the flag")
	case f.Name == "https":
		return err.WithHint("--host turns HTTPS on, so omit the flag")
	case f.Name == "reason":
		return err.WithHint("omit it; only paceline deploy GROUP records a reason")
	case !filecmd.HasSettings(dir):
		return err.WithHint("write the setting there, which the first deploy of a Dockerfile saves; see paceline docs compose")
	case len(fields) > 0:
		return err.WithHint("set the field " + fields[0] + " there")
	}
	return err.WithHint("write the setting there; paceline docs resources lists the fields")
}

// deployFolder applies the settings in a directory, and reports on each of their groups as `deploy GROUP` does.
func deployFolder(ctx context.Context, env *command.Env, c *client.Client, cmd *cobra.Command, dir string) error {
	cmd.Flags().VisitAll(func(f *pflag.Flag) { delete(f.Annotations, exit.FieldsAnnotation) }) // so errors name fields, not flags

	s, err := newSetup(env, c, cmd, dir)
	if err != nil {
		return err
	}
	folder, err := s.run(ctx)
	if err != nil {
		return err
	}
	defer s.abandon()

	var groups []*folderGroup
	for _, name := range folder.Groups() {
		groups = append(groups, &folderGroup{out: env.Out, c: c, name: name, before: s.groups[name], hasHostFlag: len(s.hosts) > 0})
	}

	o := folderOptions(cmd)
	o.BeforeApply = func() error { return s.commit(ctx) }
	o.BeforeWait = func(ctx context.Context, _ []fsm.PlanItem) (err error) {
		for _, g := range groups {
			err = cmp.Or(err, g.readAfter(ctx, cmd))
		}
		return err
	}
	if err := folder.Deploy(ctx, env, c, o); err != nil || o.IsDryRun || o.Detach {
		return err
	}

	for _, g := range groups {
		err = cmp.Or(err, g.conclude(ctx, cmd))
	}
	for _, g := range groups {
		if g.after.Service != nil && env.Out.ForPeople() {
			err = cmp.Or(err, g.printURL(ctx, env))
		}
	}
	return err
}

func folderOptions(cmd *cobra.Command) (o filecmd.FolderOptions) {
	flags := cmd.Flags()
	o.Plan, _ = flags.GetString("plan")
	o.IsDryRun, _ = flags.GetBool("dry-run")
	o.WaitsForWatch, _ = flags.GetBool("wait-watch")
	o.ChangeVolumes, _ = flags.GetBool("change-volumes")
	o.AdoptData, _ = flags.GetBool("adopt-data")
	o.Detach, _ = flags.GetBool("detach")
	return o
}

// folderGroup is one group in the deploy of a folder.
type folderGroup struct {
	deployment
	// after is the group as the deploy has written it, and hosts are those whose certificates the deploy waits for.
	after *fsm.Group
	hosts []string
}

// readAfter reads the group that the deploy has written, and warns of what keeps clients from it.
func (g *folderGroup) readAfter(ctx context.Context, cmd *cobra.Command) (err error) {
	g.after, err = g.c.GetGroup(ctx, g.name, command.Strong)
	if err != nil {
		return err
	}

	groupcmd.WarnOfUnreachedNodes(ctx, g.out, g.c, g.after)
	g.hosts = g.hostsToAwait(ctx, cmd, g.after)
	return nil
}

// conclude says how clients reach a new group, and waits for the certificates.
func (g *folderGroup) conclude(ctx context.Context, cmd *cobra.Command) error {
	if g.before == nil && g.after.Service != nil && g.out.ForPeople() {
		if err := cmp.Or(g.printAccess(ctx, g.after), groupcmd.PrintInternal(g.out, g.after)); err != nil {
			return err
		}
	}
	return g.awaitCertificates(ctx, cmd, g.hosts)
}

// readRunning reads the group into d.before, and returns the template that a deploy would change; nil if there is none.
func (d *deployment) readRunning(ctx context.Context) (_ *fsm.Template, err error) {
	d.before, err = d.c.GetGroup(ctx, d.name, command.Strong)
	if command.IgnoreNotFound(err) != nil {
		return nil, err
	}

	return d.runningTemplate(ctx)
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
