package upload

import (
	"archive/tar"
	"encoding/json"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/binfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const (
	manifestName = "package.json"
	maxManifest  = 1 << 20
)

// installedPackage matches the directory of a package in the outermost node_modules of a path.
var installedPackage = regexp.MustCompile(`^(.*?/)??node_modules/(@[^/]+/)?[^/]+`)

// otherManifests mark a program in another language. A package.json beside one of them is that of its front end.
var otherManifests = []string{"composer.json", "requirements.txt", "pyproject.toml", "Pipfile", "Gemfile", "go.mod", "Cargo.toml"}

// manifest is the part of a package.json that says what a program needs.
type manifest struct {
	Dependencies         map[string]json.RawMessage `json:"dependencies"`
	OptionalDependencies map[string]json.RawMessage `json:"optionalDependencies"`
	Workspaces           json.RawMessage            `json:"workspaces"`
}

// hasMember reports whether a directory belongs to the workspace whose root has the manifest.
func (m manifest) hasMember(dir string) bool {
	var workspace struct{ Packages []string }
	if json.Unmarshal(m.Workspaces, &workspace.Packages) != nil {
		_ = json.Unmarshal(m.Workspaces, &workspace) // Yarn's form; any other has no members
	}

	return slices.ContainsFunc(workspace.Packages, func(pattern string) bool {
		matches, _ := path.Match(path.Clean(pattern), dir) // an invalid pattern matches nothing
		return matches
	})
}

// nodePackages is what an archive has for Node.js.
type nodePackages struct {
	manifests map[string]manifest // by directory
	installed map[string]bool     // such as apps/cart/node_modules/ws
	// scriptDirs has each directory above an executable script, and otherDirs each one with one of otherManifests.
	scriptDirs, otherDirs map[string]bool
	hasBinary             bool // other than node
	hasPlugAndPlay        bool // Yarn keeps the packages elsewhere
}

// warnOfMissingPackages names the dependencies of each program's package.json that a packed artifact lacks.
// It is no refusal, because a bundled program needs none of them.
func warnOfMissingPackages(out *output.Printer, source string, packed io.Reader) {
	found := readNodePackages(packed)
	for _, dir := range slices.Sorted(maps.Keys(found.manifests)) {
		if names := found.missingIn(dir); len(names) > 0 {
			out.Notef("warning: the upload of %s lacks these dependencies of %s: %s; "+
				"run npm install and include node_modules, or in a workspace upload its root: paceline docs folders",
				source, output.EscapeField(path.Join(dir, manifestName)), output.EscapeField(strings.Join(names, ", ")))
		}
	}
}

// readNodePackages passes over what it cannot read, which the node reports.
func readNodePackages(packed io.Reader) *nodePackages {
	found := &nodePackages{manifests: map[string]manifest{}, installed: map[string]bool{}, scriptDirs: map[string]bool{}, otherDirs: map[string]bool{}}
	for archive := tar.NewReader(packed); ; {
		h, err := archive.Next()
		if err != nil {
			return found
		}
		found.add(h, archive)
	}
}

func (p *nodePackages) add(h *tar.Header, content io.Reader) {
	name := path.Clean(h.Name)
	switch installed := installedPackage.FindString(name); {
	case h.Typeflag == tar.TypeDir:
	case installed != "":
		p.installed[installed] = true
	case name == ".pnp.cjs":
		p.hasPlugAndPlay = true
	case slices.Contains(otherManifests, path.Base(name)):
		p.otherDirs[path.Dir(name)] = true
	case path.Base(name) == manifestName:
		var m manifest
		text, err := textfile.Read(content, name, maxManifest)
		if err == nil && json.Unmarshal(text, &m) == nil {
			p.manifests[path.Dir(name)] = m
		}
	case !IsExecutable(h):
	case isBinary(content):
		p.hasBinary = p.hasBinary || path.Base(name) != "node"
	default:
		for _, dir := range upwards(path.Dir(name)) {
			p.scriptDirs[dir] = true
		}
	}
}

func isBinary(content io.Reader) bool {
	head, _ := io.ReadAll(io.LimitReader(content, 512))
	return binfile.Platform(head) != ""
}

// isProgram reports whether a directory's manifest is that of a Node.js program or of its library. Others are those of
// front ends, fixtures, tools or documents.
func (p *nodePackages) isProgram(dir string) bool {
	runsBinary := p.hasBinary && len(p.scriptDirs) == 0
	if runsBinary || p.otherDirs[dir] {
		return false
	}

	isMember := !p.otherDirs["."] && p.manifests["."].hasMember(dir)
	return dir == "." || p.scriptDirs[dir] || isMember
}

// missingIn returns the dependencies of a directory's manifest that Node.js would not find there or above.
func (p *nodePackages) missingIn(dir string) (names []string) {
	if p.hasPlugAndPlay || !p.isProgram(dir) {
		return nil
	}

	m := p.manifests[dir]
	for _, name := range slices.Sorted(maps.Keys(m.Dependencies)) {
		_, isOptional := m.OptionalDependencies[name]
		isInstalled := slices.ContainsFunc(upwards(dir), func(above string) bool { return p.installed[path.Join(above, "node_modules", name)] })
		if !isOptional && !isInstalled {
			names = append(names, name)
		}
	}
	return names
}

// upwards returns a clean directory and those above it.
func upwards(dir string) []string {
	dirs := []string{dir}
	for ; path.Dir(dir) != dir; dir = path.Dir(dir) {
		dirs = append(dirs, path.Dir(dir))
	}
	return dirs
}
