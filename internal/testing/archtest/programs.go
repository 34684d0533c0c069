package archtest

import "go/ast"

// checkPrograms reports a test that looks for a program and skips with words of its own.
func checkPrograms(c *checker, p *Package) {
	for _, f := range p.Files {
		if !f.Test {
			continue
		}

		for n := range ast.Preorder(f.AST) {
			block, isBlock := n.(*ast.BlockStmt)
			if !isBlock {
				continue
			}

			for i, statement := range block.List {
				branch, isIf := statement.(*ast.IfStmt)
				if !isIf || !skips(branch.Body) {
					continue
				}
				if looksForProgram(f, branch.Init) || (i > 0 && looksForProgram(f, block.List[i-1])) {
					c.report(f, branch.Pos(), "it skips for a missing program; use tier.RequireProgram")
				}
			}
		}
	}
}

// looksForProgram reports whether a statement assigns the result of exec.LookPath.
func looksForProgram(f *File, statement ast.Stmt) bool {
	assignment, isAssignment := statement.(*ast.AssignStmt)
	if !isAssignment {
		return false
	}

	call, isCall := assignment.Rhs[0].(*ast.CallExpr)
	return isCall && isSelector(f, call.Fun, "os/exec", "LookPath")
}
