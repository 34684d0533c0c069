package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/yamledit"
)

// Options say which project to load.
type Options struct {
	// Files are a Compose file, and those that override it.
	Files []string
	// IsFound is true if [Find] has returned the Files. The working directory's .env then precedes the project's.
	IsFound bool
	// EnvFiles replace each .env. The default is COMPOSE_ENV_FILES.
	EnvFiles []string
	Profiles []string
	// Name replaces the project's name.
	Name string
	// Environment has the variables of the user's shell.
	Environment map[string]string
	// Selection is nil for plan, apply and convert.
	Selection *Selection
	// Drafts take the place of files.
	Drafts yamledit.Drafts
}

// Project is everything that [Translate] needs to know of the user's files.
type Project struct {
	// Name begins the names of its resources.
	Name string
	// Dir is the directory of the first file, without links. No other is read.
	Dir string

	options   Options
	model     *types.Project
	keys      []usedKey
	documents documents
	paths     map[string]localPath // by the model's absolute paths
	variables types.Mapping
	envFiles  []string // of the variables; the user has named them, so they may be anywhere
	unset     []string // variables that were interpolated as ""
	// fallbacks are the texts that were interpolated without one of their variables, also by its default.
	fallbacks map[string]bool
	// supplied are the texts that have the value of a variable in them, and the NAME=VALUE pairs of the services' env files.
	supplied map[string]bool
	// literals are the texts of the files that have no variable.
	literals []string
	// formerName is the name that release 0.5.0 gave the project, if it read other env files.
	formerName string

	file      Place  // the first one
	home      string // the user's directory, without links
	isNamed   bool   // by more than its directory
	notes     messages
	selection *Selection
}

// reader loads one project.
type reader struct {
	project   *Project
	shownDir  string // the project's directory as the user wrote it
	variables types.Mapping
	visited   map[visit]bool
}

// Load reads a project as `docker compose -f FILE…` does. An error is a [*Refusal].
func Load(ctx context.Context, o Options) (*Project, error) {
	p, err := load(ctx, o)
	if err != nil {
		return nil, err
	}

	p.formerName = formerName(ctx, o, p.Dir)
	return p, nil
}

func load(ctx context.Context, o Options) (*Project, error) {
	first := Place{File: o.Files[0]}
	dir, err := realPath(filepath.Dir(first.File))
	if err != nil {
		return nil, errReading(first.File, err)
	}

	p := &Project{Dir: dir, options: o, file: first, variables: types.Mapping{}, paths: map[string]localPath{}, fallbacks: map[string]bool{}, supplied: map[string]bool{}}
	r := &reader{project: p, shownDir: filepath.Dir(first.File), variables: p.variables, visited: map[visit]bool{}}
	defer p.listen()()

	if home := cmp.Or(o.Environment["HOME"], o.Environment["USERPROFILE"]); home != "" {
		p.home, _ = realPath(home) // one that does not exist has nothing to protect
	}

	if err := r.readVariables(o); err != nil {
		return nil, err
	}

	details := types.ConfigDetails{WorkingDir: dir, Environment: r.variables}
	for _, file := range o.Files {
		before := len(p.documents)
		text, err := r.readFile(file, fileRole{base: dir})
		if err != nil {
			return nil, err
		}
		if len(p.documents) > before {
			details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: file, Content: text})
		}
	}

	if err := r.loadModel(ctx, details, o); err != nil {
		return nil, r.errLibrary(err)
	}
	p.Name, p.selection = fsm.Slug(p.model.Name), o.Selection
	p.activateSelection()

	for _, name := range p.model.ServiceNames() {
		s := p.model.Services[name]
		if err := r.addEnvFiles(&s); err != nil {
			return nil, err
		}
		p.model.Services[name] = s
	}

	r.examinePaths()
	r.noteOverrideFile(o.Files)
	return p, nil
}

func (r *reader) loadModel(ctx context.Context, details types.ConfigDetails, o Options) (err error) {
	defer func() { // the library asserts types that its schema does not demand
		if problem := recover(); problem != nil {
			err = fmt.Errorf("a key has a value of the wrong type: %v", problem)
		}
	}()
	if len(r.project.documents) == 0 {
		return errors.New("the file is empty")
	}

	var options *loader.Options
	model, err := loader.LoadModelWithContext(ctx, details, func(l *loader.Options) {
		options = l
		l.SkipResolveEnvironment = true // it would read env files wherever they are
		l.SkipResolveLabels = true
		l.Interpolate.Substitute = r.project.substitute
		l.Profiles = o.Profiles
		if listed := r.variables["COMPOSE_PROFILES"]; len(o.Profiles) == 0 && listed != "" {
			l.Profiles = strings.Split(strings.ReplaceAll(listed, " ", ""), ",")
		}

		named := cmp.Or(o.Name, r.variables["COMPOSE_PROJECT_NAME"])
		l.SetProjectName(cmp.Or(named, r.directoryName()), named != "")
		_, hasName := r.project.documents.find([]string{"name"})
		r.project.isNamed = named != "" || hasName
	})
	if err != nil {
		return err
	}

	r.project.keys = keysOf(model)
	r.project.model, err = loader.ModelToProject(model, options, details)
	return err
}

// substitute is the library's interpolation, and records where its results come from.
func (p *Project) substitute(text string, lookup template.Mapping) (string, error) {
	isComplete, hasValue := true, false
	result, err := template.Substitute(text, func(name string) (string, bool) {
		value, isSet := lookup(name)
		isComplete = isComplete && isSet
		hasValue = hasValue || value != ""
		return value, isSet
	})

	if hasValue {
		p.supplied[result] = true
	}
	if !isComplete {
		p.fallbacks[result] = true
	}
	if !strings.Contains(strings.ReplaceAll(text, "$$", ""), "$") {
		p.literals = append(p.literals, result)
	}
	return result, err
}

// isLiteral reports whether a word stands in the files themselves, and so need not come from a variable.
func (p *Project) isLiteral(word string) bool {
	return slices.ContainsFunc(p.literals, func(text string) bool { return strings.Contains(text, word) })
}

// directoryName is the default name of the project. As in Docker Compose, it is that of a link, not of its target.
func (r *reader) directoryName() string {
	dir, err := filepath.Abs(r.shownDir)
	if err != nil {
		dir = r.project.Dir
	}
	return loader.NormalizeProjectName(filepath.Base(dir))
}

func (r *reader) examinePaths() {
	p := r.project
	add := func(path string) { p.paths[path] = p.examine(path) }

	for _, s := range p.model.Services {
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind {
				add(v.Source)
			}
		}
		for _, file := range s.EnvFiles {
			add(file.Path)
		}
		if s.Build != nil {
			add(s.Build.Context)
			add(dockerfileOf(s.Build))
		}
	}
	for _, c := range p.model.Configs {
		add(c.File)
	}
	for _, s := range p.model.Secrets {
		add(s.File)
	}
}

// noteOverrideFile names the file that Docker Compose reads only without -f.
func (r *reader) noteOverrideFile(files []string) {
	extension := filepath.Ext(files[0])
	for _, other := range []string{".yaml", ".yml"} {
		override := strings.TrimSuffix(files[0], extension) + ".override" + other
		isNamed := slices.ContainsFunc(files, func(file string) bool { return filepath.Clean(file) == filepath.Clean(override) })
		if _, err := os.Lstat(override); err == nil && !isNamed {
			r.project.notes.add(Place{File: override}, Message{Text: "is not read, as with `docker compose -f`", Remedy: "to apply it, add a second -f"})
		}
	}
}

// display returns a path of the project as the user would write it.
func (r *reader) display(path string) string {
	inside, err := filepath.Rel(r.project.Dir, path)
	if err != nil || !filepath.IsLocal(inside) {
		return path
	}
	return filepath.Join(r.shownDir, inside)
}

// Images returns the images that services run without building them.
func (p *Project) Images() (images []string) {
	for _, s := range p.model.Services {
		if s.Image != "" {
			images = append(images, s.Image)
		}
	}
	slices.Sort(images)
	return slices.Compact(images)
}
