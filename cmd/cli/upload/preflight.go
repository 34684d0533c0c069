package upload

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/binfile"
	"github.com/pacelinehq/paceline/internal/input/ignorefile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const (
	// mostFindings is how many files of one kind a preflight names.
	mostFindings = 5
	// maxPythonFile bounds a script, a .pth file or a pyvenv.cfg that a preflight reads.
	maxPythonFile = 1 << 20
)

var (
	nativeLibrary = regexp.MustCompile(`\.(so(\.\d+)*|node|dylib|pyd)$`)
	// packageRoot matches the start of a path, up to the innermost installed package.
	packageRoot = regexp.MustCompile(`^(.*/)?(node_modules/(@[^/]+/)?|site-packages/|vendor/[^/]+/)[^/]+`)
	// platformSuffix ends the names of packages that each have one platform's library, such as sharp-linux-x64.
	platformSuffix = regexp.MustCompile(`-(darwin|linux|win32|freebsd|android)[^/]*$`)

	absoluteLine   = regexp.MustCompile(`(?m)^/`)
	systemPackages = regexp.MustCompile(`(?mi)^include-system-site-packages\s*=\s*true`)
	// loadsPackages matches a script that may find a virtualenv's packages by itself.
	loadsPackages = regexp.MustCompile(`import dependencies|site-packages|addsitedir|sys\.path`)

	// packageMarkers are the paths that show installed packages at the top of a folder.
	packageMarkers = []string{".venv/pyvenv.cfg", "venv/pyvenv.cfg", "node_modules", "vendor/autoload.php"}
)

// ProgramPlatforms returns the sorted platforms of the nodes that run uploaded programs. Nodes that are down count only if all are.
func ProgramPlatforms(ctx context.Context, c *client.Client) ([]string, error) {
	nodes, err := command.AllPages(ctx, c.ListNodes)
	if err != nil {
		return nil, err
	}

	var all, live []string
	for _, n := range nodes {
		if n.ArtifactPlatform == "" || !slices.Contains(n.Drivers, "process") {
			continue
		}
		all = append(all, n.ArtifactPlatform)
		if n.State != fsm.NodeStateDown {
			live = append(live, n.ArtifactPlatform)
		}
	}

	if len(live) == 0 {
		live = all
	}
	slices.Sort(live)
	return slices.Compact(live), nil
}

// Preflight looks in a program's folder for reasons why it may work on the developer's machine, but not on the nodes.
type Preflight struct {
	Dir string
	// Command is the template's command; "" if it is unknown.
	Command string
	// BuildOutput is what the folder's build step writes; nil if it has none.
	BuildOutput []string
	// BuiltFor is the platform for which that step has just run; "" if it has not.
	BuiltFor string
	// VirtualEnv is the developer's active virtualenv, or "".
	VirtualEnv string
	// HasPythonPath says that the template sets PYTHONPATH.
	HasPythonPath bool
}

// Warn prints the findings. It passes over what it cannot read, which packing reports.
func (p Preflight) Warn(ctx context.Context, out *output.Printer, c *client.Client) {
	platforms := func() []string {
		if p.BuiltFor != "" {
			return []string{p.BuiltFor}
		}
		found, _ := ProgramPlatforms(ctx, c) // a token that may not list nodes may still deploy
		return found
	}

	for _, warning := range p.warnings(platforms) {
		out.Notef("warning: %s", warning)
	}
}

// warnings returns the findings. It asks for the nodes' platforms only if the folder has native libraries.
func (p Preflight) warnings(platforms func() []string) (warnings []string) {
	rules, err := ignorefile.Read(p.Dir)
	if err != nil {
		return nil
	}

	var libraries, localPackages []string
	_ = fs.WalkDir(os.DirFS(p.Dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil, name == ".":
		case d.IsDir() && rules.Excludes(name, true):
			return fs.SkipDir
		case !d.Type().IsRegular(), rules.Excludes(name, false):
		case nativeLibrary.MatchString(name):
			libraries = append(libraries, name)
		default:
			localPackages = append(localPackages, p.localPythonPackages(name)...)
		}
		return nil
	})

	if len(libraries) > 0 {
		for _, platform := range platforms() {
			warnings = append(warnings, abridge(p.foreignLibraries(libraries, platform), "packages have no native library for "+platform)...)
		}
	}
	warnings = append(warnings, abridge(localPackages, "packages stay on this machine")...)
	return slices.Concat(warnings, p.ignoredPackages(rules), p.ignoredOutput(rules), p.unusedVirtualEnv(), p.staleGoBinary())
}

// abridge keeps the first findings, and counts the others.
func abridge(findings []string, rest string) []string {
	if len(findings) <= mostFindings+1 {
		return findings
	}
	return append(findings[:mostFindings], fmt.Sprintf("%d more %s", len(findings)-mostFindings, rest))
}

// foreignLibraries names one library of each package that has none for a platform. Many packages ship those of all platforms.
func (p Preflight) foreignLibraries(libraries []string, platform string) (warnings []string) {
	foreign, isServed := map[string]string{}, map[string]bool{}
	for _, name := range libraries {
		root := platformSuffix.ReplaceAllString(packageRoot.FindString(name), "") // "" for the program's own libraries

		switch built := binfile.PlatformOf(filepath.Join(p.Dir, name)); {
		case built == "":
		case binfile.RunsOn(built, platform):
			isServed[root] = true
		case foreign[root] == "":
			foreign[root] = fmt.Sprintf("%s is for %s, so nodes with %s cannot load it; install its package for their platform: paceline docs folders", name, built, platform)
		}
	}

	for _, root := range slices.Sorted(maps.Keys(foreign)) {
		if !isServed[root] {
			warnings = append(warnings, foreign[root])
		}
	}
	return warnings
}

// localPythonPackages reports a file of a virtualenv that refers to packages on the developer's machine.
func (p Preflight) localPythonPackages(name string) []string {
	dir, base := path.Dir(name), path.Base(name)
	isPathFile := path.Base(dir) == "site-packages" && path.Ext(base) == ".pth"
	switch {
	case base == "pyvenv.cfg" && p.matches(name, systemPackages):
		return []string{dir + " was created with --system-site-packages, so the nodes need those packages too"}
	case isPathFile && (strings.HasPrefix(base, "__editable__") || p.matches(name, absoluteLine)):
		return []string{name + " refers to a package by its path on this machine; install it without -e, so that it is uploaded"}
	}
	return nil
}

// ignoredPackages reports installed packages that the ignore file leaves out, as a copy of a .gitignore does.
func (p Preflight) ignoredPackages(rules ignorefile.Rules) (warnings []string) {
	if binfile.PlatformOf(filepath.Join(p.Dir, p.Command)) != "" { // a binary has its packages compiled in
		return nil
	}

	for _, marker := range packageMarkers {
		top, _, _ := strings.Cut(marker, "/")
		if exists(p.Dir, marker) && rules.Excludes(top, true) {
			warnings = append(warnings, ignorefile.Name+" leaves out "+top+", so the nodes do not get its packages")
		}
	}
	return warnings
}

// ignoredOutput reports a build whose whole output the ignore file leaves out.
func (p Preflight) ignoredOutput(rules ignorefile.Rules) []string {
	isUploaded := func(name string) bool {
		return !rules.ExcludesFile(path.Clean(name)) && !rules.Excludes(path.Clean(name), true)
	}
	if len(p.BuildOutput) == 0 || slices.ContainsFunc(p.BuildOutput, isUploaded) {
		return nil
	}
	return []string{ignorefile.Name + " leaves out " + strings.Join(p.BuildOutput, " and ") + ", so the nodes do not get what the build writes"}
}

// unusedVirtualEnv reports a virtualenv that a Python program may use under dev, but does not get on the nodes.
func (p Preflight) unusedVirtualEnv() []string {
	const advice = `; see Dependencies in "paceline docs folders"`
	own, _ := fs.Glob(os.DirFS(p.Dir), "*/pyvenv.cfg")
	top, _, _ := strings.Cut(path.Clean(p.Command), "/")

	switch {
	case slices.Contains(own, top+"/pyvenv.cfg"):
		return []string{p.Command + " refers to its virtualenv by paths on this machine, which the nodes lack" + advice}
	case path.Ext(p.Command) != ".py":
	case len(own) == 0 && p.VirtualEnv != "":
		return []string{"the active virtualenv " + p.VirtualEnv + " is not uploaded; install the program's packages into one in its folder: python3 -m venv .venv"}
	case len(own) > 0 && !p.HasPythonPath && !p.matches(p.Command, loadsPackages):
		return []string{"the nodes run " + p.Command + " with their own python3, which does not load " + path.Dir(own[0]) + advice}
	}
	return nil
}

// matches reports whether a small file in the folder has a pattern.
func (p Preflight) matches(name string, pattern *regexp.Regexp) bool {
	text, _ := textfile.ReadFile(filepath.Join(p.Dir, name), maxPythonFile)
	return pattern.Match(text)
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// IsGoModule reports whether a directory is the root of a Go module.
func IsGoModule(dir string) bool { return exists(dir, "go.mod") }

// GoBuildSetting returns the line of a template that builds a Go module's command.
func GoBuildSetting(command string) string {
	return fmt.Sprintf(`build: {command: "CGO_ENABLED=0 go build -trimpath -buildvcs=false -o %[1]s .", output: [%[1]s]}`, command)
}

// staleGoBinary reports a Go module whose command is a binary that is older than its source, or is missing.
func (p Preflight) staleGoBinary() []string {
	if !IsGoModule(p.Dir) || p.BuiltFor != "" || !fsm.InArtifact(p.Command) {
		return nil
	}

	name := path.Clean(p.Command)
	remedy := "build it, or let each deploy do so with this line in its template: " + GoBuildSetting(name)
	if p.BuildOutput != nil {
		remedy = "paceline deploy without a group runs its build"
	}

	binary, err := os.Stat(filepath.Join(p.Dir, name))
	if err != nil {
		return []string{name + " does not exist; " + remedy}
	}

	source := p.goSourceAfter(binary.ModTime())
	if source == "" || binfile.PlatformOf(filepath.Join(p.Dir, name)) == "" {
		return nil
	}
	return []string{name + " is older than " + source + ", so it may be the old program; " + remedy}
}

// goSourceAfter returns a source file of the module that was changed after a time, or "".
func (p Preflight) goSourceAfter(built time.Time) (source string) {
	_ = fs.WalkDir(os.DirFS(p.Dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return nil
		}
		if d.IsDir() && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}

		isSource := name == "go.mod" || (path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go"))
		if info, err := d.Info(); err == nil && isSource && info.ModTime().After(built) {
			source = name
			return fs.SkipAll
		}
		return nil
	})
	return source
}
