package deploycmd

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/fsm"
)

// passedOver is a folder's settings that `deploy GROUP` does not read, although they describe its program or its group.
type passedOver struct {
	// dir has the settings; "" if there are none.
	dir string
	// templates are those whose artifact or command is the deploy's PATH.
	templates []filecmd.Item
}

// checkPassedOver warns of the settings that the deploy passes over, and of what its program's folder lacks. path is "" for a deploy
// without a program.
func (d *deployment) checkPassedOver(ctx context.Context, env *command.Env, path string) error {
	found := d.findSettings(env, path)
	if err := d.checkTurns(ctx, found, path); err != nil {
		return err
	}
	if found.dir != "" {
		d.out.Notef("warning: this command ignores %s; to deploy with those settings: %s", found.file(), folderCommand(found.dir))
	}

	given, _ := d.template["command"].(string)
	check := upload.Preflight{Dir: path, Command: given, VirtualEnv: env.Getenv("VIRTUAL_ENV")}
	if len(found.templates) > 0 {
		t := found.templates[0]
		check.Dir, check.Command = t.ProgramPath(), cmp.Or(given, t.Command())
		if t.Build != nil {
			check.BuildOutput = t.Build.Output
		}
	}
	if isDirectory(check.Dir) && !d.build.isOn {
		check.Warn(ctx, d.out, d.c)
	}
	return nil
}

func (p passedOver) file() string { return filepath.Join(p.dir, filecmd.SettingsFile) }

// checkTurns refuses to deploy a program without the turns that its settings give it, because a client could then post any turn.
// Another command of the same folder is another program.
func (d *deployment) checkTurns(ctx context.Context, found passedOver, path string) error {
	hasTurns := func(t filecmd.Item) bool { return t.Fields["turns"] == true }
	if !slices.ContainsFunc(found.templates, hasTurns) {
		return nil
	}

	running, err := d.readRunning(ctx)
	if err != nil {
		return err
	}
	running = cmp.Or(running, &fsm.Template{})
	flag, isGiven := d.template["turns"].(bool)
	if flag || (!isGiven && running.Turns) {
		return nil
	}

	given, _ := d.template["command"].(string)
	next := filepath.Join(path, cmp.Or(given, running.Command))
	templates := found.templates
	if info, err := os.Stat(next); err == nil && !info.IsDir() && isDirectory(path) { // otherwise any of them may run, for example through an interpreter
		templates = slices.DeleteFunc(slices.Clone(templates), func(t filecmd.Item) bool {
			return t.Command() != "" && !isSameFile(filepath.Join(path, t.Command()), next)
		})
	}

	isDeployedWithout := func(t filecmd.Item) bool { return t.Names[0] == d.name && !hasTurns(t) }
	if !slices.ContainsFunc(templates, hasTurns) || slices.ContainsFunc(templates, isDeployedWithout) {
		return nil
	}
	return exit.Usagef("%s gives this program turns, but this deploy would run it without them, so any client could forge a turn", found.file()).
		WithHint("to deploy it with those settings: " + folderCommand(found.dir) + "; or add --turns and --shard-key")
}

// findSettings looks in the directories near a path for settings that describe the program there, or else the group.
func (d *deployment) findSettings(env *command.Env, path string) (found passedOver) {
	dirs := []string{".", d.name}
	var above []string
	if path != "" { // a command such as bin/server is two levels below its settings
		above = []string{filepath.Join(path, ".."), filepath.Join(path, "..", "..")}
		dirs = slices.Concat([]string{path}, above, dirs)
	}

	quiet := command.NewEnv(nil, output.New(io.Discard, io.Discard, env.Getenv, env.Out.Now), env.Getenv, env.Version)
	for _, dir := range slices.DeleteFunc(dirs, func(dir string) bool { return !filecmd.HasSettings(dir) }) {
		folder, err := filecmd.ReadFolder(quiet, dir)
		if err != nil {
			if dir == path || (slices.Contains(above, dir) && !isDirectory(path)) {
				d.out.Notef("warning: cannot check whether this program needs --turns: %v", err)
			}
			continue
		}

		templates := slices.DeleteFunc(folder.Items(fsm.KindTemplate), func(t filecmd.Item) bool {
			program := t.ProgramPath()
			return program == "" || (!isSameFile(program, path) && !isSameFile(filepath.Join(program, t.Command()), path))
		})
		if len(templates) > 0 {
			return passedOver{dir: dir, templates: templates}
		}
		if slices.ContainsFunc(folder.Items(fsm.KindGroup), func(g filecmd.Item) bool { return g.Names[0] == d.name }) {
			found.dir = cmp.Or(found.dir, dir)
		}
	}
	return found
}

func isSameFile(a, b string) bool {
	first, _ := os.Stat(a) // SameFile is false for a missing file
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}

// folderCommand returns the command that deploys a directory.
func folderCommand(dir string) string {
	dir = filepath.Clean(dir)
	switch {
	case dir == ".":
		return "paceline deploy"
	case fsm.ValidName(dir), strings.HasPrefix(dir, "-"):
		dir = "./" + dir
	}
	return "paceline deploy " + output.ShellWord(dir)
}
