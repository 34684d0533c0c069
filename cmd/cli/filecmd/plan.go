package filecmd

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/groupflags"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// pruneAll is the value of a --prune that names nothing.
const pruneAll = "all"

// fileFlags are the flags that plan and apply share.
type fileFlags struct {
	files, prune  []string
	changeVolumes bool
	adoptData     bool
	reshard       bool
	pull          bool
	mayBuild      bool
	waitsForWatch bool // only apply has --wait-watch
	compose       composeFlags
	// isQuiet is [ComposeApply.IsQuiet]. confirm, if set, asks the user about a plan that needs a review, in place of --plan.
	isQuiet bool
	confirm func(context.Context) error
	// isApply is true for `paceline apply`, and isUp for [ComposeApply]. They print fewer notes than a plan.
	isApply, isUp bool
	// isFolder is true for [Folder.Deploy], which always shows its plan.
	isFolder bool
	// beforeApply is [FolderOptions.BeforeApply], or nil.
	beforeApply func() error
	// beforeWait is [ComposeApply.BeforeWait], until it has been called.
	beforeWait func(context.Context, []fsm.PlanItem) error

	// request fills the fields below. artifacts are those that the files name by path.
	artifacts []localArtifact
	stage     stage
	fleet     fleet
	project   *composeProject
	// overlay is that of a Compose project.
	overlay overlayStamp
	// isApplied is set once the cluster has accepted the request, and applied then has the results.
	isApplied bool
	applied   []fsm.PlanItem
}

func (f *fileFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.files, "file", "f", nil, "YAML or JSON file, a directory of such files, - for standard input, or a Compose file (repeatable)")
	cmd.Flags().StringSliceVar(&f.prune, "prune", nil, "delete all resources that the files do not define, or only those in a `list`: --prune=group/old,policy/web/night")
	cmd.Flags().Lookup("prune").NoOptDefVal = pruneAll
	cmd.Flags().BoolVar(&f.changeVolumes, "change-volumes", false, groupflags.ChangeVolumesHelp)
	cmd.Flags().BoolVar(&f.adoptData, "adopt-data", false, groupflags.AdoptDataHelp)
	cmd.Flags().BoolVar(&f.reshard, "reshard", false, "allow keyspaces to get other shards, splits or directory entries, which moves their keys")
	_ = cmd.Flags().SetAnnotation("reshard", exit.FieldsAnnotation, []string{"reshard"})
	cmd.Flags().BoolVar(&f.mayBuild, "build", false, "run the build commands of the templates on this machine; without it, files that have one are refused")
	cmd.Flags().BoolVar(&f.pull, "pull", false, "resolve the image tags of a Compose project again, instead of keeping their digests")
	f.compose.add(cmd)
}

// noArgs refuses an argument, and names the flag that it was probably meant for.
func (f *fileFlags) noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	err := exit.Usagef("unexpected argument %q", args[0])
	err.Hint = "each file or directory needs its own -f: -f " + args[0]
	if len(f.files) > 0 && cmd.Flags().Changed("prune") {
		err.Hint += "; to name resources to delete, use an equals sign: --prune=KIND/NAME"
	}
	return err
}

func (f *fileFlags) isCompose() bool { return f.project != nil }

func (f *fileFlags) prunesAll() bool { return slices.Equal(f.prune, []string{pruneAll}) }

// request reads the files, and builds the request of plan or apply. The caller closes f.stage.
func (f *fileFlags) request(ctx context.Context, env *command.Env, c *client.Client) (req client.ApplyRequest, err error) {
	if len(f.files) == 0 {
		return req, &exit.UsageError{Text: "no file specified", Hint: "pass a file or directory with -f; `paceline compose up` finds a Compose file by itself"}
	}
	req.Prune = f.prunesAll()
	if !req.Prune {
		for _, text := range f.prune {
			kind, name, _ := strings.Cut(text, "/")
			if name == "" {
				return req, exit.Usagef("--prune expects KIND/NAME, such as group/old, not %q", text)
			}
			req.Delete = append(req.Delete, fsm.Ref{Kind: kind, Name: name})
		}
	}
	req.ChangeVolumes = f.changeVolumes
	req.AdoptData = f.adoptData
	req.Reshard = f.reshard

	if compose.IsFile(f.files[0]) {
		project, err := f.compose.load(ctx, f.files)
		if err != nil {
			return req, err
		}
		project, f.overlay, err = withOverlay(ctx, env, project, namerOf(ctx, env, c))
		if err != nil {
			return req, err
		}
		return f.composeRequest(ctx, env.Out, c, project, req)
	}
	if f.compose.isGiven() || f.pull {
		return req, exit.Usagef("--project-name, --env-file, --profile and --pull are for Compose files, and %s is none", f.files[0])
	}

	read, err := readFleet(env, f.files, namerOf(ctx, env, c))
	if err == nil && req.Prune {
		err = checkSkipped(read)
	}
	if err != nil {
		return req, err
	}
	f.fleet = *read
	return f.fleetRequest(ctx, env, c, req)
}

// fleetRequest builds and hashes the programs of f.fleet, and adds its resources to a request.
func (f *fileFlags) fleetRequest(ctx context.Context, env *command.Env, c *client.Client, req client.ApplyRequest) (client.ApplyRequest, error) {
	if err := f.preparePrograms(ctx, env, c); err != nil {
		return req, err
	}
	for _, p := range f.artifacts {
		req.Uploads = append(req.Uploads, p.digest)
	}

	for _, i := range f.fleet.items {
		raw, err := i.Fields.JSON()
		if err != nil {
			return req, exit.Usagef("%s: %v", i.source, err)
		}
		spec.WarnOfCommands(env.Out, i.Kind, strings.Join(i.Names, "/"), i.Fields)
		req.Items = append(req.Items, client.Description{Kind: i.Kind, Name: strings.Join(i.Names, "/"), Source: i.source, Fields: raw})
	}
	return req, nil
}

// plan asks a node for the plan of the request, and checks the blank fields of the files against it.
func (f *fileFlags) plan(ctx context.Context, c *client.Client, req client.ApplyRequest, opts ...client.Option) (*fsm.Plan, error) {
	plan, err := f.redacted(c.Plan(ctx, req, opts...))
	if err != nil {
		return nil, err
	}
	if f.isFolder {
		if err := refuseOldCluster(ctx, c); err != nil {
			return nil, err
		}
	}
	return plan, f.fleet.checkBlanks(plan)
}

// refuseOldCluster returns an error below [fsm.OldestLevel], where a plan may not list what its groups lose.
// It must follow the plan, which has waited for a new cluster to reach that level.
func refuseOldCluster(ctx context.Context, c *client.Client) error {
	status, err := c.Cluster(ctx, command.Strong)
	if err != nil || status.FeatureLevel == 0 || status.FeatureLevel >= fsm.OldestLevel {
		return err
	}
	return fsm.Errorf(fsm.NotOffered, "cluster", "", "is at feature level %d, but this CLI deploys a folder only from level %d", status.FeatureLevel, fsm.OldestLevel).
		WithHint("upgrade the cluster to %s or later, or use the CLI of its release", fsm.OldestRelease)
}

// redacted passes on the result of a call that returns a plan. For a Compose project, it hides the commands, which may hold passwords.
func (f *fileFlags) redacted(plan *fsm.Plan, err error) (*fsm.Plan, error) {
	if err == nil && f.isCompose() {
		hideCommands(plan)
	}
	return plan, err
}

// PlanCommand makes `paceline plan`.
func PlanCommand(env *command.Env) *cobra.Command {
	var f fileFlags
	var cmd *cobra.Command
	cmd = env.Verb("plan -f FILE", "Show what apply would change", "paceline plan -f fleet/\npaceline plan -f fleet/ --prune\npaceline plan -f compose.yaml", f.noArgs,
		func(ctx context.Context, c *client.Client, _ []string) error {
			defer f.stage.close()
			req, err := f.request(ctx, env, c)
			if err != nil {
				return err
			}
			plan, err := f.plan(ctx, c, req)
			if err != nil {
				return f.fleet.locate(cmd, err)
			}

			warnOfPlannedImages(env.Out, plan)
			for _, i := range plan.Items { // first, so that the hash is the last line
				if i.Review != "" {
					env.Out.Notef("this plan needs your review: %s", i.Review)
				}
			}
			if why := f.reasonToReviewOverlay(plan); why != "" {
				env.Out.Notef("this plan needs your review: %s", why)
			}
			if err := showPlan(env.Out, plan); err != nil || plan.Hash == "" {
				return err
			}
			return exit.Status(exit.Differs)
		})
	cmd.Long = cmd.Short + `, and the effects of those changes.

Exits with code 10 if there are changes and 0 if there are none. The last line is the plan's
hash: pass it to apply as --plan HASH to make exactly these changes and no others.
Use -o wide to also show the fields of new resources. Programs that the files name by path are
hashed, but not uploaded. For a Compose file, it builds the images with your Docker, and names each
difference from Docker Compose on standard error.`
	f.add(cmd)
	return cmd
}

var planSigns = map[string]string{fsm.PlanCreated: "+", fsm.PlanChanged: "~", fsm.PlanDeleted: "-", fsm.PlanUnchanged: "=", fsm.PlanKept: "="}

// showPlan writes a plan as a diff.
func showPlan(out *output.Printer, plan *fsm.Plan) error {
	if plan.Hash == "" {
		return ShowDiff(out, plan, "no changes")
	}
	return ShowDiff(out, plan, "plan "+plan.Hash)
}

// ShowDiff writes the items of a plan, and for people a last line.
func ShowDiff(out *output.Printer, plan *fsm.Plan, lastLine string) error {
	if out.Format == "json" || out.Format == "yaml" {
		return out.EncodeIndented(out.Stdout, plan)
	}
	items := slices.DeleteFunc(slices.Clone(plan.Items), func(i fsm.PlanItem) bool {
		return planSigns[i.Result] == "=" && (len(i.Consequences) == 0 || !out.ForPeople())
	})
	if !out.ForPeople() {
		return output.WriteRows(out, out.Stdout, appliedView, items)
	}
	width := 0
	for _, i := range items {
		width = max(width, len(i.String()))
	}
	var b strings.Builder
	for _, i := range items {
		lines := i.Consequences
		if i.Result != fsm.PlanCreated || out.Format == "wide" {
			lines = append(changeTexts(&i), lines...)
		}
		text := strings.ReplaceAll(strings.Join(lines, "\n"), "\n", "\n"+strings.Repeat(" ", width+5))
		fmt.Fprintln(&b, strings.TrimSpace(fmt.Sprintf("%s %-*s   %s", planSigns[i.Result], width, i.Kind+" "+i.Name, text)))
	}
	_, _ = output.Printf(&b, "%s\n", lastLine)
	_, err := io.WriteString(out.Stdout, output.EscapeLines(b.String()))
	return err
}

func changeTexts(i *fsm.PlanItem) (texts []string) {
	for _, c := range i.Changes {
		if i.Result == fsm.PlanChanged {
			c = spec.NameOmittedValue(c)
		}
		texts = append(texts, changeText(c))
	}
	return texts
}

// changeText names the mounted files that differ, because their digests would fill several lines.
func changeText(c fsm.Difference) string {
	before, hadFiles := c.From.([]any)
	after, hasFiles := c.To.([]any)
	if c.Field != "files" || !hadFiles || !hasFiles || len(before) != len(after) {
		return c.String()
	}

	var edited []string
	for n := range after {
		was, _ := before[n].(map[string]any)
		is, _ := after[n].(map[string]any)
		if was["path"] != is["path"] {
			return c.String()
		}
		if !reflect.DeepEqual(was, is) {
			edited = append(edited, output.EscapeField(fmt.Sprint(is["path"])))
		}
	}
	return "files at " + strings.Join(edited, " and ")
}

// warnOfPlannedImages warns of each planned group that no node may launch, or whose image has an ignored HEALTHCHECK or VOLUME.
func warnOfPlannedImages(out *output.Printer, plan *fsm.Plan) {
	for _, i := range plan.Items {
		WarnIfUnlaunchable(out, i)
		if i.Image != nil {
			warnOfGroupImage(out, i.Name, i.Image)
		}
	}
}

// warnOfAppliedImages warns about the images that no node could inspect at the time of the plan.
func warnOfAppliedImages(ctx context.Context, out *output.Printer, c *client.Client, plan *fsm.Plan, hasWaited bool) {
	for _, i := range plan.Items {
		if i.Image == nil || i.Image.Known {
			continue
		}

		report, err := c.GroupImage(ctx, i.Name, command.Strong, client.Once())
		if err != nil { // the files are applied either way
			continue
		}

		warnOfGroupImage(out, i.Name, report)
		if report.Known || hasWaited {
			continue
		}
		if g, err := c.GetGroup(ctx, i.Name, client.Once()); err == nil {
			NoteUnknownImage(out, g, "apply")
		}
	}
}

func warnOfGroupImage(out *output.Printer, group string, report *client.ImageReport) {
	if report.IgnoredHealthCheck {
		out.Notef("note: group %s: the image's HEALTHCHECK is ignored; to use it, set container.imageDefaults", group)
	}
	WarnOfImageVolumes(out, group, "apply", report)
}

// WarnIfUnlaunchable warns of a planned group that no node would be allowed to launch.
func WarnIfUnlaunchable(out *output.Printer, i fsm.PlanItem) {
	if i.Unlaunchable != "" {
		out.Notef("warning: no node may launch group %s: %s", i.Name, output.EscapeField(i.Unlaunchable))
	}
}
