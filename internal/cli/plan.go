package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/compose"
)

// errDiffers ends a plan that has changes. It is an exit code without a message.
var errDiffers = errors.New("the cluster differs from the files")

// pruneAll is the value of a --prune that names nothing.
const pruneAll = "all"

// fileFlags are the flags that plan and apply share.
type fileFlags struct {
	files, prune  []string
	changeVolumes bool
	reshard       bool
	pull          bool
	compose       composeFlags

	// programs are those that the files name by path; request finds them, and all below.
	programs []localProgram
	stage    stage
	fleet    fleet
	secrets  []localSecret
	project  *composeProject
	// isApplied is set once the cluster has accepted the request.
	isApplied bool
}

func (f *fileFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.files, "file", "f", nil, "YAML or JSON file, a directory of such files, - for standard input, or a Compose file (repeatable)")
	cmd.Flags().StringSliceVar(&f.prune, "prune", nil, "delete all resources that the files do not define, or only those in a `list`: --prune=group/old,policy/web/night")
	cmd.Flags().Lookup("prune").NoOptDefVal = pruneAll
	cmd.Flags().BoolVar(&f.changeVolumes, "change-volumes", false, changeVolumesHelp)
	cmd.Flags().BoolVar(&f.reshard, "reshard", false, "allow keyspaces to get other shards, splits or directory entries, which moves their keys")
	_ = cmd.Flags().SetAnnotation("reshard", pathOfFlag, []string{"reshard"})
	cmd.Flags().BoolVar(&f.pull, "pull", false, "resolve the image tags of a Compose project again, instead of keeping their digests")
	f.compose.add(cmd)
}

// noArgs refuses an argument, and names the flag that it was probably meant for.
func (f *fileFlags) noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	err := usagef("unexpected argument %q", args[0])
	if err.hint = "each file or directory needs its own -f: -f " + args[0]; len(f.files) > 0 && cmd.Flags().Changed("prune") {
		err.hint += "; to name resources to delete, use an equals sign: --prune=KIND/NAME"
	}
	return err
}

func (f *fileFlags) isCompose() bool { return f.project != nil }

func (f *fileFlags) prunesAll() bool { return slices.Equal(f.prune, []string{pruneAll}) }

// request reads the files. The caller closes the stage.
func (f *fileFlags) request(ctx context.Context, a *app, c *client.Client) (req client.ApplyRequest, err error) {
	if len(f.files) == 0 {
		return req, &usageError{text: "no file specified", hint: "pass a file or directory with -f"}
	}
	if req.Prune = f.prunesAll(); !req.Prune {
		for _, text := range f.prune {
			kind, name, _ := strings.Cut(text, "/")
			if name == "" {
				return req, usagef("--prune expects KIND/NAME, such as group/old, not %q", text)
			}
			req.Delete = append(req.Delete, fsm.Ref{Kind: kind, Name: name})
		}
	}
	req.ChangeVolumes = f.changeVolumes
	req.Reshard = f.reshard

	if compose.IsFile(f.files[0]) {
		return f.composeRequest(ctx, a, c, req)
	}
	if f.compose.isGiven() || f.pull {
		return req, usagef("--project-name, --env-file, --profile and --pull are for Compose files, and %s is none", f.files[0])
	}

	read, err := a.readFleet(f.files)
	if err == nil && req.Prune {
		err = checkSkipped(read)
	}
	if err != nil {
		return req, err
	}
	f.fleet = *read

	items := f.fleet.items
	f.programs, err = hashPrograms(ctx, items)
	if err != nil {
		return req, err
	}
	for _, p := range f.programs {
		req.Uploads = append(req.Uploads, p.digest)
	}

	for _, i := range items {
		raw, err := i.fields.json()
		if err != nil {
			return req, usagef("%s: %v", i.source, err)
		}
		a.warnOfCommands(i.kind, strings.Join(i.names, "/"), i.fields)
		req.Items = append(req.Items, client.Description{Kind: i.kind, Name: strings.Join(i.names, "/"), Source: i.source, Fields: raw})
	}
	return req, nil
}

// plan asks a node for the plan of the request, and checks the blank fields of the files against it.
func (f *fileFlags) plan(ctx context.Context, c *client.Client, req client.ApplyRequest, opts ...client.Option) (*fsm.Plan, error) {
	plan, err := f.shown(c.Plan(ctx, req, opts...))
	if err != nil {
		return nil, err
	}
	return plan, f.fleet.checkBlanks(plan)
}

// shown returns a node's plan without what must not be printed.
func (f *fileFlags) shown(plan *fsm.Plan, err error) (*fsm.Plan, error) {
	if err == nil && f.isCompose() {
		hideCommands(plan)
	}
	return plan, err
}

func planCommand(a *app) *cobra.Command {
	var f fileFlags
	var cmd *cobra.Command
	cmd = a.verb("plan -f FILE", "Show what apply would change", "paceline plan -f fleet/\npaceline plan -f fleet/ --prune\npaceline plan -f compose.yaml", f.noArgs,
		func(ctx context.Context, c *client.Client, _ []string) error {
			defer f.stage.close()
			req, err := f.request(ctx, a, c)
			if err != nil {
				return err
			}
			plan, err := f.plan(ctx, c, req)
			if err != nil {
				return f.fleet.locate(cmd, err)
			}

			a.warnOfPlannedImages(plan)
			if err := a.showPlan(plan); err != nil || plan.Hash == "" {
				return err
			}
			return errDiffers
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
func (a *app) showPlan(plan *fsm.Plan) error {
	if plan.Hash == "" {
		return a.showDiff(plan, "no changes")
	}
	return a.showDiff(plan, "plan "+plan.Hash)
}

// showDiff writes the items of a plan, and for people a last line.
func (a *app) showDiff(plan *fsm.Plan, lastLine string) error {
	if a.output == "json" || a.output == "yaml" {
		return a.encode(a.Out, plan)
	}
	items := slices.DeleteFunc(slices.Clone(plan.Items), func(i fsm.PlanItem) bool {
		return planSigns[i.Result] == "=" && (len(i.Consequences) == 0 || !a.human())
	})
	if !a.human() {
		return showRows(a, a.Out, appliedView, items)
	}
	width := 0
	for _, i := range items {
		width = max(width, len(i.String()))
	}
	var b strings.Builder
	for _, i := range items {
		lines := i.Consequences
		if i.Result != fsm.PlanCreated || a.output == "wide" {
			lines = append(changeTexts(&i), lines...)
		}
		text := strings.ReplaceAll(strings.Join(lines, "\n"), "\n", "\n"+strings.Repeat(" ", width+5))
		fmt.Fprintln(&b, strings.TrimSpace(fmt.Sprintf("%s %-*s   %s", planSigns[i.Result], width, i.Kind+" "+i.Name, text)))
	}
	_, _ = printf(&b, "%s\n", lastLine)
	_, err := io.WriteString(a.Out, clean(b.String()))
	return err
}

func changeTexts(i *fsm.PlanItem) (texts []string) {
	for _, c := range i.Changes {
		texts = append(texts, c.String())
	}
	return texts
}
