package filecmd

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/dockerbuild"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// composeFlags are the flags that Docker Compose has for reading a project.
type composeFlags struct {
	name               string
	envFiles, profiles []string
}

func (f *composeFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.name, "project-name", "", "`name` of a Compose project, instead of its own or its directory's")
	cmd.Flags().StringArrayVar(&f.envFiles, "env-file", nil, "`file` with the variables of a Compose project, instead of its .env (repeatable) [COMPOSE_ENV_FILES]")
	cmd.Flags().StringArrayVar(&f.profiles, "profile", nil, "include the Compose services of a `profile` (repeatable)")
}

func (f *composeFlags) isGiven() bool { return f.name != "" || len(f.envFiles)+len(f.profiles) > 0 }

func (f *composeFlags) load(ctx context.Context, files []string) (*compose.Project, error) {
	project, err := compose.Load(ctx, compose.Options{Files: files, EnvFiles: f.envFiles, Profiles: f.profiles, Name: f.name, Environment: shellVariables()})
	return project, errCompose(err)
}

func shellVariables() map[string]string {
	variables := map[string]string{}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		variables[name] = value
	}
	return variables
}

// errCompose makes a refusal a usage error, with one line for each reason.
func errCompose(err error) error {
	refusal, isRefusal := errors.AsType[*compose.Refusal](err)
	if !isRefusal {
		return err
	}

	if len(refusal.Reasons) == 1 {
		only := refusal.Reasons[0]
		return &exit.UsageError{Text: compose.Message{Places: only.Places, Text: only.Text}.String(), Hint: only.Remedy}
	}

	text := "the project cannot run as it is:"
	for _, reason := range refusal.Reasons {
		text += "\n  " + output.EscapeField(reason.String())
	}
	return &exit.UsageError{Text: text}
}

// printComposeNotes prints notes, with the warnings about access last.
func printComposeNotes(out *output.Printer, notes []compose.Message) {
	for _, note := range notes {
		if note.Kind != compose.AccessWarning {
			out.Notef("note: %s", note.String())
		}
	}
	for _, note := range notes {
		if note.Kind == compose.AccessWarning {
			out.Notef("warning: %s", note.String())
		}
	}
}

// notesToPrint returns all notes for plan, and for an apply that creates a group. Otherwise it returns those that may need action.
// run gets those only if it creates a group, about which a later up would be silent.
func (f *fileFlags) notesToPrint(notes []compose.Message) (shown []compose.Message) {
	isNewGroup := func(r compose.Resource) bool { return r.Kind == fsm.KindGroup && f.project.facts.Groups[r.Name] == nil }
	createsGroup := slices.ContainsFunc(f.project.result.Resources, isNewGroup)
	isPlan := !f.isApply && !f.isUp

	switch {
	case isPlan, f.isApply && createsGroup:
		return notes
	case f.isQuiet && !createsGroup:
		return nil
	}

	for _, note := range notes {
		if note.Kind == compose.SummaryNote {
			note.Remedy = "`paceline plan -f FILE` lists all differences from Docker Compose"
		}
		if note.Kind != compose.GeneralNote {
			shown = append(shown, note)
		}
	}
	return shown
}

// composeRequest translates a Compose project for the cluster as it is. It builds images, and changes nothing there.
func (f *fileFlags) composeRequest(ctx context.Context, out *output.Printer, c *client.Client, project *compose.Project, req client.ApplyRequest) (client.ApplyRequest, error) {
	facts, err := f.factsOf(ctx, c, project)
	if err != nil {
		return req, err
	}

	// The first translation says what to build, and refuses a project before that time is spent.
	result, err := compose.Translate(project, facts)
	if err != nil {
		return req, errCompose(err)
	}
	secrets, secretNotes, err := secretValues(ctx, c, project, result.Secrets, !facts.KeepsPlainPasswords)
	if err != nil {
		return req, err
	}
	digests, err := f.makeArtifacts(ctx, out, c, project, result.Uploads, facts.ImageVolumes)
	if err != nil {
		return req, err
	}

	f.project = &composeProject{files: project, overlay: f.overlay, facts: facts, digests: digests, secrets: secrets, base: req, rollouts: map[string]int{}}
	if err := f.project.translate(); err != nil {
		return req, err
	}
	if _, _, err := f.project.addImageVolumes(ctx, c); err != nil {
		return req, err
	}

	printComposeNotes(out, f.notesToPrint(append(f.project.result.Notes, secretNotes...)))
	for _, reason := range f.project.result.Reviews {
		out.Notef("warning: %s", reason)
	}
	return f.project.request, nil
}

// factsOf collects the input of a project's translation: the cluster's resources and volumes, and the images in the user's Docker.
func (f *fileFlags) factsOf(ctx context.Context, c *client.Client, project *compose.Project) (compose.Facts, error) {
	facts := compose.Facts{
		Groups: map[string]*fsm.Group{}, Templates: map[string]*fsm.Template{},
		Unpushed: map[string]bool{}, Volumes: map[string][]string{}, ImageVolumes: map[string][]string{}, UnmountedVolumes: map[string][]string{}, Pull: f.pull,
	}

	_, err := c.ListBackupSchedules(ctx) // only an admin may list them, so this tests the token's role
	facts.IsRestricted = client.CodeOf(err) == fsm.Forbidden

	facts.RootlessNode = rootlessNode(ctx, c)

	all, err := c.Export(ctx, command.Strong)
	if err != nil {
		return facts, err
	}
	for _, d := range all.Items {
		facts.Resources = append(facts.Resources, d.Ref())
		switch d.Kind {
		case fsm.KindGroup:
			facts.Groups[d.Name] = new(fsm.Group)
			err = json.Unmarshal(d.Fields, facts.Groups[d.Name])
		case fsm.KindTemplate:
			facts.Templates[d.Name] = new(fsm.Template)
			err = json.Unmarshal(d.Fields, facts.Templates[d.Name])
		}
		if err != nil {
			return facts, err
		}
	}

	status, err := c.Cluster(ctx, command.Strong)
	if err != nil {
		return facts, err
	}
	facts.KeepsPlainPasswords = !status.AcceptsSecretValues

	volumes, err := command.AllPages(ctx, c.ListVolumes, command.Strong)
	if err != nil {
		return facts, err
	}
	for _, v := range volumes {
		if v.State != "deleted" && v.CopyOf == nil {
			facts.Volumes[v.Group] = append(facts.Volumes[v.Group], v.Name)
		}
	}

	for _, name := range project.Images() {
		// Without Docker or the image, the nodes find its volumes.
		if image, isLocal, err := dockerbuild.Inspect(ctx, name); err == nil && isLocal {
			facts.ImageVolumes[name] = image.Volumes
			facts.Unpushed[name] = !image.HasDigest
		}
	}

	empty, err := hashContent(compose.EmptyFile, "")
	facts.EmptyArtifact = empty.digest
	return facts, err
}

// makeArtifacts builds and hashes the uploads, and returns their digests by ID. It adds the volumes of the images that it builds.
func (f *fileFlags) makeArtifacts(
	ctx context.Context, out *output.Printer, c *client.Client, project *compose.Project, uploads []compose.Upload, imageVolumes map[string][]string,
) (map[string]string, error) {
	digests := map[string]string{}
	for _, u := range uploads {
		var made localArtifact
		var err error

		if u.Build != nil {
			made, imageVolumes[u.ID], err = f.stage.image(ctx, out, c, project, u)
		} else {
			made, err = hashFiles(ctx, out, project, u)
		}
		if err != nil {
			return nil, ErrUpload(u, err)
		}

		digests[u.ID] = made.digest
		f.artifacts = append(f.artifacts, made)
	}
	return digests, nil
}

// rootlessNode returns a node with Docker that lets no container run as root, or "". It is for a note, so an error hides only that.
func rootlessNode(ctx context.Context, c *client.Client) string {
	nodes, _ := command.AllPages(ctx, c.ListNodes)
	for _, n := range nodes {
		if slices.Contains(n.Drivers, fsm.DriverDocker) && n.Allows != nil && !n.Allows.Root {
			return n.Name
		}
	}
	return ""
}

// ErrUpload adds the place in the Compose file to the error of an upload or a build.
func ErrUpload(u compose.Upload, err error) error {
	if _, isOfArtifact := errors.AsType[*fsm.Error](err); isOfArtifact && u.Build == nil {
		err = upload.ErrPacking("./"+u.Path, err)
	}

	located := exit.Usagef("%s: %v", u.Source, err)
	if usage, hasHint := errors.AsType[*exit.UsageError](err); hasHint {
		located.Hint = usage.Hint
	}
	return located
}

// reasonToReviewProject returns why the rules for Compose projects ask for a review of a plan, or "".
func (f *fileFlags) reasonToReviewProject(plan *fsm.Plan) string {
	if !f.isCompose() || plan.Hash == "" {
		return ""
	}

	for _, i := range plan.Items {
		if fsm.IsAdminKind(i.Kind) && i.Result == fsm.PlanChanged {
			return "x-paceline would change " + i.String() + ", which concerns the whole cluster"
		}
	}
	if reviews := f.project.result.Reviews; len(reviews) > 0 {
		return reviews[0]
	}
	return ""
}

// hiddenFields hold commands, into which a Compose file may have interpolated a password.
var hiddenFields = []string{"args", "command", "container.entrypoint", "healthCheck.command", "trafficCheck.command", "catchUpCheck.command", "runFirst.command", "backup.dump", "backup.restore"}

// hideCommands removes the commands from a plan, as the node has removed the values of variables.
func hideCommands(plan *fsm.Plan) {
	quotedCommand := regexp.MustCompile(`(?s)^(runs )".*"|(\brun \d+ )\(.*\)`)
	for k := range plan.Items {
		item := &plan.Items[k]
		for n, change := range item.Changes {
			isWithin := func(field string) bool { return strings.HasPrefix(field+".", change.Field+".") }
			if slices.ContainsFunc(hiddenFields, isWithin) {
				item.Changes[n] = fsm.Difference{Field: change.Field}
			}
		}
		for n, text := range item.Consequences {
			item.Consequences[n] = quotedCommand.ReplaceAllString(text, "${1}${2}(not shown)")
		}
	}
}
