package filecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/build"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/binfile"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/ignorefile"
	"github.com/pacelinehq/paceline/internal/sys/dirlock"
)

// ProgramPath returns the path of a template's artifact; "" if it names none by a valid path.
func (i Item) ProgramPath() string {
	written, _ := i.Fields[artifactField].(string)
	if i.Kind != fsm.KindTemplate || written == "" || strings.HasPrefix(written, fsm.DigestPrefix) {
		return ""
	}

	path, _ := artifactPath(i.artifactFile, written) // hashArtifacts reports the error
	return path
}

// Command returns a template's command.
func (i Item) Command() string {
	name, _ := i.Fields["command"].(string)
	return name
}

// takeBuild moves a template's build from its fields, which go to the API, to i.Build.
func (i *Item) takeBuild() error {
	value := i.Fields[fleetfile.BuildField]
	if i.Kind != fsm.KindTemplate {
		return nil
	}
	delete(i.Fields, fleetfile.BuildField)
	if value == nil {
		return nil
	}

	var decoded struct {
		Build fleetfile.Build `json:"build"`
	}
	owner := i.Origin.OwnerOf(fleetfile.BuildField)
	if err := owner.DecodeLocally(&decoded, spec.Document{fleetfile.BuildField: value}, fsm.KindTemplate); err != nil {
		return err
	}

	place := i.Origin.PlaceOf(fleetfile.BuildField)
	if !isDirectory(i.ProgramPath()) {
		return exit.Usagef("%s: %s has a build, so its artifact must be an existing folder inside the file's directory", place, i).
			WithHint(`the build runs there; write "artifact: .", or remove an inherited build with "build: null"`)
	}

	if i.Command() == "" && i.Fields["driver"] != fsm.DriverDocker {
		return exit.Usagef("%s: %s has a build, but no command", place, i).WithHint("name the file to run, such as command: bin/server")
	}

	written, _ := i.Fields[artifactField].(string)
	i.Build = &build.Step{Build: decoded.Build, Dir: i.writtenPath(written)}
	if mistake := i.Build.Check(); mistake != nil {
		return exit.Usagef("%s: %s", place, mistake.Text).WithHint(mistake.Hint)
	}
	return nil
}

// refuseBuilds returns an error that shows the builds of the items, if they have any.
func refuseBuilds(items []Item) error {
	var lines []string
	for _, i := range items {
		if i.Build == nil {
			continue
		}

		line := fmt.Sprintf("%s: %q", i.Origin.PlaceOf(fleetfile.BuildField+".command"), i.Build.Command)
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}

	if len(lines) == 0 {
		return nil
	}
	return exit.Usagef("the files have a build, which runs on this machine as you:\n%s", strings.Join(lines, "\n")).
		WithHint("if you trust the files, add --build")
}

// programFolder is a folder that templates name as their artifact.
type programFolder struct {
	path      string
	templates []Item
	// builtFor is the platform of its builds; "" until one has run.
	builtFor string
}

// programFolders returns the folders of the templates among the items, sorted by path.
func programFolders(items []Item) (folders []*programFolder) {
	byTarget := map[string][]Item{}
	for _, i := range items {
		if path := i.ProgramPath(); isDirectory(path) {
			target, _ := filepath.EvalSymlinks(path) // ProgramPath has resolved it before
			byTarget[target] = append(byTarget[target], i)
		}
	}

	for _, target := range slices.Sorted(maps.Keys(byTarget)) {
		templates := byTarget[target]
		folders = append(folders, &programFolder{path: templates[0].ProgramPath(), templates: templates})
	}
	return folders
}

func (p *programFolder) hasBuild() bool {
	return slices.ContainsFunc(p.templates, func(i Item) bool { return i.Build != nil })
}

// preparePrograms builds and checks the folders of the fleet's templates, and hashes all local artifacts into f.artifacts. It holds
// the locks of the built folders until they are packed, so that a running dev does not build for its own platform in between.
func (f *fileFlags) preparePrograms(ctx context.Context, env *command.Env, c *client.Client) (err error) {
	if !f.mayBuild {
		if err := refuseBuilds(f.fleet.items); err != nil {
			return err
		}
	}

	folders := programFolders(f.fleet.items)
	for _, p := range folders {
		if !p.hasBuild() {
			continue
		}

		unlock, err := dirlock.Lock(ctx, p.path, func() { env.Out.Notef("waiting for another build of %s", p.path) })
		if err != nil {
			return err
		}
		defer unlock()

		if err := p.build(ctx, env, c); err != nil {
			return err
		}
	}

	for _, p := range folders {
		p.preflight(ctx, env, c)
		if p.builtFor == "" && !f.isFolder {
			continue
		}
		if err := p.checkCommands(); err != nil {
			return err
		}
	}

	if f.isFolder {
		if err := checkInterpreters(ctx, env.Out, c, f.fleet.items); err != nil {
			return err
		}
	}

	hash := hashPacked
	if f.isFolder || f.mayBuild {
		hash = f.stage.snapshot
	}
	f.artifacts, err = hashArtifacts(ctx, env.Out, f.fleet.items, hash)
	if err == nil && f.isFolder {
		f.completeCommands()
	}
	return err
}

// completeCommands gives a process without a command the only executable of its upload, which is what dev runs.
func (f *fileFlags) completeCommands() {
	for _, i := range f.fleet.items {
		at := slices.IndexFunc(f.stage.snapshots, func(s *upload.Snapshot) bool { return s.Digest == i.Fields[artifactField] })
		if at < 0 || i.Command() != "" || i.Fields["driver"] != "process" {
			continue
		}

		if names, _ := f.stage.snapshots[at].Find(upload.IsExecutable); len(names) == 1 { // otherwise the node asks for a command
			i.Fields["command"] = names[0]
		}
	}
}

// build runs each different build command of the folder once.
func (p *programFolder) build(ctx context.Context, env *command.Env, c *client.Client) error {
	var done []string
	for _, i := range p.templates {
		if i.Build == nil {
			continue
		}

		platform, err := buildPlatform(ctx, c, i)
		if err != nil {
			return err
		}
		if p.builtFor != "" && p.builtFor != platform {
			return exit.Usagef("%s: %s is built for %s, but another template builds its folder for %s", i.Origin.PlaceOf(fleetfile.BuildField), i, platform, p.builtFor).
				WithHint("give each platform a folder of its own")
		}
		p.builtFor = platform
		if slices.Contains(done, i.Build.Command) {
			continue
		}
		done = append(done, i.Build.Command)

		env.Out.NoteLines("building %s for %s: %s", i.Names[0], platform, strings.TrimSpace(i.Build.Command))
		err = i.Build.Run(ctx, platform, env.Out.Stderr)
		if failure, hasFailed := errors.AsType[*build.Failure](err); hasFailed {
			return fmt.Errorf("nothing was changed: the build of %s has ended with %s", i.Names[0], failure.State)
		}
		if ctx.Err() != nil {
			return errors.New("nothing was changed: the build was interrupted")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// buildPlatform returns the platform for which a template is built: the one that it names, or the only one of the nodes.
func buildPlatform(ctx context.Context, c *client.Client, i Item) (string, error) {
	if i.Build.Platform != "" {
		return i.Build.Platform, nil
	}

	platforms, err := upload.ProgramPlatforms(ctx, c)
	switch {
	case err != nil:
		return "", err
	case len(platforms) == 0:
		return "", exit.Usagef("cannot build %s for the nodes, because none of them runs uploaded programs", i.Names[0]).
			WithHint("they need --allow-artifacts, and the process driver (a node without it logs the reason); for nodes that join later, set build.platform, such as linux/amd64")
	case len(platforms) > 1:
		return "", exit.Usagef("cannot build %s for the nodes, because their platforms differ: %s", i.Names[0], strings.Join(platforms, ", ")).
			WithHint("choose one as build.platform, in " + i.Origin.PlaceOf(fleetfile.BuildField))
	}
	return platforms[0], nil
}

// preflight warns of what the folder's program may lack on the nodes.
func (p *programFolder) preflight(ctx context.Context, env *command.Env, c *client.Client) {
	first := p.templates[0]
	if first.Fields["driver"] == fsm.DriverDocker {
		return
	}

	check := upload.Preflight{Dir: p.path, Command: first.Command(), BuiltFor: p.builtFor, VirtualEnv: env.Getenv("VIRTUAL_ENV")}
	check.HasPythonPath = spec.ObjectAt(first.Fields, "environment")["PYTHONPATH"] != nil
	if first.Build != nil {
		check.BuildOutput = first.Build.Output
	}
	check.Warn(ctx, env.Out, c)
}

// checkCommands refuses a command that the upload would lack, or that was built for another platform.
func (p *programFolder) checkCommands() error {
	rules, _ := ignorefile.Read(p.path) // packing reports an invalid file
	for _, i := range p.templates {
		if i.Fields["driver"] == fsm.DriverDocker {
			continue
		}
		if i.Command() == "" && !p.hasBuild() && upload.IsGoModule(p.path) { // dev builds it, so any binary there may be old
			return exit.Usagef("%s: %s is a Go module, but has no command and no build", i.Origin, i).
				WithHint("add these lines to it: command: bin/server, and " + upload.GoBuildSetting("bin/server"))
		}
		if !fsm.InArtifact(i.Command()) {
			continue
		}

		name := path.Clean(i.Command())
		file := filepath.Join(p.path, name)
		subject := i.Origin.PlaceOf("command") + ": command " + name
		_, err := os.Lstat(file)
		built := binfile.PlatformOf(file)

		switch {
		case err != nil:
			return exit.Usagef("%s does not exist in %s", subject, p.path).WithHint("name a file in that folder, or one that the template's build writes")
		case rules.ExcludesFile(name):
			return exit.Usagef("%s would not be uploaded", subject).WithHint("remove it, or its folder, from " + ignorefile.Name)
		case p.builtFor != "" && built != "" && !binfile.RunsOn(built, p.builtFor):
			return exit.Usagef("%s was built for %s, not for %s", subject, built, p.builtFor).
				WithHint("let the build compile for $PACELINE_PLATFORM, or deploy from a machine with that platform")
		}
	}
	return nil
}
