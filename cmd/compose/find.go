package compose

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// defaultNames are the files that Docker Compose looks for, in its order.
var defaultNames = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}

// Find returns the files of the project that Docker Compose would use without -f: those that COMPOSE_FILE lists, in the
// shell or in the env files, or else the default file of the working directory or of the nearest directory above it.
// It never adds an override file. It returns nil if there is no project.
func Find(o Options) ([]string, error) {
	variables, err := workingVariables(o)
	if err != nil {
		return nil, err
	}
	if listed := listedFiles(variables); listed != nil {
		return listed, nil
	}

	if file := FileIn("."); file != "" {
		return []string{file}, nil
	}
	dir, err := os.Getwd()
	for err == nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		if file := FileIn(dir); file != "" {
			return []string{file}, nil
		}
	}
	return nil, err
}

// listedFiles returns the files in COMPOSE_FILE, or nil.
func listedFiles(variables types.Mapping) []string {
	if variables["COMPOSE_FILE"] == "" {
		return nil
	}
	return strings.Split(variables["COMPOSE_FILE"], cmp.Or(variables["COMPOSE_PATH_SEPARATOR"], string(os.PathListSeparator)))
}

// workingVariables returns the variables of the shell, and of the env files or the working directory's .env.
func workingVariables(o Options) (types.Mapping, error) {
	dir, err := realPath(".")
	if err != nil {
		return nil, err
	}

	p := &Project{Dir: dir, variables: types.Mapping{}}
	defer p.listen()()

	r := &reader{project: p, shownDir: ".", variables: p.variables}
	return p.variables, r.readVariables(o)
}

// FileIn returns the path of a directory's Compose file, or "".
func FileIn(dir string) string {
	for _, name := range defaultNames {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}
