package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// checkHiddenAssignments reports "if a = b; c", where c uses nothing that was assigned.
func checkHiddenAssignments(c *checker, p *Package) {
	for _, f := range p.handwritten() {
		for n := range ast.Preorder(f.AST) {
			stmt, ok := n.(*ast.IfStmt)
			if !ok {
				continue
			}

			targets := assignedBy(stmt.Init)
			isUsed := func(target ast.Expr) bool { return uses(stmt.Cond, types.ExprString(target)) }
			if len(targets) > 0 && !slices.ContainsFunc(targets, isUsed) {
				c.report(f, stmt.Pos(), "the condition does not use what is assigned before it; give the assignment its own line")
			}
		}
	}
}

// assignedBy returns what a statement writes to.
func assignedBy(s ast.Stmt) []ast.Expr {
	switch s := s.(type) {
	case *ast.AssignStmt:
		return s.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{s.X}
	}
	return nil
}

// uses reports whether target is a part of an expression. The field in "a.name" is not the variable "name".
func uses(in ast.Expr, target string) (found bool) {
	ast.Inspect(in, func(n ast.Node) bool {
		if e, ok := n.(ast.Expr); ok && types.ExprString(e) == target {
			found = true
		}
		if field, ok := n.(*ast.SelectorExpr); ok {
			found = found || uses(field.X, target)
			return false
		}
		return !found
	})
	return found
}

// checkMixedOperators reports each "a && b" that is an operand of || without brackets.
func checkMixedOperators(c *checker, p *Package) {
	for _, f := range p.handwritten() {
		for n := range ast.Preorder(f.AST) {
			or, ok := n.(*ast.BinaryExpr)
			if !ok || or.Op != token.LOR {
				continue
			}

			for _, operand := range []ast.Expr{or.X, or.Y} {
				if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
					c.report(f, and.Pos(), "&& is mixed with ||; put brackets around it")
				}
			}
		}
	}
}
