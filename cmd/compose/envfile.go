package compose

import (
	"bytes"
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// readVariables collects the variables for interpolation: those of the shell, and then of the env files.
func (r *reader) readVariables(o Options) error {
	for name, value := range o.Environment {
		if !strings.HasPrefix(name, "PACELINE_") { // the file may be someone else's
			r.variables[name] = value
		}
	}

	if named := namedEnvFiles(o); len(named) > 0 {
		return r.addVariables(named)
	}

	isDisabled, err := strconv.ParseBool(cmp.Or(o.Environment[disableEnvFileVariable], "false"))
	if err != nil {
		return refusal(Place{File: disableEnvFileVariable}, "set it to true or false", "is not a boolean")
	}
	if isDisabled {
		return nil
	}

	if o.IsFound && !isWorkingDir(r.project.Dir) {
		if err := r.addWorkingVariables(); err != nil {
			return err
		}
	}

	exists, err := r.hasDefaultEnvFile(r.project.Dir)
	if !exists {
		return err
	}
	return r.addVariables([]string{filepath.Join(r.project.Dir, ".env")})
}

// Variable returns the value that the shell or the env files give a variable.
func (p *Project) Variable(name string) (value string, isSet bool) { return p.variables.Resolve(name) }

// The variables of the shell that choose the env files.
const (
	envFilesVariable       = "COMPOSE_ENV_FILES"
	disableEnvFileVariable = "COMPOSE_DISABLE_ENV_FILE"
)

// namedEnvFiles returns the files of --env-file, or else those of COMPOSE_ENV_FILES.
func namedEnvFiles(o Options) []string {
	if len(o.EnvFiles) > 0 {
		return o.EnvFiles
	}
	return strings.FieldsFunc(o.Environment[envFilesVariable], func(r rune) bool { return r == ',' })
}

func isWorkingDir(dir string) bool {
	working, _ := realPath(".")
	return working == dir
}

// addWorkingVariables adds the variables of the working directory's .env, which must be inside that directory.
func (r *reader) addWorkingVariables() error {
	dir, err := realPath(".")
	if err != nil {
		return err
	}

	working := &reader{project: &Project{Dir: dir, home: r.project.home}, shownDir: "."}
	exists, err := working.hasDefaultEnvFile(dir)
	if !exists {
		return err
	}
	return r.addVariables([]string{".env"})
}

// hasDefaultEnvFile reports whether a directory has a .env, and refuses one that is not the project's.
func (r *reader) hasDefaultEnvFile(dir string) (bool, error) {
	path := filepath.Join(dir, ".env")
	kind := r.project.examine(path).kind
	if kind == pathOutside || kind == pathUnreadable {
		return false, refusal(Place{File: r.display(path)}, "copy it into the project, or name it with --env-file", "is not a file inside the project")
	}
	return kind == pathFile, nil
}

// addVariables adds the variables of env files that are not set yet. Among the files, a later one wins.
func (r *reader) addVariables(files []string) error {
	fromFiles := map[string]string{}
	for _, file := range files {
		if err := r.readEnvFile(types.EnvFile{Path: file}, fromFiles, r.variables.Resolve); err != nil {
			return err
		}
		if target, err := realPath(file); err == nil {
			r.project.envFiles = append(r.project.envFiles, target)
		}
	}
	r.variables.Merge(fromFiles)
	return nil
}

// addEnvFiles puts the variables of a service's env files into its environment, which takes precedence.
func (r *reader) addEnvFiles(s *types.ServiceConfig) error {
	own := s.Environment.Resolve(r.variables.Resolve)
	lookup := func(name string) (string, bool) {
		if value, isSet := r.variables[name]; isSet || own[name] == nil {
			return value, isSet
		}
		return *own[name], true
	}

	variables := own.ToMapping()
	for _, file := range s.EnvFiles {
		at := r.project.documents.at("services", s.Name, "env_file", filepath.Base(file.Path))
		kind := r.project.examine(file.Path).kind
		if target, err := realPath(file.Path); err == nil && slices.Contains(r.project.envFiles, target) {
			kind = pathFile
		}

		switch {
		case kind == pathOutside:
			return refusal(at, moveInside, "env_file %s is outside the project", r.display(file.Path))
		case kind == pathAbsent && !bool(file.Required):
			continue
		case kind != pathFile:
			return refusal(at, "create it, or give it required: false", "env_file %s does not exist, or cannot be read", r.display(file.Path))
		case file.Format != "" && file.Format != "raw":
			return refusal(at, "write raw, or remove it", "env_file has the unknown format %q", file.Format)
		}

		if err := r.readEnvFile(file, variables, lookup); err != nil {
			return err
		}
	}

	for name, value := range variables {
		if own[name] == nil {
			r.project.supplied[name+"="+value] = true
		}
	}

	s.Environment = variables.ToMappingWithEquals()
	maps.Copy(s.Environment, own)
	return nil
}

func (r *reader) readEnvFile(file types.EnvFile, into map[string]string, lookup dotenv.LookupFn) error {
	name := r.display(file.Path)
	text, err := textfile.ReadFile(file.Path, yamlfile.MaxFileBytes)
	if err != nil {
		return errReading(name, err)
	}

	if !bytes.Contains(bytes.TrimRight(text, "\n"), []byte("\n")) { // its lines may end with CR alone
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}

	if file.Format == "raw" {
		parseRaw(string(text), into)
		return nil
	}
	if err := dotenv.ParseWithFormat(bytes.NewReader(text), name, into, lookup, ""); err != nil {
		return errEnvFile(name, err)
	}
	return nil
}

// parseRaw reads NAME=VALUE lines without quotes or interpolation, which the library leaves to its users.
func parseRaw(text string, into map[string]string) {
	for line := range strings.SplitSeq(text, "\n") {
		name, value, hasValue := strings.Cut(strings.TrimLeft(line, " \t"), "=")
		if hasValue && !strings.HasPrefix(name, "#") {
			into[name] = value
		}
	}
}

func realPath(path string) (string, error) {
	full, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(full)
}
