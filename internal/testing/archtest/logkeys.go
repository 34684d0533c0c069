package archtest

import (
	"go/ast"
	"slices"
	"strconv"
)

// logMethods are those of slog.Logger that take a message and then keys with
// their values.
var logMethods = []string{"Debug", "Info", "Warn", "Error"}

// takenKeys are those of each record, and of the loggers that nodes give to
// their parts.
var takenKeys = []string{"time", "level", "msg", "node", "part"}

func checkLogKeys(c *checker, p *Package) {
	for _, f := range p.sources() {
		ast.Inspect(f.AST, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			method, ok := call.Fun.(*ast.SelectorExpr)
			if !ok || !slices.Contains(logMethods, method.Sel.Name) {
				return true
			}
			for k := 1; k < len(call.Args); k += 2 {
				lit, ok := call.Args[k].(*ast.BasicLit)
				if !ok {
					continue
				}
				if key, err := strconv.Unquote(lit.Value); err == nil && slices.Contains(takenKeys, key) {
					c.report(f, call.Pos(), "the logger has %q already; give this value another key", key)
				}
			}
			return true
		})
	}
}
