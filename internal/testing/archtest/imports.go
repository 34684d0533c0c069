package archtest

import (
	"go/ast"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

const (
	testTools  = "internal/testing"
	harnessDir = testTools + "/harness"
	clusterDir = "cluster"
	cliDir     = "cmd/cli"
)

// testDirs have only tests and their tools.
var testDirs = []string{testTools, "e2e", "bench"}

// clusterUsers may import package cluster, besides the packages in its own folder: they wire a node.
var clusterUsers = []string{"cmd/node", "cmd/paceline-xds"}

// bound limits what some directories depend on, directly or through other packages of ours.
type bound struct {
	dirs []string
	// only, if set, lists all that they may depend on besides themselves and the standard library.
	only []string
	// never lists packages that they must not depend on.
	never []string
	why   string
}

// fsmLibraries are the libraries that come with package fsm.
var fsmLibraries = []string{"github.com/tidwall/btree", "github.com/zeebo/xxh3"}

var bounds = []bound{
	{
		dirs:  []string{cliDir, "cmd/app/demo"},
		never: []string{"cmd/node", "httpapi", clusterDir, "keyvalue/store", "routing/proxy", "scaling/agent"},
		why:   "it reaches a cluster only through package client",
	},
	{
		dirs: []string{"client"},
		only: append([]string{fsmDir, "internal", "github.com/coder/websocket", "github.com/oklog/ulid", "golang.org/x/text"}, fsmLibraries...),
		why:  "users compile it into their programs",
	},
	{
		dirs: []string{"cmd/app/sample"},
		only: []string{"internal/async"},
		why:  "it stands for a user's program, which knows nothing of Paceline's code",
	},
}

// owners names, for a library that shapes the code around it, the only directories
// that may know it.
var owners = []struct {
	library string
	dirs    []string
}{
	{"github.com/hashicorp/raft", []string{"cluster", "internal/testing/sim"}},
	{"github.com/hashicorp/raft-boltdb", []string{"cluster", "internal/testing/sim"}},
	{"github.com/hashicorp/raft-wal", []string{"cluster", "internal/testing/sim"}},
	{"github.com/hashicorp/memberlist", []string{"cluster", "internal/testing/sim"}},
	{"github.com/gin-gonic/gin", []string{apiCoreDir}},
	{"github.com/danielgtaylor/huma", []string{"httpapi/internal/openapi"}},
	{"github.com/minio", []string{"backup/backuptarget"}},
	{"github.com/compose-spec", []string{"cmd/compose"}},
	{"github.com/yuin/goldmark", []string{"cmd/handbook"}},
	{"github.com/moby", []string{"scaling/driver/docker"}},
	{"charm.land/bubbletea", []string{"cmd/cli/top"}},
	{"charm.land/lipgloss", []string{"cmd/cli/top"}},
	// Their owners are modules of their own: the main one has no gRPC.
	{"google.golang.org/grpc", []string{"routing/xds", "cmd/paceline-xds", "bench"}},
	{"github.com/envoyproxy", []string{"routing/xds", "cmd/paceline-xds"}},
	{"github.com/spf13/cobra", []string{"cmd/app", cliDir, "internal/testing/manual"}},
}

// importsOf calls visit for each import of a file.
func importsOf(f *File, visit func(spec *ast.ImportSpec, path string)) {
	for _, spec := range f.AST.Imports {
		if path, err := strconv.Unquote(spec.Path.Value); err == nil {
			visit(spec, path)
		}
	}
}

// within reports whether a slash-separated path is dir or below it.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+"/")
}

// ours cuts the module's path off an import of ours.
func ours(path string) (dir string, ok bool) {
	if path == Module {
		return ".", true
	}
	return strings.CutPrefix(path, Module+"/")
}

func allowed(dirs []string, dir string) bool {
	return slices.ContainsFunc(dirs, func(d string) bool { return within(dir, d) })
}

// isTestTool reports whether a directory exists for tests. Such code may import anything of ours.
func isTestTool(dir string) bool {
	return allowed(testDirs, dir) || isTestHelperName(path.Base(dir))
}

// productImports calls visit for each import of a package, except those of tests and their tools. A package of ours is named by its directory.
func productImports(p *Package, visit func(f *File, spec *ast.ImportSpec, name string, isOurs bool)) {
	if isTestTool(p.Dir) {
		return
	}

	for _, f := range p.sources() {
		importsOf(f, func(spec *ast.ImportSpec, path string) {
			name, isOurs := ours(path)
			visit(f, spec, name, isOurs)
		})
	}
}

// checkImports applies the rules that are narrower than the picture of the folders.
func checkImports(c *checker, p *Package) {
	productImports(p, func(f *File, spec *ast.ImportSpec, name string, isOurs bool) {
		if isOurs && isTestTool(name) {
			c.report(f, spec.Pos(), "%s is a tool of tests", name)
		}
		if isOurs && name == clusterDir && !within(p.Dir, clusterDir) && !allowed(clusterUsers, p.Dir) {
			c.report(f, spec.Pos(), "package cluster is known to %s only; declare an interface with the methods that you need", strings.Join(clusterUsers, ", "))
		}

		for _, b := range bounds {
			// An import within the bound is checked at the imported package.
			if !allowed(b.dirs, p.Dir) || allowed(b.dirs, name) {
				continue
			}

			dependencies := c.dependencies(name, isOurs)
			if i := slices.IndexFunc(dependencies, b.forbids); i >= 0 {
				c.report(f, spec.Pos(), "%s must not depend on %s: %s", p.Dir, dependencies[i], b.why)
			}
		}
	})
}

func (b bound) forbids(name string) bool {
	if b.only != nil {
		return !allowed(b.dirs, name) && !allowed(b.only, name)
	}
	return slices.Contains(b.never, name)
}

// dependencies returns an imported package and all that it imports through packages of ours, sorted, without the standard library.
func (t *Tree) dependencies(name string, isOurs bool) []string {
	found := map[string]bool{}

	var add func(name string, isOurs bool)
	add = func(name string, isOurs bool) {
		isStandard := !isOurs && !isLibrary(name)
		if isStandard || found[name] {
			return
		}

		found[name] = true
		if p := t.byDir[name]; p != nil {
			productImports(p, func(_ *File, _ *ast.ImportSpec, name string, isOurs bool) { add(name, isOurs) })
		}
	}

	add(name, isOurs)
	return slices.Sorted(maps.Keys(found))
}

// isLibrary reports whether a path begins with a host name. A hidden folder such as .ci is none.
func isLibrary(name string) bool {
	return strings.Index(topFolder(name), ".") > 0
}

func checkExternalImports(c *checker, p *Package) {
	for _, f := range p.Files {
		importsOf(f, func(spec *ast.ImportSpec, path string) {
			for _, o := range owners {
				if within(path, o.library) && !allowed(o.dirs, p.Dir) {
					c.report(f, spec.Pos(), "%s is known to %s only", o.library, strings.Join(o.dirs, ", "))
				}
			}
		})
	}
}
