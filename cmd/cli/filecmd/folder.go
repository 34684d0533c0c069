package filecmd

import (
	"cmp"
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
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// SettingsFile is the name of the file with a folder's settings.
const SettingsFile = "paceline.yaml"

// ComposeFile is the name of the file that a deploy writes for a Dockerfile.
const ComposeFile = "compose.yaml"

// Folder is a program's folder with its settings, as `paceline deploy` ships it.
type Folder struct {
	// Settings is the path of its [SettingsFile], or of its project's last file.
	Settings string
	// Project is nil unless its settings are a Compose project.
	Project *compose.Project
	overlay overlayStamp
	fleet   fleet
}

// HasSettings reports whether a directory has a [SettingsFile].
func HasSettings(dir string) bool {
	info, err := os.Stat(filepath.Join(dir, SettingsFile))
	return err == nil && info.Mode().IsRegular()
}

// ReadFolder reads the settings in a directory without any overlay, so they are not for a deploy. It runs nothing.
func ReadFolder(env *command.Env, dir string) (*Folder, error) { return readFolder(env, dir, nil) }

// ReadFolderFor reads the settings in a directory, or else its Compose project, with the overlay of a cluster. It runs nothing.
func ReadFolderFor(ctx context.Context, env *command.Env, c *client.Client, dir string) (*Folder, error) {
	if HasSettings(dir) {
		return readFolder(env, dir, namerOf(ctx, env, c))
	}

	file := cmp.Or(compose.FileIn(dir), filepath.Join(dir, ComposeFile))
	project, err := compose.LoadFolder(ctx, compose.Options{Files: []string{file}, Environment: shellVariables(), Drafts: env.In.Drafts})
	if err != nil {
		return nil, errCompose(err)
	}

	project, overlay, err := withOverlay(ctx, env, project, namerOf(ctx, env, c))
	if err != nil {
		return nil, err
	}
	return &Folder{Settings: project.Files()[len(project.Files())-1], Project: project, overlay: overlay}, nil
}

// Groups returns the names of the folder's groups.
func (d *Folder) Groups() (names []string) {
	for _, g := range d.Items(fsm.KindGroup) {
		names = append(names, g.Names[0])
	}
	if d.Project != nil {
		for _, e := range d.Project.Exposures() {
			names = append(names, e.Group)
		}
	}
	return names
}

// HasACME reports whether the folder has the cluster's ACME settings.
func (d *Folder) HasACME() bool {
	return len(d.Items(fsm.KindACME)) > 0 || (d.Project != nil && d.Project.HasACME())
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
	// BeforeApply is called once the plan is accepted and the programs are uploaded.
	BeforeApply func() error
	// BeforeWait is called once the plan is applied.
	BeforeWait func(context.Context, []fsm.PlanItem) error
}

// Deploy builds the folder, shows the plan, applies it, and waits for the groups. It may be called once.
func (d *Folder) Deploy(ctx context.Context, env *command.Env, c *client.Client, o FolderOptions) error {
	if err := checkHash(o.Plan); err != nil {
		return err
	}

	f := &fileFlags{isFolder: true, files: []string{d.Settings}, mayBuild: true, waitsForWatch: o.WaitsForWatch, beforeApply: o.BeforeApply, beforeWait: o.BeforeWait, fleet: d.fleet}
	defer f.stage.close()
	if env.In.CanPrompt() {
		f.confirm = func(ctx context.Context) error { return env.In.PromptFor(ctx, d.name()) }
	}

	var err error
	req := client.ApplyRequest{ChangeVolumes: o.ChangeVolumes, AdoptData: o.AdoptData}
	if d.Project != nil {
		f.isUp, f.overlay = true, d.overlay
		req, err = f.composeRequest(ctx, env.Out, c, d.Project, req)
	} else {
		req, err = f.fleetRequest(ctx, env, c, req)
	}
	if err != nil {
		return err
	}

	req.Plan = o.Plan

	var wait time.Duration
	if !o.Detach {
		wait = await.NoTimeLimit
	}
	if o.IsDryRun {
		err = d.showDryRun(ctx, env.Out, c, req, f)
	} else {
		err = applyFiles(ctx, env.Out, c, req, f, wait)
	}
	if err != nil && f.isCompose() {
		f.composeApplied().PrintVersions(ctx, env.Out, c)
	}
	return d.fleet.locate(&cobra.Command{}, d.explainMissingSecrets(ctx, c, err)) // no flag has set a field
}

// name returns the word that confirms a plan: the name of the folder's first group.
func (d *Folder) name() string {
	if groups := d.Groups(); len(groups) > 0 {
		return groups[0]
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
	for k, snapshot := range f.stage.snapshots { // each artifact has one, except those of a Compose project
		snapshot.Warn(out, f.artifacts[k].path)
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
