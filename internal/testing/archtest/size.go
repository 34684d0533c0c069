package archtest

import (
	"go/ast"
	"path"
)

// countStatements returns the size of a file or a function. Layout plays no part: comments and blank
// lines are free, and "if a = b; c" counts as two statements, as it would on two lines.
func countStatements(root ast.Node) (count int) {
	for n := range ast.Preorder(root) {
		switch n.(type) {
		case *ast.BlockStmt, *ast.EmptyStmt, *ast.LabeledStmt:
		case ast.Stmt:
			count++
		}
	}
	return count
}

func checkFileSize(c *checker, p *Package) {
	for _, f := range p.handwritten() {
		limit := maxFileStatements
		if f.Test {
			limit = maxTestFileStatements
		}
		if n := countStatements(f.AST); n > limit {
			c.reportLine(f.Path, 1, "the file has %d statements, at most %d are allowed", n, limit)
		}
	}
}

func checkFuncSize(c *checker, p *Package) {
	for _, f := range p.handwritten() {
		limit := maxFuncStatements
		if f.Test {
			limit = maxTestFuncStatements
		}
		for _, d := range f.AST.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if n := countStatements(fn); n > limit {
				c.report(f, fn.Name.Pos(), "%s has %d statements, at most %d are allowed", fn.Name.Name, n, limit)
			}
		}
	}
}

// programsDir has the main packages of the product, among others.
const programsDir = "cmd"

func checkMainSize(c *checker, p *Package) {
	if !within(p.Dir, programsDir) || p.name() != "main" {
		return
	}

	for _, f := range p.sources() {
		if path.Base(f.Path) != "main.go" {
			continue
		}
		if n := countStatements(f.AST); n > maxMainStatements {
			c.reportLine(f.Path, 1, "main.go has %d statements, at most %d are allowed", n, maxMainStatements)
		}
	}
}
