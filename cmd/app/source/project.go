package source

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/build"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// settingsFile has the documents that `paceline apply` reads.
const settingsFile = "paceline.yaml"

// project is a program with its settings, as the developer has written them.
type project struct {
	// dir is where the program runs. file, unless it is "", is the only file there that belongs to it.
	dir, file string
	// settings is the path of the settings file; "" for none.
	settings string

	// build is the template's build step; nil for none.
	build *build.Step

	template  fsm.Template
	group     fsm.Group
	keyspaces []client.Description
	crons     []cron
	// groups names all programs of the file, and others its remaining documents.
	groups, others []string
	// env has the variables of the file .env.
	env map[string]string
}

// readProject reads a program at an absolute path, which is a folder or one executable. If no program there has the group, it
// reads the first one.
func readProject(path, group string, warnings io.Writer) (*project, error) {
	p := &project{}
	if err := p.locate(path); err != nil {
		return nil, err
	}

	settings := filepath.Join(path, settingsFile)
	if _, err := os.Lstat(settings); p.file != "" || errors.Is(err, fs.ErrNotExist) {
		name := groupNameOf(path)
		p.template.Name, p.groups = name, []string{name}
		p.group = fsm.Group{Name: name, Template: name, Service: &fsm.Service{}}
		return p, nil
	}

	p.settings = settings
	env := command.NewEnv(nil, output.New(warnings, warnings, os.Getenv, time.Now), os.Getenv, "")
	items, err := filecmd.ReadItems(env, []string{settings})
	if err != nil {
		return nil, err
	}
	if err := p.adopt(items, group); err != nil {
		return nil, err
	}

	relative := filepath.FromSlash(strings.ReplaceAll(p.template.Artifact, `\`, "/"))
	if !filepath.IsLocal(relative) {
		return nil, exit.Usagef("%s: artifact %q must be a relative path inside the file's directory", settings, p.template.Artifact)
	}
	return p, p.locate(filepath.Join(path, relative))
}

// locate sets the program's directory, and its file if it is only one.
func (p *project) locate(path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return exit.Usagef("cannot run %s: %s", path, reasonOf(err)).WithHint("name a program's folder or executable; paceline new NAME writes one")
	case filepath.Base(path) == settingsFile:
		return exit.Usagef("%s is no program", path).WithHint("name its folder: paceline dev " + filepath.Dir(path))
	case info.IsDir():
		p.dir, p.file = path, ""
	default:
		p.dir, p.file = filepath.Dir(path), filepath.Base(path)
	}
	return nil
}

// adopt takes a group whose template has a local artifact, that template, its crons, and the keyspaces.
func (p *project) adopt(items []filecmd.Item, name string) error {
	pairs, err := localPairs(p.settings, items)
	if err != nil {
		return err
	}
	for _, pair := range pairs {
		p.groups = append(p.groups, pair.group.Names[0])
	}

	chosen := pairs[max(0, slices.Index(p.groups, name))]
	template, group := chosen.template, chosen.group
	p.build = template.Build
	if err := template.Origin.DecodeLocally(&p.template, template.Fields, fsm.KindTemplate); err != nil {
		return err
	}
	if err := group.Origin.DecodeLocally(&p.group, group.Fields, fsm.KindGroup); err != nil {
		return err
	}

	for _, i := range items {
		isProgram := slices.ContainsFunc(pairs, func(pair localPair) bool { return i.Origin == pair.template.Origin || i.Origin == pair.group.Origin })
		switch {
		case isProgram:
		case i.Kind == fsm.KindCron && i.Names[0] == p.group.Name:
			if err := p.addCron(i); err != nil {
				return err
			}
		case i.Kind == fsm.KindCron && slices.Contains(p.groups, i.Names[0]): // its own program runs it
		case i.Kind == fsm.KindKeyspace:
			fields, err := i.Fields.JSON()
			if err != nil {
				return spec.AsUsage(err)
			}
			p.keyspaces = append(p.keyspaces, client.Description{Kind: i.Kind, Name: i.Names[0], Source: i.Origin.String(), Fields: fields})
		default:
			p.others = append(p.others, i.String())
		}
	}
	return nil
}

// localPair is a group whose template names its artifact by a path, with that template.
type localPair struct{ template, group filecmd.Item }

// localPairs returns the programs of a file, which must have one.
func localPairs(file string, items []filecmd.Item) (pairs []localPair, err error) {
	for _, g := range items {
		n := slices.IndexFunc(items, func(t filecmd.Item) bool { return isLocalTemplate(t) && g.Fields["template"] == t.Names[0] })
		if g.Kind == fsm.KindGroup && n >= 0 {
			pairs = append(pairs, localPair{template: items[n], group: g})
		}
	}

	unused := slices.IndexFunc(items, isLocalTemplate)
	switch {
	case len(pairs) > 0:
		return pairs, nil
	case unused >= 0:
		return nil, exit.Usagef("%s has no group that uses %s", file, items[unused]).WithHint("add a group, or correct the template field of yours")
	}
	return nil, exit.Usagef("%s has no group that runs a program from this folder", file).
		WithHint(`add a group whose template has "artifact: ."; a container needs paceline dev --docker, and paceline apply`)
}

func isLocalTemplate(i filecmd.Item) bool {
	artifact, _ := i.Fields["artifact"].(string)
	isPath := artifact != "" && !strings.HasPrefix(artifact, fsm.DigestPrefix)
	return i.Kind == fsm.KindTemplate && isPath && i.Fields["driver"] != fsm.DriverDocker
}

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// groupNameOf returns the name of a program that has no settings.
func groupNameOf(path string) string {
	base := filepath.Base(path)
	base = strings.ToLower(strings.TrimSuffix(base, filepath.Ext(base)))

	name := strings.Trim(notInName.ReplaceAllString(base, "-"), "-")
	if !fsm.ValidName(name) {
		return "app"
	}
	return name
}
