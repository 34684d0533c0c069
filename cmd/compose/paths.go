package compose

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// pathKind is what a path of the project is on this machine.
type pathKind int

const (
	pathOutside pathKind = iota // also through a link, and whatever could not be examined
	pathAbsent
	pathFile
	pathEmptyDirectory
	pathDirectory
	pathUnreadable // a socket, a device, or a directory that may not be listed
)

// placeholders keep an empty directory in a repository.
var placeholders = []string{".gitkeep", ".gitignore", ".keep", ".empty", ".placeholder", ".DS_Store"}

// localPath is a path that a file names.
type localPath struct {
	kind pathKind
	// relative is the path from the project's directory, with slashes.
	relative string
}

// credentialDirectories are below the user's home. They are no part of a project whose file lies there, or above.
var credentialDirectories = []string{".aws", ".config", ".docker", ".gnupg", ".kube", ".ssh"}

func isWithin(dir, path string) bool {
	inside, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(inside)
}

// hasCredentials reports whether a path without links is in, or contains, one of the credentialDirectories.
func (p *Project) hasCredentials(path string) bool {
	return p.home != "" && isWithin(p.Dir, p.home) && slices.ContainsFunc(credentialDirectories, func(name string) bool {
		dir := filepath.Join(p.home, name)
		return isWithin(dir, path) || isWithin(path, dir)
	})
}

// examine says what a path is.
func (p *Project) examine(path string) localPath {
	dir := p.Dir
	target, isResolved := resolveLinks(path)
	inside, err := filepath.Rel(dir, target)
	if !isResolved || err != nil || !filepath.IsLocal(inside) || p.hasCredentials(target) {
		return localPath{kind: pathOutside}
	}

	// The name as it is written is the same on every machine.
	if written, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(written) {
		inside = written
	}
	return localPath{kind: kindOf(target), relative: filepath.ToSlash(inside)}
}

// resolveLinks is [filepath.EvalSymlinks] for a path whose end may not exist.
func resolveLinks(path string) (target string, isResolved bool) {
	if !filepath.IsAbs(path) {
		return "", false
	}

	target, err := filepath.EvalSymlinks(path)
	if err == nil {
		return target, true
	}

	_, err = os.Lstat(path)
	isAbsent := errors.Is(err, fs.ErrNotExist) // and no dangling link
	parent := filepath.Dir(path)
	if !isAbsent || parent == path || path != filepath.Clean(path) {
		return "", false
	}

	target, isResolved = resolveLinks(parent)
	return filepath.Join(target, filepath.Base(path)), isResolved
}

func kindOf(path string) pathKind {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return pathAbsent
	case err == nil && info.Mode().IsRegular():
		return pathFile
	case err != nil || !info.IsDir():
		return pathUnreadable
	}

	dir, err := os.Open(path)
	if err != nil {
		return pathUnreadable
	}
	defer func() { _ = dir.Close() }()

	names, err := dir.Readdirnames(len(placeholders) + 1)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return pathUnreadable
	case slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(placeholders, name) }):
		return pathDirectory
	}
	return pathEmptyDirectory
}
