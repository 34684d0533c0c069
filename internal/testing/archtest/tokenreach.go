package archtest

import "go/ast"

// reachFile has the one function that decides what a token reaches.
const reachFile = "fsm/access_reach.go"

func checkTokenReach(c *checker, p *Package) {
	for _, f := range p.sources() {
		if f.Path == reachFile || allowed(otherCovers, p.Dir) {
			continue
		}

		ast.Inspect(f.AST, func(n ast.Node) bool {
			sel, isSelector := n.(*ast.SelectorExpr)
			if !isSelector || sel.Sel.Name != "Covers" {
				return true
			}

			if _, isOfCertificate := selectorOf(sel, "bundle"); !isOfCertificate {
				c.report(f, n.Pos(), "Covers asks only a token's patterns; use State.CheckReach")
			}
			return true
		})
	}
}

// otherCovers are the directories that use the name for something else, and see no tokens.
var otherCovers = []string{"monitoring/audit"}
