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

// everywhere is what each layer but fsm may import: helpers that know at most fsm.
var everywhere = []string{"internal/async", "internal/cert/pemcert", "internal/input", "internal/durablekeys", "internal/shared/clockoffset", "internal/shared/rpc", "internal/shared/slowness", "internal/signin", "internal/sys", "internal/text"}

// testTools and fsmTest are what the tests of every layer may import.
const (
	testTools = "internal/testing"
	fsmTest   = "internal/fsmtest"
)

// harnessDir has the code that runs real agents for tests and benchmarks.
const harnessDir = testTools + "/harness"

// nodeParts is each layer that the wiring of a node may use.
var nodeParts = []string{
	"fsm", "artifact", "cluster", "scaling", "sharding", "routing", "httpapi", "client",
	"internal/app/sample", "internal/audit", "internal/backup", "internal/cert", "internal/console", "internal/cron",
	"internal/deploy/permit", "internal/diagnosis", "internal/instance/loss", "internal/instance/relay", "internal/ownership/shardload", "internal/instance/witness", "internal/notify", "internal/pool", "internal/shared", "internal/volume",
}

// layers is the import matrix. The longest directory that fits a package
// decides; a package that fits none is reported.
var layers = slices.Concat(topLevel, families, narrower)

// topLevel has a row for each directory beside internal.
var topLevel = []layer{
	{dir: "fsm", may: []string{frozenDir}},
	{dir: "artifact", may: []string{"fsm"}},
	{dir: "cluster", may: []string{"fsm", "internal/shared/safeguard"}},
	{dir: "scaling", may: []string{"fsm", "internal/cron/calendar", "internal/deploy/permit", "internal/instance", "internal/ownership"}, testsMay: []string{"sharding", "internal/pool/poolplan/plantest"}},
	{dir: "sharding", may: []string{"fsm", "internal/shared/aside", "internal/ownership"}, testsMay: []string{"cluster/wal"}},
	{dir: "routing", may: []string{"fsm", "sharding", "scaling/canary", "internal/instance/loss", "internal/ownership/shardload", "internal/ownership/shardtrial", "internal/instance/witness", "internal/shared/nodeaddr", "internal/shared/oldproxy"}, testsMay: []string{"scaling/agent"}},
	{dir: "client", may: []string{"fsm", "internal/console"}, testsMay: []string{"httpapi"}},
	{dir: "httpapi", may: []string{
		"fsm", "client", "sharding", "scaling/history", "scaling/policy", "internal/backup/backupschedule", "internal/backup/protection",
		"internal/console", "internal/cron", "internal/deploy", "internal/diagnosis", "internal/shared/nodeaddr", "internal/shared/placement", "internal/ownership", "internal/whatif",
	}, testsMay: []string{"internal/audit", "internal/backup"}},
	{dir: "cmd", may: []string{"internal/app"}},
	{dir: "e2e", may: []string{"fsm", "client", testTools}, testsMay: []string{"cluster/peer", "internal/audit", "internal/pool/provider", "routing/session", "scaling/history"}},
	{dir: "examples", may: []string{"fsm", "client", "sharding"}},
	{dir: "bench", may: []string{harnessDir, testTools + "/release"}},
	{dir: "docs"},
	{dir: "tools"},
	// The program of a separate module: internal/app with the xDS server.
	{dir: "routing/xds/cmd", may: []string{"cluster", "routing/xds", "internal/app", "internal/node"}, testsMay: []string{"fsm", "scaling/driver"}},
}

// families has a row for each directory in internal.
var families = []layer{
	{dir: "internal/app", may: []string{"fsm", "client", "docs", "internal/cli", "internal/instance", "internal/node", "internal/pool/provider/local"},
		testsMay: []string{"cluster/peer", "internal/backup/archive", "internal/volume/volumecopy"}},
	{dir: "internal/cli", may: []string{"fsm", "artifact", "client", "scaling/history", "scaling/policy", "internal/backup/archive", "internal/deploy", "internal/whatif",
		"internal/backup/protection", "internal/compose", "internal/volume/volumecopy"},
		testsMay: []string{"cluster/peer", "httpapi", "internal/app", "internal/ownership/shardload", "internal/notify", "sharding/store"}},
	{dir: "internal/node", may: nodeParts},

	{dir: "internal/audit", may: []string{"fsm", "client"}},
	{dir: "internal/backup", may: []string{"internal/instance/stopgrace", "fsm", "client", "sharding", "cluster/peer", "internal/console", "internal/cron/calendar", "internal/instance/redact",
		"internal/ownership/shardrelease"},
		testsMay: []string{"scaling", "internal/volume/volumecopy"}},
	{dir: "internal/cert", may: []string{"fsm"}},
	{dir: "internal/compose", may: []string{"fsm", "client"}},
	{dir: "internal/console", may: []string{"fsm"}},
	{dir: "internal/cron", may: []string{"fsm"}},
	{dir: "internal/deploy", may: []string{"fsm", "client"}},
	{dir: "internal/diagnosis", may: []string{"fsm", "client", "internal/backup/backupschedule", "internal/backup/protection", "internal/deploy/permit",
		"internal/shared/aside", "internal/instance/repair", "internal/instance/serving", "internal/ownership/shardrelease", "internal/instance/witness"}},
	{dir: "internal/instance", may: []string{"scaling/driver"}, testsMay: []string{"fsm"}},
	{dir: "internal/notify", may: []string{"fsm", "client"}},
	{dir: "internal/ownership", may: []string{"fsm"}},
	{dir: "internal/pool", may: []string{"fsm", "scaling", "sharding", "internal/instance/redact"}},
	{dir: "internal/volume", may: []string{"fsm", "client", "scaling/driver", "internal/console"}, testsMay: []string{"scaling/agent"}},
	{dir: "internal/whatif", may: []string{"fsm", "client", "scaling/backtest", "scaling/history", "scaling/policy"}},

	{dir: "internal/async"},
	{dir: "internal/input", may: []string{"fsm"}},
	{dir: "internal/durablekeys", may: []string{"fsm", "internal/ownership/shardtrial"}},
	{dir: "internal/shared"},
	{dir: "internal/signin"},
	{dir: "internal/sys"},
	{dir: "internal/text", may: []string{"fsm"}},
	{dir: fsmTest, may: []string{"fsm"}},
	{dir: testTools, may: append([]string{"internal/cli", "internal/compose", "internal/node"}, nodeParts...), testsMay: []string{"internal/app"}},
}

// narrower has the packages that must know less than their family.
var narrower = []layer{
	// Layers below their family import these, so the family's imports must not come along.
	{dir: "internal/app/sample"},
	{dir: "internal/app/source", may: []string{"fsm", "client", "scaling/driver", "internal/cli", "internal/instance/redact"}},
	{dir: "internal/backup/archive", may: []string{"fsm", "client", "sharding", "cluster/peer", "internal/volume/volumecopy"}},
	{dir: "internal/backup/backupschedule", may: []string{"fsm", "internal/backup/protection", "internal/cron/calendar"}},
	{dir: "internal/backup/protection", may: []string{"fsm", "client"}},
	{dir: "internal/cert/pemcert"},
	{dir: "internal/cron/calendar"},
	{dir: "internal/deploy/permit", may: []string{"fsm"}},
	{dir: "internal/diagnosis/flapping", may: []string{"fsm"}, testsMay: []string{"scaling/policy"}},
	{dir: "internal/diagnosis/shortfall", may: []string{"fsm", "scaling/policy"}},
	{dir: "internal/instance/loss", may: []string{"fsm", "internal/shared/nodeaddr"}},
	{dir: "internal/instance/redact", testsMay: []string{"fsm"}},
	{dir: "internal/instance/repair", may: []string{"fsm"}},
	{dir: "internal/instance/serving", may: []string{"fsm"}},
	{dir: "internal/instance/stopgrace", may: []string{"fsm"}},
	{dir: "internal/durablekeys/silence", may: []string{"internal/instance/witness"}},
	{dir: "internal/instance/witness"},
	{dir: "internal/durablekeys/scheduler", may: []string{"fsm", "sharding", "sharding/replica"}},
	{dir: "internal/durablekeys/entries", may: []string{"fsm", "sharding"}},
	{dir: "internal/durablekeys/keymetrics", may: []string{"fsm"}},
	{dir: "internal/durablekeys/keyserver", may: []string{"fsm", "internal/durablekeys"}},
	{dir: "internal/durablekeys/listeners", may: []string{"fsm", "sharding"}, testsMay: []string{"sharding/store/storetest"}},
	{dir: "internal/durablekeys/repair", may: []string{"fsm", "sharding", "sharding/replica"}},
	{dir: "internal/durablekeys/turnhistory", may: []string{"fsm", "sharding/replica"}},
	{dir: "internal/durablekeys/turnjson", may: []string{"fsm", "internal/durablekeys"}},
	{dir: "internal/durablekeys/turns", may: []string{"fsm", "sharding/replica"}, testsMay: []string{"sharding/store/storetest"}},
	{dir: "internal/shared/clockoffset", may: []string{"fsm"}},
	{dir: "internal/shared/nodeaddr", may: []string{"fsm"}},
	{dir: "internal/shared/oldproxy", may: []string{"fsm", "internal/instance/loss"}},
	{dir: "internal/shared/placement", may: []string{"fsm", "client", "scaling"}},
	{dir: "internal/shared/rpc", may: []string{"fsm"}},
	{dir: "internal/shared/safeguard"},
	{dir: "internal/shared/slowness"},
	{dir: "internal/ownership/shardload", may: []string{"fsm"}},
	{dir: "internal/ownership/shardrelease", may: []string{"fsm"}},
	{dir: "internal/ownership/shardtrial", may: []string{"fsm"}},
	{dir: "internal/pool/provider", may: []string{"fsm", "internal/instance/redact"}},
	{dir: harnessDir, may: []string{testTools + "/egress", testTools + "/tier"}},

	// These only compute.
	{dir: "internal/node/drain", may: []string{"fsm", "client", "scaling", "sharding"}},
	{dir: "internal/pool/poolplan", may: []string{"fsm", "scaling", "sharding"}},

	// These see a cluster as any client does, or know a protocol from its documentation alone.
	{dir: "internal/app/demo", may: []string{"fsm", "client", "internal/pool/provider/local"}},
	{dir: "internal/cli/top", may: []string{"fsm", "client"}},
	{dir: "httpapi/ui"},
	{dir: "examples/provisioner", testsMay: []string{"fsm", "scaling/driver"}},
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
	{"github.com/gin-gonic/gin", []string{apiCoreDir}},
	{"github.com/danielgtaylor/huma", []string{"httpapi/internal/openapi"}},
	{"github.com/minio", []string{"internal/backup/backuptarget"}},
	{"github.com/compose-spec", []string{"internal/compose"}},
	{"github.com/yuin/goldmark", []string{"internal/text/handbook"}},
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
			if !is || l.permits(dir, f.Test || p.isTestHelper()) {
				return
			}
			c.report(f, spec.Pos(), "%s must not import %s; it may import: %s", l.dir, dir, listOr(l.may, "nothing of ours"))
		})
	}
}

// permits reports whether a file of the layer may import a directory of ours.
func (l layer) permits(dir string, isTestCode bool) bool {
	switch {
	case within(dir, l.dir), allowed(l.may, dir):
		return true
	case isTestCode && (within(dir, testTools) || dir == fsmTest || allowed(l.testsMay, dir)):
		return true
	}
	return l.dir != "fsm" && allowed(everywhere, dir)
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
