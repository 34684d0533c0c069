package archtest

import (
	"go/ast"
	"slices"
	"strconv"
	"strings"
)

// layer is a row of the import matrix: a directory with all below it, and the
// directories of ours that it may import besides its own.
type layer struct {
	dir      string
	may      []string
	testsMay []string
}

// everywhere is what each layer but fsm may import: tools that know nothing of ours.
var everywhere = []string{"internal/async", "internal/sys/fileowner", "internal/cert/pemcert", "internal/sys/secureport", "internal/signin", "internal/sys/socket", "internal/text/spell", "internal/text/termtext", "internal/input/textfile", "internal/input/textfile/textfiletest"}

// testTools is what the tests of every layer may import.
const testTools = "internal/testing"

// everything is each layer that the wiring of a node may use.
var everything = []string{
	"fsm", "artifact", "cluster", "scaling", "sharding", "routing", "httpapi", "client", "internal/audit", "internal/node/conditions", "internal/diagnosis", "internal/app/sample",
}

// layers is the import matrix. The longest directory that fits a package
// decides; a package that fits none is reported.
var layers = []layer{
	{dir: "fsm"},
	{dir: "artifact", may: []string{"fsm"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "cluster", may: []string{"fsm"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "scaling", may: []string{"fsm", "internal/cron/calendar", "internal/input/loadcsv", "internal/instance/redact"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "scaling/backtest", may: []string{"fsm", "scaling"}, testsMay: []string{"internal/pool/poolplan/plantest"}},
	{dir: "scaling/driver/process", may: []string{"fsm", "scaling/driver", "internal/instance/instancelog", "internal/instance/watchdog"}},
	{dir: "scaling/driver/docker", may: []string{"fsm", "scaling", "internal/instance/redact", "internal/instance/watchdog"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "sharding", may: []string{"fsm", "sharding/resp/internal/luascript"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "sharding/store/storetest", may: []string{"fsm", "sharding", "internal/testing/fsmtest"}},
	{dir: "routing", may: []string{"fsm", "scaling/canary", "internal/node/nodeaddr"}, testsMay: []string{"internal/testing/fsmtest"}},
	// A module of its own, which has grpc-go for the tests of the agent, too.
	{dir: "routing/xds", may: []string{"fsm", "routing"}, testsMay: []string{"internal/testing/fsmtest", "scaling/agent"}},
	{dir: "routing/xds/cmd", may: []string{"cluster", "routing/xds", "internal/app", "internal/node"}, testsMay: []string{"fsm", "scaling/driver", "scaling/driver/fake"}},
	{dir: "client", may: []string{"fsm", "internal/console"}, testsMay: []string{"httpapi"}},
	{dir: "httpapi", may: []string{"fsm", "client", "sharding", "scaling/history", "scaling/policy", "internal/backup/backupschedule", "internal/cron/calendar", "internal/cron", "internal/deploy", "internal/diagnosis", "internal/text/errtext", "internal/input/loadcsv", "internal/node/nodeaddr", "internal/node/placement", "internal/whatif", "internal/console"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "httpapi/ui"},
	{dir: "httpapi/httpapitest", may: []string{"fsm", "client", "httpapi", "sharding", "scaling/history", "internal/testing/fsmtest"}},
	// Beside fsm and not below it: it has what fsm must not, a clock and locks.
	{dir: "internal/testing/fsmtest", may: []string{"fsm", testTools}},
	{dir: testTools},
	{dir: "internal/audit", may: []string{"fsm", "client"}},
	{dir: "internal/backup", may: []string{"fsm", "client", "sharding", "internal/console", "internal/instance/redact"}, testsMay: []string{"cluster/peer", "internal/testing/fsmtest"}},
	{dir: "internal/backup/archive", may: []string{"fsm", "client", "sharding", "cluster/peer"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/cert/certstore", may: []string{"fsm"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/node/conditions", may: []string{"fsm", "cluster/wal"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/async"},
	{dir: "internal/console", may: []string{"fsm"}},
	{dir: "internal/instance/watchdog"},
	{dir: "internal/sys/fileowner"},
	{dir: "internal/instance/instancelog", may: []string{"scaling/driver"}},
	{dir: "internal/instance/redact", testsMay: []string{"fsm"}},
	{dir: "internal/sys/secureport"},
	{dir: "internal/sys/socket"},
	{dir: "internal/signin"},
	{dir: "internal/text/spell"},
	{dir: "internal/input/units"},
	{dir: "internal/input/yamlfile", may: []string{"fsm", "internal/input/units"}},
	{dir: "internal/input/dotenv"},
	{dir: "internal/input/kvfile", may: []string{"fsm"}},
	{dir: "internal/text/termtext"},
	{dir: "internal/input/textfile"},
	{dir: "sharding/resp/internal/luascript"},
	{dir: "internal/cert/pemcert"},
	{dir: "internal/deploy", may: []string{"fsm", "client"}},
	{dir: "internal/app/sample"},
	{dir: "internal/testing/release"},
	{dir: "internal/testing/compat", testsMay: []string{"internal/testing/release"}},
	{dir: "internal/testing/archtest", testsMay: []string{"fsm"}},
	{dir: "internal/whatif", may: []string{"fsm", "client", "internal/input/units", "scaling/backtest", "scaling/history", "scaling/policy"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/cli/top", may: []string{"fsm", "client"}},
	{dir: "internal/cli", may: []string{"fsm", "artifact", "client", "scaling/history", "scaling/policy", "internal/backup/archive", "internal/deploy", "internal/input/dotenv", "internal/text/errtext", "internal/input/kvfile", "internal/input/loadcsv", "internal/cli/top", "internal/input/units", "internal/whatif", "internal/input/yamlfile"}, testsMay: []string{"httpapi", "internal/testing/fsmtest", "internal/notify", "sharding/store"}},
	{dir: "internal/app/demo", may: []string{"fsm", "client", "internal/pool/provider/local"}},
	{dir: "internal/diagnosis", may: []string{"fsm", "client", "internal/backup/backupschedule", "internal/text/errtext"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/volume/volumecopy", may: []string{"fsm"}},
	{dir: "internal/volume/volumemove", may: []string{"fsm", "client", "internal/volume", "internal/volume/volumecopy"}, testsMay: []string{"scaling/driver", "internal/testing/fsmtest"}},
	{dir: "internal/cert/acme", may: []string{"fsm", "internal/cert/pemcert"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/notify", may: []string{"fsm", "client"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/cron/calendar"},
	{dir: "internal/pool/provider", may: []string{"fsm", "internal/instance/redact"}},
	{dir: "internal/input/loadcsv", may: []string{"fsm"}},
	{dir: "internal/cron", may: []string{"fsm", "internal/cron/calendar"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/backup/backupschedule", may: []string{"fsm", "internal/cron/calendar"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/backup/backuptarget", may: []string{"fsm"}},
	{dir: "internal/text/errtext", may: []string{"fsm"}},
	{dir: "internal/pool/poolplan", may: []string{"fsm", "scaling", "sharding"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/pool/poolplan/plantest", may: []string{"fsm", "scaling", "internal/testing/fsmtest", "internal/pool/poolplan"}},
	{dir: "internal/pool/nodepool", may: []string{"fsm", "sharding", "internal/pool/poolplan", "internal/pool/provider"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/node/placement", may: []string{"fsm", "client", "scaling"}},
	{dir: "internal/node/drain", may: []string{"fsm", "client", "scaling", "sharding"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/volume", may: []string{"fsm", "client", "scaling/driver", "internal/sys/durable"}, testsMay: []string{"scaling/agent", "internal/testing/fsmtest"}},
	{dir: "internal/node", may: append(slices.Clone(everything), "internal/backup", "internal/backup/backupschedule", "internal/backup/backuptarget", "internal/cert/certstore", "internal/cert/acme", "internal/cron", "internal/pool/nodepool", "internal/pool/poolplan", "internal/notify", "internal/sys/durable", "internal/node/drain", "internal/volume", "internal/volume/volumemove"), testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/node/config", may: []string{"fsm", "cluster", "scaling/driver", "internal/node/nodeaddr", "internal/pool/provider", "internal/input/units", "internal/input/yamlfile"}},
	{dir: "internal/node/credentials", may: []string{"fsm", "client", "cluster", "internal/node/config", "internal/sys/durable"}},
	{dir: "internal/sys/durable"},
	{dir: "internal/node/memlimit"},
	{dir: "internal/node/nodeaddr", may: []string{"fsm"}},
	{dir: "internal/node/remote", may: []string{"fsm", "client", "httpapi", "scaling", "routing", "internal/node/conditions", "internal/diagnosis", "internal/node/config", "internal/node/nodeaddr", "internal/console"}, testsMay: []string{"internal/testing/fsmtest"}},
	{dir: "internal/testing/sim", may: append(slices.Clone(everything), "internal/node", "internal/pool/provider", "internal/volume")},
	{dir: "internal/app", may: []string{"fsm", "client", "internal/cli", "internal/app/demo", "internal/instance/instancelog", "internal/node", "internal/pool/provider/local", "internal/app/sample"}},
	{dir: "internal/testing/manual", may: []string{"fsm", "client", "internal/cli", "internal/node/config"}, testsMay: []string{"internal/app"}},
	{dir: "cmd", may: []string{"internal/app"}},
	{dir: "e2e", may: []string{"fsm", "client", "internal/testing/release"}, testsMay: []string{"cluster/peer", "internal/audit", "internal/testing/fsmtest", "internal/pool/provider", "routing/session", "scaling/history"}},
	{dir: "examples", may: []string{"fsm", "client", "sharding"}},
	// It knows the protocol from the documentation alone.
	{dir: "examples/provisioner", testsMay: []string{"fsm", "scaling/driver"}},
	{dir: "bench"},
	{dir: "tools"},
}

// owners names, for a library that shapes the code around it, the only layers
// that may know it.
var owners = []struct {
	library string
	layers  []string
}{
	{"github.com/hashicorp/raft", []string{"cluster", "internal/testing/sim"}},
	{"github.com/hashicorp/raft-boltdb", []string{"cluster", "internal/testing/sim"}},
	{"github.com/hashicorp/raft-wal", []string{"cluster", "internal/testing/sim"}},
	{"github.com/hashicorp/memberlist", []string{"cluster", "internal/testing/sim"}},
	{"github.com/gin-gonic/gin", []string{"httpapi"}},
	{"github.com/danielgtaylor/huma", []string{"httpapi"}},
	{"github.com/minio", []string{"internal/backup/backuptarget"}},
	{"github.com/moby", []string{"scaling/driver/docker"}},
	{"charm.land/bubbletea", []string{"internal/cli/top"}},
	{"charm.land/lipgloss", []string{"internal/cli/top"}},
	// These two are modules of their own: the main one has no gRPC.
	{"google.golang.org/grpc", []string{"routing/xds", "bench"}},
	{"github.com/envoyproxy", []string{"routing/xds"}},
	{"github.com/spf13/cobra", []string{"internal/app", "internal/cli", "internal/testing/manual"}},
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

// layerOf finds the row of the matrix for a directory.
func layerOf(dir string) (layer, bool) {
	var best layer
	for _, l := range layers {
		if within(dir, l.dir) && len(l.dir) > len(best.dir) {
			best = l
		}
	}
	return best, best.dir != ""
}

func checkImports(c *checker, p *Package) {
	l, known := layerOf(p.Dir)
	if !known {
		c.report(p.Files[0], p.Files[0].AST.Name.Pos(), "directory %q has no row in the import matrix of internal/testing/archtest/imports.go", p.Dir)
		return
	}
	for _, f := range p.Files {
		importsOf(f, func(spec *ast.ImportSpec, path string) {
			dir, is := ours(path)
			if f.Test && within(dir, testTools) {
				return
			}
			if !is || within(dir, l.dir) || slices.Contains(everywhere, dir) && l.dir != "fsm" || f.Test && allowed(l.testsMay, dir) || allowed(l.may, dir) {
				return
			}
			c.report(f, spec.Pos(), "%s must not import %s; it may import: %s", l.dir, dir, listOr(l.may, "nothing of ours"))
		})
	}
}

func allowed(dirs []string, dir string) bool {
	return slices.ContainsFunc(dirs, func(d string) bool { return within(dir, d) })
}

func listOr(items []string, none string) string {
	if len(items) == 0 {
		return none
	}
	return strings.Join(items, ", ")
}

func checkExternalImports(c *checker, p *Package) {
	for _, f := range p.Files {
		importsOf(f, func(spec *ast.ImportSpec, path string) {
			for _, o := range owners {
				if within(path, o.library) && !allowed(o.layers, p.Dir) {
					c.report(f, spec.Pos(), "%s is known to %s only", o.library, strings.Join(o.layers, ", "))
				}
			}
		})
	}
}
