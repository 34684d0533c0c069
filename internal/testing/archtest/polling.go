package archtest

import (
	"go/ast"
	"slices"
)

// pauses are the functions of package time by which a loop waits between two checks.
var pauses = []string{"After", "NewTicker", "Sleep", "Tick"}

// checkPolling reports a helper of a test that calls a check in a loop with pauses.
func checkPolling(c *checker, p *Package) {
	for _, f := range p.Files {
		for _, decl := range f.AST.Decls {
			fn, isFunc := decl.(*ast.FuncDecl)
			if isFunc && f.Test && fn.Body != nil && takesCheck(fn) && loopsWithPauses(f, fn.Body) {
				c.report(f, fn.Pos(), "%s polls with a deadline of its own; use %s/eventually", fn.Name.Name, testTools)
			}
		}
	}
}

// takesCheck reports whether a function has a parameter of the type func() bool or func() error.
func takesCheck(fn *ast.FuncDecl) bool {
	return slices.ContainsFunc(fn.Type.Params.List, func(param *ast.Field) bool {
		check, isFunc := param.Type.(*ast.FuncType)
		if !isFunc || check.Params.NumFields() != 0 || check.Results.NumFields() != 1 {
			return false
		}

		result, isName := check.Results.List[0].Type.(*ast.Ident)
		return isName && (result.Name == "bool" || result.Name == "error")
	})
}

func loopsWithPauses(f *File, body *ast.BlockStmt) bool {
	var hasLoop, hasPause bool
	for n := range ast.Preorder(body) {
		switch n := n.(type) {
		case *ast.ForStmt, *ast.RangeStmt:
			hasLoop = true
		case *ast.SelectorExpr:
			if name, ok := selectorOf(n, importName(f, "time")); ok && slices.Contains(pauses, name) {
				hasPause = true
			}
		}
	}
	return hasLoop && hasPause
}
