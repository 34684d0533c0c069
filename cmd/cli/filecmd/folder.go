package filecmd

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/fsm"
)

// SettingsFile is the name of the file with a folder's settings.
const SettingsFile = "paceline.yaml"

// Folder is a program's folder with its settings, as `paceline deploy` ships it.
type Folder struct {
	// Settings is the path of its [SettingsFile].
	Settings string
	fleet    fleet
}

// HasSettings reports whether a directory has a [SettingsFile].
func HasSettings(dir string) bool {
	info, err := os.Stat(filepath.Join(dir, SettingsFile))
	return err == nil && info.Mode().IsRegular()
}

// ReadFolder reads the settings in a directory without any overlay, so they are not for a deploy. It runs nothing.
func ReadFolder(env *command.Env, dir string) (*Folder, error) { return readFolder(env, dir, nil) }

// ReadFolderFor reads the settings in a directory, with the overlay of a cluster. It runs nothing.
func ReadFolderFor(ctx context.Context, env *command.Env, c *client.Client, dir string) (*Folder, error) {
	return readFolder(env, dir, namerOf(ctx, env, c))
}

func readFolder(env *command.Env, dir string, cluster namer) (*Folder, error) {
	settings := filepath.Join(dir, SettingsFile)
	read, err := readFleet(env, []string{settings}, cluster)
	if err != nil {
		return nil, err
	}
	return &Folder{Settings: settings, fleet: *read}, nil
}

// Items returns the folder's resources of a kind.
func (d *Folder) Items(kind string) []Item {
	return slices.DeleteFunc(slices.Clone(d.fleet.items), func(i Item) bool { return i.Kind != kind })
}

// FolderOptions are the flags of `paceline deploy` that apply to a folder.
type FolderOptions struct {
	Plan                                                      string
	IsDryRun, Detach, WaitsForWatch, ChangeVolumes, AdoptData bool
	// BeforeWait is called once the plan is applied.
	BeforeWait func(context.Context, []fsm.PlanItem) error
}

// Deploy builds the folder, shows the plan, applies it, and waits for the groups. It may be called once.
func (d *Folder) Deploy(ctx context.Context, env *command.Env, c *client.Client, o FolderOptions) error {
	if err := checkHash(o.Plan); err != nil {
		return err
	}

	f := &fileFlags{isFolder: true, files: []string{d.Settings}, mayBuild: true, waitsForWatch: o.WaitsForWatch, beforeWait: o.BeforeWait, fleet: d.fleet}
	defer f.stage.close()
	if env.In.CanPrompt() {
		f.confirm = func(ctx context.Context) error { return env.In.PromptFor(ctx, d.name()) }
	}

	req, err := f.fleetRequest(ctx, env, c, client.ApplyRequest{Plan: o.Plan, ChangeVolumes: o.ChangeVolumes, AdoptData: o.AdoptData})
	if err != nil {
		return err
	}

	var wait time.Duration
	if !o.Detach {
		wait = await.NoTimeLimit
	}
	if o.IsDryRun {
		err = d.showDryRun(ctx, env.Out, c, req, f)
	} else {
		err = applyFiles(ctx, env.Out, c, req, f, wait)
	}
	return d.fleet.locate(&cobra.Command{}, d.explainMissingSecrets(ctx, c, err)) // no flag has set a field
}

// name returns the word that confirms a plan: the name of the folder's first group.
func (d *Folder) name() string {
	if groups := d.Items(fsm.KindGroup); len(groups) > 0 {
		return groups[0].Names[0]
	}
	return "yes"
}

func (d *Folder) showDryRun(ctx context.Context, out *output.Printer, c *client.Client, req client.ApplyRequest, f *fileFlags) error {
	req.Plan = ""
	plan, err := f.plan(ctx, c, req)
	if err != nil {
		return err
	}

	if err := f.checkKeepsLayouts(plan); err != nil {
		return err
	}

	warnOfPlannedImages(out, plan)
	for k, a := range f.artifacts { // each has a snapshot
		f.stage.snapshots[k].Warn(out, a.path)
	}
	if err := showPlan(out, plan); err != nil {
		return err
	}
	if why := f.reasonToReview(plan); why != "" {
		out.Notef("this plan needs your review: %s", why)
	}
	out.Notef("dry run: nothing was uploaded or changed")
	return nil
}

// checkKeepsLayouts refuses the plan of a folder if it reshards a keyspace.
func (f *fileFlags) checkKeepsLayouts(plan *fsm.Plan) error {
	for _, i := range plan.Items {
		if f.isFolder && i.Reshards {
			return exit.Usagef("nothing was changed: keyspace %s would get another layout, which moves its keys", i.Name).
				WithHint("change its layout first, with paceline keyspace reshard " + i.Name + ", and then deploy again")
		}
	}
	return nil
}

// explainMissingSecrets gives the error about one missing secret the commands that set all of them. Other errors stay as they are.
func (d *Folder) explainMissingSecrets(ctx context.Context, c *client.Client, err error) error {
	problem, isProblem := errors.AsType[*client.Problem](err)
	if !isProblem || problem.Code != fsm.NotFound {
		return err
	}

	missing := map[string]bool{}
	for _, t := range d.Items(fsm.KindTemplate) {
		secrets := spec.ObjectAt(t.Fields, "secrets")
		for variable := range secrets {
			name, _ := spec.ObjectAt(secrets, variable)["secret"].(string)
			missing[name] = true
		}
	}
	stored, _ := command.AllPages(ctx, c.ListSecrets, command.Strong) // after an error, the hint names them all
	for _, s := range stored {
		delete(missing, s.Name)
	}

	names := slices.Sorted(maps.Keys(missing))
	if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(problem.Detail, "secret "+strconv.Quote(name)) }) {
		problem.Hint = upload.EnvFile + " is only for paceline dev; to type the cluster's value: paceline secret set " + strings.Join(names, "; paceline secret set ")
	}
	return err
}
