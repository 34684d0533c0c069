package archtest

import (
	"go/ast"
	"slices"
)

// userFileReaders are the layers that read what users bring.
var userFileReaders = []string{"cmd/app", "cmd/cli", "cmd/node/config", "cmd/node/credentials", "httpapi"}

// readsOwnFiles are the packages below them that only read what they have written.
var readsOwnFiles = []string{"cmd/app/demo", "cmd/app/sample"}

// directReads are the functions that open a file past internal/input/textfile, by package.
var directReads = map[string][]string{"os": {"Open", "ReadFile"}, "crypto/tls": {"LoadX509KeyPair"}}

func checkUserFiles(c *checker, p *Package) {
	if !allowed(userFileReaders, p.Dir) || allowed(readsOwnFiles, p.Dir) {
		return
	}

	for _, f := range p.sources() {
		ast.Inspect(f.AST, func(n ast.Node) bool {
			for path, functions := range directReads {
				pkg := importName(f, path)
				if name, ok := selectorOf(n, pkg); ok && slices.Contains(functions, name) {
					c.report(f, n.Pos(), "%s.%s bypasses internal/input/textfile", pkg, name)
				}
			}
			return true
		})
	}
}
