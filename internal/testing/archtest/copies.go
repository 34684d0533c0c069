package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
)

// ownHelpers are the directories that may double delays and format values themselves. The texts of fsm are frozen.
var ownHelpers = []string{"internal/async", "internal/text/format", "fsm", "bench", "e2e", "examples", "tools", testTools}

var (
	delayName     = regexp.MustCompile(`(?i)(wait|pause|delay|backoff|retry)$`)
	formatLiteral = regexp.MustCompile(`m0s"|%d %ss|%\.\df [KMG]iB`)
)

// checkCopies finds the usual spellings of a back-off, a plural, a trimmed duration and a size.
func checkCopies(c *checker, p *Package) {
	if allowed(ownHelpers, p.Dir) {
		return
	}

	for _, f := range p.sources() {
		ast.Inspect(f.AST, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.AssignStmt:
				if doublesDelay(n) {
					c.report(f, n.Pos(), "a delay doubles; use async.Backoff")
				}
			case *ast.BinaryExpr:
				if appendsS(n) {
					c.report(f, n.Pos(), "a plural is formed; use format.Count")
				}
			case *ast.BasicLit:
				if formatLiteral.MatchString(n.Value) {
					c.report(f, n.Pos(), "%s formats a value; use internal/text/format", n.Value)
				}
			}
			return true
		})
	}
}

// doublesDelay reports whether a variable that is named like a delay is assigned twice its own value.
func doublesDelay(a *ast.AssignStmt) bool {
	name := types.ExprString(a.Lhs[0])
	if !delayName.MatchString(name) {
		return false
	}

	doubles := a.Tok == token.MUL_ASSIGN
	ast.Inspect(a.Rhs[0], func(n ast.Node) bool {
		if product, is := n.(*ast.BinaryExpr); is {
			text := types.ExprString(product)
			doubles = doubles || text == "2 * "+name || text == name+" * 2"
		}
		return true
	})
	return doubles
}

// appendsS reports whether an expression ends in a variable and "s".
func appendsS(sum *ast.BinaryExpr) bool {
	before := sum.X
	if inner, is := before.(*ast.BinaryExpr); is {
		before = inner.Y
	}

	_, isVariable := before.(*ast.Ident)
	return isVariable && sum.Op == token.ADD && types.ExprString(sum.Y) == `"s"`
}
