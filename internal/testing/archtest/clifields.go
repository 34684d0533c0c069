package archtest

import "go/ast"

// checkCLIFields reports the calls that print fields past output.Printf, in any package of the CLI.
func checkCLIFields(c *checker, p *Package) {
	if !within(p.Dir, cliDir) {
		return
	}

	for _, f := range p.sources() {
		ast.Inspect(f.AST, func(n ast.Node) bool {
			call, isCall := n.(*ast.CallExpr)
			if !isCall {
				return true
			}

			name, isFmt := selectorOf(call.Fun, importName(f, "fmt"))
			if isFmt && (name == "Fprintf" || name == "Fprintln") && len(call.Args) > 2 {
				c.report(f, n.Pos(), "fmt.%s does not escape its fields; call output.Printf", name)
			}
			return true
		})
	}
}
