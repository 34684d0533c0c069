package luascript

import (
	"fmt"
	"slices"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// The compiler of gopher-lua translates some constructs wrongly, so that a script would go on with wrong values.
// This file replaces them with ones that it translates correctly. testdata/redis.txt has an example of each.

// workAround returns what to compile in the place of a statement.
func workAround(stmt ast.Stmt, hasClosures bool) ast.Stmt {
	switch s := stmt.(type) {
	case *ast.AssignStmt:
		return assignInSteps(s)
	case *ast.GenericForStmt:
		s.Stmts = padBody(s, s.Stmts)
		stmt = completeIterator(s)
	case *ast.WhileStmt:
		moveConditionIntoBody(s)
		s.Stmts = padBody(s, s.Stmts)
	case *ast.RepeatStmt:
		s.Stmts = padBody(s, s.Stmts)
	case *ast.NumberForStmt:
	default:
		return stmt
	}

	if hasClosures {
		return closeAfter(stmt)
	}
	return stmt
}

// temporaries declares local variables with names that no script can spell, and returns them.
func temporaries(origin ast.PositionHolder, prefix string, count int, values ...ast.Expr) (declaration ast.Stmt, variables []ast.Expr) {
	local := at(origin, &ast.LocalAssignStmt{Exprs: values})
	for i := range count {
		name := fmt.Sprintf("(%s %d)", prefix, i)
		local.Names = append(local.Names, name)
		variables = append(variables, at(origin, &ast.IdentExpr{Value: name}))
	}
	return local, variables
}

func doBlock(origin ast.PositionHolder, stmts ...ast.Stmt) ast.Stmt {
	return at(origin, &ast.DoBlockStmt{Stmts: stmts})
}

// assignInSteps evaluates everything before it assigns anything. The compiler computes a value in the variable
// that is to get it, which breaks "a, b = b, a" and "a = t.x and 1".
func assignInSteps(s *ast.AssignStmt) ast.Stmt {
	if len(s.Lhs) == 1 && len(s.Rhs) == 1 && isAssignedCorrectly(s.Lhs[0], s.Rhs[0]) {
		return s
	}

	var steps []ast.Stmt
	for i, target := range s.Lhs {
		if field, ok := target.(*ast.AttrGetExpr); ok {
			declaration, place := temporaries(s, fmt.Sprint("place ", i), 2, field.Object, field.Key)
			field.Object, field.Key = place[0], place[1]
			steps = append(steps, declaration)
		}
	}

	declaration, values := temporaries(s, "value", len(s.Lhs), s.Rhs...)
	steps = append(steps, declaration)
	for i, target := range slices.Backward(s.Lhs) {
		steps = append(steps, at(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{values[i]}}))
	}
	return doBlock(s, steps...)
}

func isAssignedCorrectly(target, value ast.Expr) bool {
	switch value.(type) {
	case *ast.LogicalOpExpr, *ast.FuncCallExpr, *ast.Comma3Expr:
		_, isField := target.(*ast.AttrGetExpr)
		return isField
	}
	return true
}

// completeIterator gives a loop all three values of its iterator. After "for k in next, t" the third would be left
// over from an earlier statement.
func completeIterator(loop *ast.GenericForStmt) ast.Stmt {
	if len(loop.Exprs) == 1 && hasManyValues(loop.Exprs[0]) {
		return loop
	}

	declaration, iterator := temporaries(loop, "iterator", 3, loop.Exprs...)
	loop.Exprs = iterator
	return doBlock(loop, declaration, loop)
}

// padBody begins a loop with an instruction that does nothing. A jump back to another jump, as in "if false", would
// arrive anywhere.
func padBody(loop ast.Stmt, body []ast.Stmt) []ast.Stmt {
	padding, _ := temporaries(loop, "padding", 1)
	return append([]ast.Stmt{doBlock(loop, padding)}, body...)
}

func moveConditionIntoBody(loop *ast.WhileStmt) {
	hasEnded := at(loop.Condition, &ast.UnaryNotOpExpr{Expr: loop.Condition})
	exit := at(loop, &ast.IfStmt{Condition: hasEnded, Then: []ast.Stmt{at(loop, &ast.BreakStmt{})}})

	loop.Condition = at(loop, &ast.TrueExpr{})
	loop.Stmts = append([]ast.Stmt{exit}, loop.Stmts...)
}

// closeAfter detaches closures from the variables of a loop when it has ended, which "break" fails to do. The compiler
// does that at the end of a block with a captured variable, also if the closure is never created.
func closeAfter(loop ast.Stmt) ast.Stmt {
	declaration, captured := temporaries(loop, "captured", 1)
	closure := at(loop, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{at(loop, &ast.ReturnStmt{Exprs: captured})}})
	capture, _ := temporaries(loop, "closure", 1, closure)
	never := at(loop, &ast.IfStmt{Condition: captured[0], Then: []ast.Stmt{capture}})
	return doBlock(loop, declaration, never, loop)
}

// localFunction returns f of "local function f". The parser makes the same node of "local f = function", in which
// f is not yet the new variable, but gives that one no last line.
func localFunction(stmt ast.Stmt) (name string, f *ast.FunctionExpr, ok bool) {
	local, ok := stmt.(*ast.LocalAssignStmt)
	if !ok || local.LastLine() == 0 || len(local.Exprs) != 1 {
		return "", nil, false
	}

	f, ok = local.Exprs[0].(*ast.FunctionExpr)
	return local.Names[0], f, ok
}

// keepFirstValue puts a call or "..." in parentheses.
func keepFirstValue(expr ast.Expr) {
	switch e := expr.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
}

func hasManyValues(expr ast.Expr) bool {
	switch e := expr.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// checkConstructor keeps the values of a table's keys out of its list. It refuses what would overwrite a batch of items.
func checkConstructor(fields []*ast.Field) {
	items := 0
	for i, field := range fields {
		isItem := field.Key == nil && (i < len(fields)-1 || !hasManyValues(field.Value))
		if isItem {
			items++
			continue
		}

		if items > 0 && items%lua.FieldsPerFlush == 0 {
			panic(fmt.Sprintf("line %d: a table cannot have a key, a call or ... right after %d items; add that in another statement", field.Value.Line(), items))
		}
		if field.Key != nil {
			keepFirstValue(field.Value)
		}
	}
}
