package filecmd

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/cmd/compose"
)

// ConvertCommand makes `paceline convert`.
func ConvertCommand(env *command.Env) *cobra.Command {
	var f composeFlags
	cmd := &cobra.Command{
		Use:     "convert FILE...",
		Short:   "Print a Docker Compose project as Paceline's own files",
		Example: command.Indent("paceline convert compose.yaml\npaceline convert compose.yaml compose.production.yaml > shop.yaml"),
		Args:    command.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, files []string) error {
			project, err := f.load(cmd.Context(), files)
			if err != nil {
				return err
			}
			return PrintConverted(env.Out, project)
		},
	}
	cmd.Long = cmd.Short + `.

It needs no cluster, builds nothing, and validates the result. Further files override the first.
Standard error names each difference from Docker Compose, and what to do before you apply the
output from a file beside the Compose file. The output has the values of variables, but not those
of secrets, nor the passwords from env files or the shell, which become secrets.

plan and apply read Compose files themselves, so convert only to leave Compose behind. For a
project that runs already, use "paceline export": convert does not know where its data is.`
	f.add(cmd)
	return cmd
}

// Convert translates a project without a cluster.
func Convert(project *compose.Project) (*compose.Result, error) {
	result, err := compose.Translate(project, compose.Facts{})
	return result, errCompose(err)
}

// PrintConverted prints a project as Paceline's own files, and its notes on standard error.
func PrintConverted(out *output.Printer, project *compose.Project) error {
	if out.Format == "name" {
		return exit.Usagef("convert writes YAML or JSON, not names")
	}
	result, err := Convert(project)
	if err != nil {
		return err
	}

	printComposeNotes(out, append(result.Notes, replaceUploads(project, result)...))
	return printResources(out, result.Resources)
}

// replaceUploads replaces each artifact in the result with a local path. It returns the steps that apply would have done and that
// are now left to the user.
func replaceUploads(project *compose.Project, result *compose.Result) (steps []compose.Message) {
	addStep := func(at compose.Place, format string, args ...any) {
		steps = append(steps, compose.Message{Places: []compose.Place{at}, Text: "before you apply the output, " + fmt.Sprintf(format, args...)})
	}

	for _, u := range result.Uploads {
		path := "./" + u.Path
		switch {
		case u.Build != nil:
			path = "./" + u.Service + ".tar"
			addStep(u.Source, "build the image: %s && docker save -o %s %s", buildCommand(project, u.Build), path, convertedTag)
		case u.Path == "":
			path = "./" + u.Name
			addStep(u.Source, "create %s with the content for this mount", path)
		case u.Name == "":
			for _, name := range privateFilesIn(project, u.Path) {
				addStep(u.Source, "list %s in the .pacelineignore of %s, or it is UPLOADED", name, path)
			}
		}
		result.SetArtifact(u.ID, path)
	}

	for _, s := range result.Secrets {
		addStep(s.Source, "create the secret: %s", setSecretCommand(s))
	}
	return steps
}

// privateFilesIn returns the names of the env files and secrets in a directory of the project that only the Compose files mark as
// private.
func privateFilesIn(project *compose.Project, dir string) (names []string) {
	for _, file := range project.PrivateFiles() {
		name, _ := filepath.Rel(filepath.Join(project.Dir, dir), file) // both are absolute
		_, err := os.Stat(file)
		if err == nil && filepath.IsLocal(name) && !upload.IsEnvFile(file) {
			names = append(names, filepath.ToSlash(name))
		}
	}
	return names
}

const convertedTag = "converted"

// buildCommand returns the docker build command for an image. It omits the values of build arguments, which may be passwords.
func buildCommand(project *compose.Project, b *compose.Build) string {
	relative := func(path string) string {
		inside, _ := filepath.Rel(project.Dir, path) // both are absolute
		return inside
	}

	words := []string{"docker build -t " + convertedTag, "-f -"}
	if b.Inline == "" {
		words[1] = "-f " + relative(b.Dockerfile)
	}
	if b.Target != "" {
		words = append(words, "--target "+b.Target)
	}
	if b.Platform != "" {
		words = append(words, "--platform "+b.Platform)
	}
	for _, name := range slices.Sorted(maps.Keys(b.Args)) {
		words = append(words, "--build-arg "+name+"=VALUE")
	}
	return strings.Join(append(words, relative(b.Context)), " ")
}

// printResources writes resources as export does.
func printResources(out *output.Printer, resources []compose.Resource) error {
	items := make([]client.Description, len(resources))
	for k, r := range resources {
		raw, err := json.Marshal(r.Fields)
		if err != nil {
			return err
		}
		items[k] = client.Description{Kind: r.Kind, Name: r.Name, Fields: raw}
	}
	if out.Format == "json" || out.Format == "jsonl" {
		return exportJSON(out, items)
	}

	for _, d := range items {
		text, err := exportDocument(out, d)
		if err != nil {
			return err
		}
		if _, err := out.DataOut().Write(text); err != nil {
			return err
		}
	}
	return nil
}
