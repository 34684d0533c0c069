package archtest

import (
	"go/ast"
	"slices"
)

const (
	durableDir     = "internal/sys/durable"
	durablePackage = Module + "/" + durableDir
)

// ownWriters are the directories that may create and rename files themselves.
var ownWriters = []string{
	durableDir, "internal/sys/userfile",
	// Logs and databases.
	"cluster/wal", "monitoring/audit", "scaling/instance/instancelog", "routing/accesslog", "scaling/history",
	// Tools, examples, and the scratch files of demos.
	"bench", "e2e", "examples", "tools", testTools, "cmd/app/demo", "scaling/pool/provider/local",
}

// namedPathWriters are the layers whose paths come from users.
var namedPathWriters = []string{"cmd/app", "cmd/cli"}

// The names that write a file: those of package os, and those that an os.Root has too.
var (
	osWrites  = []string{"Create", "CreateTemp", "Link", "O_CREATE", "O_TRUNC"}
	anyWrites = []string{"Rename", "WriteFile"}
)

func checkFileWrites(c *checker, p *Package) {
	if allowed(ownWriters, p.Dir) {
		return
	}

	for _, f := range p.sources() {
		osName, durableName := importName(f, "os"), importName(f, durablePackage)

		ast.Inspect(f.AST, func(n ast.Node) bool {
			sel, isSelector := n.(*ast.SelectorExpr)
			if !isSelector {
				return true
			}
			name := sel.Sel.Name
			_, isOS := selectorOf(n, osName)
			_, isDurable := selectorOf(n, durableName)

			switch {
			case isDurable && allowed(namedPathWriters, p.Dir):
				c.report(f, n.Pos(), "durable.%s bypasses internal/sys/userfile, which spares keys and backups", name)
			case isDurable:
			case slices.Contains(anyWrites, name), isOS && slices.Contains(osWrites, name):
				c.report(f, n.Pos(), "%s bypasses internal/sys/durable", name)
			}
			return true
		})
	}
}
