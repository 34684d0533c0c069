package source

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/input/ignorefile"
)

// watchIgnoreFile lists files that are not watched, whether or not they are uploaded. A line with ! lists one that always is.
const watchIgnoreFile = ".pacelinewatchignore"

var (
	// skippedFiles and skippedDirs are editors' files, logs, caches and installed packages.
	skippedFiles = []string{"*~", ".*.sw?", ".#*", "#*#", "4913", "*.tmp", "*___jb_*___", ".DS_Store", "*.log", "*.pyc"}
	skippedDirs  = []string{".*", "__pycache__", "node_modules", "vendor", "venv"}
	// settingFiles are watched whatever a list says.
	settingFiles = []string{settingsFile, envFile, ignorefile.Name, watchIgnoreFile}
	// goSources are watched although an upload may leave them out.
	goSources = []string{"*.go", "go.mod", "go.sum"}
	// sourceExtensions are those of files that a developer edits. Such a file is a program's data only if .gitignore names it.
	sourceExtensions = strings.Fields(`.c .cc .cjs .cpp .cs .css .ejs .erb .ex .exs .go .graphql .h .hbs .htm .html .j2 .java .jinja .js .jsx .kt .lua
		.mjs .mod .mts .php .pl .proto .pug .py .rb .rs .scss .sh .sql .svelte .swift .tmpl .toml .ts .tsx .twig .vue .yaml .yml .zig`)
)

// watchList decides which files in a project's directory are watched.
type watchList struct {
	project *project
	// own, upload and git are the rules of the three ignore files.
	own, upload, git ignorefile.Rules
	isGo             bool
}

// watchList reads the project's ignore files. The list is usable after an error too.
func (p *project) watchList() (*watchList, error) {
	l := &watchList{project: p, isGo: p.isGo()}
	if p.file != "" {
		return l, nil
	}

	l.git, _ = ignorefile.ReadFile(filepath.Join(p.dir, ".gitignore")) // Git accepts more patterns, which are left out

	var uploadErr, ownErr error
	l.upload, uploadErr = ignorefile.Read(p.dir)
	l.own, ownErr = ignorefile.ReadFile(filepath.Join(p.dir, watchIgnoreFile))
	if uploadErr != nil {
		return l, uploadErr
	}
	return l, ownErr
}

// skips reports whether an entry is not watched. name is relative, with slashes.
func (l *watchList) skips(name string, d fs.DirEntry) bool {
	isDir := d.IsDir()
	switch {
	case l.project.build.Writes(filepath.Join(l.project.dir, name)):
		return true
	case l.own.Includes(name, isDir):
		return false
	case l.own.Excludes(name, isDir), isDir && matchesAny(skippedDirs, d.Name()), !isDir && matchesAny(skippedFiles, d.Name()):
		return true
	case l.isGo && !isDir && matchesAny(goSources, d.Name()):
		return false
	case l.project.build != nil && !l.git.Excludes(name, isDir): // its upload needs no sources
		return false
	}
	return l.upload.Excludes(name, isDir)
}

// walk visits the watched files in the project's directory.
func (l *watchList) walk(visit func(path string)) {
	dir := l.project.dir
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return nil
		}

		isSkipped := l.skips(name, d)
		switch {
		case d.IsDir() && isSkipped:
			return fs.SkipDir
		case !d.IsDir() && !isSkipped:
			visit(filepath.Join(dir, name))
		}
		return nil
	})
}

// isData reports whether a file may be one that the program writes. info is nil for a file that is gone.
func (l *watchList) isData(path string, info fs.FileInfo) bool {
	p := l.project
	name, _ := filepath.Rel(p.dir, path) // both are absolute
	name = filepath.ToSlash(name)
	isSource := slices.Contains(sourceExtensions, strings.ToLower(filepath.Ext(path)))

	switch {
	case path == p.commandPath(), info != nil && isExecutable(info), slices.Contains(settingFiles, filepath.Base(path)):
		return false
	case isSource && !l.git.Excludes(name, false):
		return false
	}
	return !l.own.Includes(name, false)
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		isMatch, _ := filepath.Match(pattern, name) // the patterns are constants
		return isMatch
	})
}
