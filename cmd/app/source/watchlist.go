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
	// manifests are sources of a build, like code.
	manifests = []string{"go.sum", "Cargo.*", "package*.json", "tsconfig*.json", "Makefile"}
	// codeExtensions and documentExtensions are those of files that a developer edits.
	codeExtensions = strings.Fields(`.c .cc .cjs .cpp .cs .ejs .erb .ex .exs .go .graphql .h .hbs .j2 .java .jinja .js .jsx .kt .lua
		.mjs .mod .mts .php .pl .proto .pug .py .rb .rs .scss .sh .svelte .swift .tmpl .ts .tsx .twig .vue .zig`)
	documentExtensions = strings.Fields(`.css .htm .html .sql .toml .yaml .yml`)
)

// watchList decides which files in a project's directory are watched.
type watchList struct {
	project *project
	// own, upload and git are the rules of the three ignore files.
	own, upload, git ignorefile.Rules
	isBuilt          bool
}

// watchList reads the project's ignore files. The list is usable after an error too.
func (p *project) watchList() (*watchList, error) {
	l := &watchList{project: p, isBuilt: p.build != nil || p.isGo()}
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
	case l.isBuilt && (isDir || kindByName(name) != dataFile || matchesAny(manifests, d.Name())): // its upload needs no sources
		return l.git.Excludes(name, isDir) && l.upload.Excludes(name, isDir)
	case l.isBuilt: // the walk has entered folders that the upload leaves out
		return l.upload.ExcludesFile(name)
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

// kindOf returns the kind of a watched file. info is nil for a file that is gone.
func (l *watchList) kindOf(path string, info fs.FileInfo) fileKind {
	p := l.project
	name, _ := filepath.Rel(p.dir, path) // both are absolute
	name = filepath.ToSlash(name)

	switch {
	case path == p.commandPath(), info != nil && isExecutable(info), slices.Contains(settingFiles, filepath.Base(path)), l.own.Includes(name, false):
		return codeFile
	case !l.git.Excludes(name, false):
		return kindByName(name)
	case kindByName(name) == codeFile: // a compiler's output, or the program's cache
		return documentFile
	}
	return dataFile
}

func kindByName(name string) fileKind {
	extension := strings.ToLower(filepath.Ext(name))
	switch {
	case slices.Contains(codeExtensions, extension):
		return codeFile
	case slices.Contains(documentExtensions, extension):
		return documentFile
	}
	return dataFile
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		isMatch, _ := filepath.Match(pattern, name) // the patterns are constants
		return isMatch
	})
}
