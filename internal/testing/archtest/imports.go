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
var everywhere = []string{"internal/async", "routing/cert/pemcert", "internal/input", "durablekeys", "internal/clockoffset", "internal/rpc", "sharding/slowness", "httpapi/signin", "internal/sys", "internal/text"}

// testTools and fsmTest are what the tests of every layer may import.
const (
	testTools = "internal/testing"
	fsmTest   = "internal/testing/fsmtest"
)

// harnessDir has the code that runs real agents for tests and benchmarks.
const harnessDir = testTools + "/harness"

// nodeParts is each layer that the wiring of a node may use.
var nodeParts = []string{
	"fsm", "artifact", "cluster", "scaling", "sharding", "routing", "httpapi", "client",
	"cmd/app/sample", "monitoring/audit", "backup", "routing/cert", "client/console", "scaling/cron",
	"scaling/deploy/permit", "monitoring/diagnosis", "routing/loss", "scaling/instance/relay", "sharding/ownership/shardload", "internal/witness", "monitoring/notify", "scaling/pool", "internal/shared", "volumes",
}

// layers is the import matrix. The longest directory that fits a package
// decides; a package that fits none is reported.
var layers = slices.Concat(topLevel, families, narrower)

// topLevel has a row for each directory beside internal.
var topLevel = []layer{
	{dir: "fsm", may: []string{frozenDir}},
	{dir: "artifact", may: []string{"fsm"}},
	{dir: "cluster", may: []string{"fsm", "cluster/safeguard"}},
	{dir: "scaling", may: []string{"fsm", "scaling/cron/calendar", "scaling/deploy/permit", "scaling/instance", "sharding/ownership"}, testsMay: []string{"sharding", "scaling/pool/poolplan/plantest"}},
	{dir: "sharding", may: []string{"fsm", "sharding/aside", "sharding/ownership"}, testsMay: []string{"cluster/wal"}},
	{dir: "routing", may: []string{"fsm", "sharding", "scaling/canary", "routing/loss", "sharding/ownership/shardload", "sharding/ownership/shardtrial", "internal/witness", "routing/nodeaddr", "routing/oldproxy"}, testsMay: []string{"scaling/agent"}},
	{dir: "client", may: []string{"fsm", "client/console"}, testsMay: []string{"httpapi"}},
	{dir: "httpapi", may: []string{
		"fsm", "client", "sharding", "scaling/history", "scaling/policy", "backup/backupschedule", "backup/protection",
		"client/console", "scaling/cron", "scaling/deploy", "monitoring/diagnosis", "routing/nodeaddr", "scaling/placement", "sharding/ownership", "scaling/whatif",
	}, testsMay: []string{"monitoring/audit", "backup"}},
	{dir: "cmd", may: []string{"cmd/app"}},
	{dir: "e2e", may: []string{"fsm", "client", testTools}, testsMay: []string{"cluster/peer", "monitoring/audit", "scaling/pool/provider", "routing/session", "scaling/history"}},
	{dir: "examples", may: []string{"fsm", "client", "sharding"}},
	{dir: "bench", may: []string{harnessDir, testTools + "/release"}},
	{dir: "docs"},
	{dir: "tools"},
	// The program of a separate module: cmd/app with the xDS server.
	{dir: "routing/xds/cmd", may: []string{"cluster", "routing/xds", "cmd/app", "cmd/node"}, testsMay: []string{"fsm", "scaling/driver"}},
}

// families has a row for each directory in internal.
var families = []layer{
	{dir: "cmd/app", may: []string{"fsm", "client", "docs", "cmd/cli", "scaling/instance", "cmd/node", "scaling/pool/provider/local"},
		testsMay: []string{"cluster/peer", "backup/archive", "volumes/volumecopy"}},
	{dir: "cmd/cli", may: []string{"fsm", "artifact", "client", "scaling/history", "scaling/policy", "backup/archive", "scaling/deploy", "scaling/whatif",
		"backup/protection", "cmd/compose", "volumes/volumecopy"},
		testsMay: []string{"cluster/peer", "httpapi", "cmd/app", "sharding/ownership/shardload", "monitoring/notify", "keyvalue/store"}},
	{dir: "cmd/node", may: nodeParts},

	{dir: "monitoring/audit", may: []string{"fsm", "client"}},
	{dir: "backup", may: []string{"scaling/instance/stopgrace", "fsm", "client", "sharding", "cluster/peer", "client/console", "scaling/cron/calendar", "scaling/instance/redact",
		"sharding/ownership/shardrelease"},
		testsMay: []string{"scaling", "volumes/volumecopy"}},
	{dir: "routing/cert", may: []string{"fsm"}},
	{dir: "cmd/compose", may: []string{"fsm", "client"}},
	{dir: "client/console", may: []string{"fsm"}},
	{dir: "scaling/cron", may: []string{"fsm"}},
	{dir: "scaling/deploy", may: []string{"fsm", "client"}},
	{dir: "monitoring/diagnosis", may: []string{"fsm", "client", "backup/backupschedule", "backup/protection", "scaling/deploy/permit",
		"sharding/aside", "scaling/instance/repair", "scaling/instance/serving", "sharding/ownership/shardrelease", "internal/witness"}},
	{dir: "scaling/instance", may: []string{"scaling/driver"}, testsMay: []string{"fsm"}},
	{dir: "monitoring/notify", may: []string{"fsm", "client"}},
	{dir: "sharding/ownership", may: []string{"fsm"}},
	{dir: "scaling/pool", may: []string{"fsm", "scaling", "sharding", "scaling/instance/redact"}},
	{dir: "volumes", may: []string{"fsm", "client", "scaling/driver", "client/console"}, testsMay: []string{"scaling/agent"}},
	{dir: "scaling/whatif", may: []string{"fsm", "client", "scaling/backtest", "scaling/history", "scaling/policy"}},

	{dir: "internal/async"},
	{dir: "internal/input", may: []string{"fsm"}},
	{dir: "durablekeys", may: []string{"fsm", "sharding/ownership/shardtrial"}},
	{dir: "internal/shared"},
	{dir: "httpapi/signin"},
	{dir: "internal/sys"},
	{dir: "internal/text", may: []string{"fsm"}},
	{dir: fsmTest, may: []string{"fsm"}},
	{dir: testTools, may: append([]string{"cmd/cli", "cmd/compose", "cmd/node"}, nodeParts...), testsMay: []string{"cmd/app"}},
}

// narrower has the packages that must know less than their family.
var narrower = []layer{
	// Layers below their family import these, so the family's imports must not come along.
	{dir: "cmd/app/sample"},
	{dir: "cmd/app/source", may: []string{"fsm", "client", "scaling/driver", "cmd/cli", "scaling/instance/redact"}},
	{dir: "backup/archive", may: []string{"fsm", "client", "sharding", "cluster/peer", "volumes/volumecopy"}},
	{dir: "backup/backupschedule", may: []string{"fsm", "backup/protection", "scaling/cron/calendar"}},
	{dir: "backup/protection", may: []string{"fsm", "client"}},
	{dir: "routing/cert/pemcert"},
	{dir: "scaling/cron/calendar"},
	{dir: "scaling/deploy/permit", may: []string{"fsm"}},
	{dir: "monitoring/diagnosis/flapping", may: []string{"fsm"}, testsMay: []string{"scaling/policy"}},
	{dir: "monitoring/diagnosis/shortfall", may: []string{"fsm", "scaling/policy"}},
	{dir: "routing/loss", may: []string{"fsm", "routing/nodeaddr"}},
	{dir: "scaling/instance/redact", testsMay: []string{"fsm"}},
	{dir: "scaling/instance/repair", may: []string{"fsm"}},
	{dir: "scaling/instance/serving", may: []string{"fsm"}},
	{dir: "scaling/instance/stopgrace", may: []string{"fsm"}},
	{dir: "durablekeys/silence", may: []string{"internal/witness"}},
	{dir: "internal/witness"},
	{dir: "durablekeys/scheduler", may: []string{"fsm", "sharding", "sharding/replica"}},
	{dir: "durablekeys/entries", may: []string{"fsm", "sharding"}},
	{dir: "durablekeys/keymetrics", may: []string{"fsm"}},
	{dir: "durablekeys/keyserver", may: []string{"fsm", "durablekeys"}},
	{dir: "durablekeys/listeners", may: []string{"fsm", "sharding"}, testsMay: []string{"keyvalue/store/storetest"}},
	{dir: "durablekeys/repair", may: []string{"fsm", "sharding", "sharding/replica"}},
	{dir: "durablekeys/turnhistory", may: []string{"fsm", "sharding/replica"}},
	{dir: "durablekeys/turnjson", may: []string{"fsm", "durablekeys"}},
	{dir: "durablekeys/turns", may: []string{"fsm", "sharding/replica"}, testsMay: []string{"keyvalue/store/storetest"}},
	{dir: "internal/clockoffset", may: []string{"fsm"}},
	{dir: "routing/nodeaddr", may: []string{"fsm"}},
	{dir: "routing/oldproxy", may: []string{"fsm", "routing/loss"}},
	{dir: "scaling/placement", may: []string{"fsm", "client", "scaling"}},
	{dir: "internal/rpc", may: []string{"fsm"}},
	{dir: "cluster/safeguard"},
	{dir: "sharding/slowness"},
	{dir: "sharding/ownership/shardload", may: []string{"fsm"}},
	{dir: "sharding/ownership/shardrelease", may: []string{"fsm"}},
	{dir: "sharding/ownership/shardtrial", may: []string{"fsm"}},
	{dir: "scaling/pool/provider", may: []string{"fsm", "scaling/instance/redact"}},
	{dir: harnessDir, may: []string{testTools + "/egress", testTools + "/tier"}},

	// These only compute.
	{dir: "scaling/drain", may: []string{"fsm", "client", "scaling", "sharding"}},
	{dir: "scaling/pool/poolplan", may: []string{"fsm", "scaling", "sharding"}},

	// These see a cluster as any client does, or know a protocol from its documentation alone.
	{dir: "cmd/app/demo", may: []string{"fsm", "client", "scaling/pool/provider/local"}},
	{dir: "cmd/cli/top", may: []string{"fsm", "client"}},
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
	{"github.com/minio", []string{"backup/backuptarget"}},
	{"github.com/compose-spec", []string{"cmd/compose"}},
	{"github.com/yuin/goldmark", []string{"cmd/handbook"}},
	{"github.com/moby", []string{"scaling/driver/docker"}},
	{"charm.land/bubbletea", []string{"cmd/cli/top"}},
	{"charm.land/lipgloss", []string{"cmd/cli/top"}},
	// These two are modules of their own: the main one has no gRPC.
	{"google.golang.org/grpc", []string{"routing/xds", "bench"}},
	{"github.com/envoyproxy", []string{"routing/xds"}},
	{"github.com/spf13/cobra", []string{"cmd/app", "cmd/cli", "internal/testing/manual"}},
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
