package upload

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/internal/input/ignorefile"
	"github.com/pacelinehq/paceline/internal/input/imagelayer"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// maxEnvFile bounds an environment file that is looked for in an image.
	maxEnvFile = 1 << 20
	// minDistinct is the size from which a file is recognized under any name. Unrelated files may share a shorter content.
	minDistinct = 16
)

// npmToken matches a line of an .npmrc with a credential, unless that comes from a variable.
var npmToken = regexp.MustCompile(`(?m)_(auth\w*|password)[ \t]*=[ \t]*["']?[^\s$"']`)

// imageCheck looks for keys, backups and the folder's environment files in an image. It recognizes environment files by their
// content, because a Dockerfile may rename them, and a base image may have a harmless .env of its own.
type imageCheck struct {
	folder
	// names has the names of the local files with each content, and sizes has the lengths of those contents.
	names map[string][]string
	sizes map[int64]bool

	found []finding
	// lines are the lines of .dockerignore that leave out what was found.
	lines []string
}

// checkImage returns the names of the layers in an unpacked archive of `docker save`, and refuses it if a layer breaks the rule.
// Other files pass, and so does a damaged archive: it may be a program with its own manifest.json, and no node runs a damaged image.
func checkImage(ctx context.Context, f folder, dir string) (layers []string, _ error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()

	images := artifact.ImageLayers(root)
	if len(images) == 0 {
		return nil, nil
	}

	c := newImageCheck(ctx, f)
	for _, names := range images {
		if imagelayer.Files(ctx, root.FS(), names, c.visit) == nil {
			layers = append(layers, names...)
		}
	}
	if len(c.found) == 0 {
		return layers, ctx.Err()
	}

	return nil, f.errContains(c.found, "add the "+format.Noun(len(c.lines), "line")+" "+listOf(c.lines)+" to "+
		filepath.Join(f.Context, ".dockerignore")+" and build again; a file that a later step deletes stays in its layer")
}

func newImageCheck(ctx context.Context, f folder) *imageCheck {
	c := &imageCheck{folder: f, names: map[string][]string{}, sizes: map[int64]bool{}}

	var harmless []string
	for _, file := range f.describe(append(c.candidates(ctx), f.Private...)) {
		content, err := textfile.ReadValueFile(file.path, maxEnvFile)
		switch {
		case err != nil:
		case file.isExempt || isHarmless(filepath.Base(file.path), content):
			harmless = append(harmless, string(content))
		default:
			c.names[string(content)] = append(c.names[string(content)], file.name)
			c.sizes[int64(len(content))] = true
		}
	}

	for _, content := range harmless { // such as a .env that is still a copy of .env.example
		delete(c.names, content)
	}
	return c
}

// candidates returns the paths of the environment files and of their examples that the build may have seen. Docker does not read
// .pacelineignore, so the files that it lists count too.
func (c *imageCheck) candidates(ctx context.Context) []string {
	matches := func(file string) bool { return IsEnvFile(file) || envName.MatchString(filepath.Base(file)) }
	if c.Context != "" {
		return findFiles(ctx, c.Context, func(string) bool { return true }, matches)
	}
	return append(findFiles(ctx, c.dir, noDirectory, matches), findFiles(ctx, ".", noDirectory, matches)...)
}

// isHarmless reports whether an environment file may be in an image. Builds need the settings of an .npmrc.
func isHarmless(name string, content []byte) bool {
	isBlank := len(bytes.TrimSpace(content)) == 0
	return isBlank || exampleName.MatchString(name) || (name == ".npmrc" && !npmToken.Match(content))
}

// visit checks one file of a layer.
func (c *imageCheck) visit(h *tar.Header, content io.Reader) {
	at := path.Clean("/" + h.Name)
	if c.sizes[h.Size] {
		whole, _ := io.ReadAll(content) // a part of it matches nothing
		if name := c.localNameOf(at, whole); name != "" {
			c.add(finding{name: name, text: name + " (as " + at + ")"}, dockerIgnoreLine(name))
			return
		}
		content = bytes.NewReader(whole)
	}

	name := strings.TrimPrefix(at, "/")
	if kind := userfile.OwnSecret(content); kind != "" && !c.rules.Names(name) {
		c.add(finding{name: name, text: kind + " (" + at + ")"}, "**/"+ignorefile.Escape(path.Base(at)))
	}
}

// dockerIgnoreLine returns the line of .dockerignore that leaves out a file of the context.
func dockerIgnoreLine(name string) string {
	line := ignorefile.Escape(name)
	if strings.HasPrefix(line, "#") || strings.HasPrefix(line, "!") { // a comment or an exception otherwise
		return "/" + line
	}
	return line
}

// localNameOf returns the name of the environment file that an image has at a path, or "". Among files with the same content, it
// prefers the one whose name is the longest end of that path.
func (c *imageCheck) localNameOf(at string, content []byte) (best string) {
	names := c.names[string(content)]
	for _, name := range names {
		if strings.HasSuffix(at, "/"+name) && len(name) > len(best) {
			best = name
		}
	}
	if best != "" {
		return best
	}

	for _, name := range names {
		if len(content) >= minDistinct || path.Base(name) == path.Base(at) {
			return name
		}
	}
	return ""
}

// add records a finding, unless its line of .dockerignore is known already.
func (c *imageCheck) add(found finding, line string) {
	if !slices.Contains(c.lines, line) {
		c.found = append(c.found, found)
		c.lines = append(c.lines, line)
	}
}
