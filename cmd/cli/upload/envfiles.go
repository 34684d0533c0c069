package upload

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/pacelinehq/paceline/internal/input/ignorefile"
)

// EnvFile is the name of the file with a developer's secrets.
const EnvFile = ".env"

var (
	// envName matches the names of files with variables or with npm's registry token, and the names of their copies, from editors
	// and by hand.
	envName = regexp.MustCompile(`(?i)^(\.?#|\.)?(\.(env|envrc|npmrc)([._-].+)?|.+\.env)` +
		`(~|#|___jb_.*|[ ._-]+(sw.|kate-swp|un~|~\d+~|tmp|bak|backup|old|orig|save|copy)[ .\d]*)?$`)
	// exampleName matches the names of envName that are meant to be published.
	exampleName = regexp.MustCompile(`(?i)[._-](example|sample|template|dist)$|^\.?(example|sample)\.env$`)
)

// IsEnvFile reports whether a file's name marks it as an environment file. Composer's file with the tokens of registries counts too.
func IsEnvFile(file string) bool {
	name := filepath.Base(file)
	if name == "auth.json" {
		return exists(filepath.Dir(file), "composer.json")
	}
	return envName.MatchString(name) && !exampleName.MatchString(name)
}

// isOfPackage reports whether an entry is inside an installed package, whose files are published anyway.
func isOfPackage(name string) bool {
	root := packageRoot.FindString(name)
	return root != "" && root != name
}

// folder is the directory whose ignore file applies to a source: the build's context, the source itself, or the directory that it is in.
type folder struct {
	Source
	dir   string
	rules ignorefile.Rules
}

func readFolder(s Source) folder {
	f := folder{Source: s, dir: filepath.Dir(s.Path)}
	if s.Context != "" {
		f.dir = s.Context
	} else if isDirectory(s.Path) {
		f.dir = s.Path
	}

	f.rules, _ = ignorefile.ReadFile(f.ignoreFile()) // an invalid line exempts nothing, and packing a directory reports it
	return f
}

func (f folder) ignoreFile() string { return filepath.Join(f.dir, ignorefile.Name) }

// localFile is an environment file on this machine. For a link, it describes the target.
type localFile struct {
	path string
	// name is its path in the folder; its base name if it is elsewhere.
	name string
	info fs.FileInfo
	// isExempt says that the ignore file names it, or the link to it.
	isExempt bool
}

// isAmong reports whether a file is one of the environment files that are not exempt.
func isAmong(files []localFile, info fs.FileInfo) bool {
	return slices.ContainsFunc(files, func(l localFile) bool { return !l.isExempt && os.SameFile(l.info, info) })
}

// envFiles returns the environment files in the folder and in the directories that it enters, and then the source's private files.
func (f folder) envFiles(ctx context.Context, enters func(dir string) bool) []localFile {
	return f.describe(append(findFiles(ctx, f.dir, enters, IsEnvFile), f.Private...))
}

// describe returns the regular files among some paths.
func (f folder) describe(paths []string) (files []localFile) {
	dir := resolve(f.dir)
	nameOf := func(file string) string {
		if name, err := filepath.Rel(dir, file); err == nil && filepath.IsLocal(name) {
			return filepath.ToSlash(name)
		}
		return filepath.Base(file)
	}

	for _, file := range paths {
		info, err := os.Stat(file)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}

		name := nameOf(resolve(file))
		linkName := nameOf(filepath.Join(resolve(filepath.Dir(file)), filepath.Base(file)))
		files = append(files, localFile{path: file, name: name, info: info, isExempt: f.rules.Names(name) || f.rules.Names(linkName)})
	}
	return files
}

// findFiles returns the paths of the matching files in a directory and in those below that it enters. It never enters .git or an
// installed package, and passes over what it cannot read.
func findFiles(ctx context.Context, dir string, enters, matches func(string) bool) (paths []string) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch file := filepath.Join(dir, name); {
		case err != nil, name == ".":
		case d.IsDir() && (d.Name() == ".git" || packageRoot.MatchString(name) || !enters(name)):
			return fs.SkipDir
		case !d.IsDir() && matches(file):
			paths = append(paths, file)
		}
		return ctx.Err()
	})
	return paths
}

func noDirectory(string) bool { return false }

// resolve returns a path as an absolute one without links, as far as that is possible.
func resolve(file string) string {
	if full, err := filepath.Abs(file); err == nil {
		file = full
	}
	if target, err := filepath.EvalSymlinks(file); err == nil {
		return target
	}
	return file
}

func isDirectory(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.IsDir()
}
