package luascript

import (
	"fmt"
	"strconv"

	"github.com/yuin/gopher-lua/ast"
)

// These keep the compiler's time and memory small. It is quadratic in the depth of an expression.
const (
	maxNesting   = 250
	maxFunctions = 250
)

// instrument rewrites a script so that it calls a hook wherever the interpreter would allocate:
//
//	a .. b          (concat)(a, b)
//	t[k] = v        (assign)(t)[k] = v
//	{[k] = v}       (created)({[(key)(k)] = v})
//	function … end  (created)(function … end)
//
// The result is a chunk that takes the hooks and returns the script as a function. The hooks
// are local variables with names that no script can spell, so it cannot replace them.
func instrument(chunk []ast.Stmt) []ast.Stmt {
	declare := &ast.LocalAssignStmt{Exprs: []ast.Expr{&ast.Comma3Expr{}}}
	for _, h := range hooks {
		declare.Names = append(declare.Names, h.name)
	}

	script := &ast.FunctionExpr{ParList: &ast.ParList{HasVargs: true}, Stmts: new(rewriter).block(chunk)}
	return []ast.Stmt{declare, &ast.ReturnStmt{Exprs: []ast.Expr{script}}}
}

// rewriter changes a syntax tree in place. It panics at a limit, and at a node that it does not know.
type rewriter struct {
	depth, functions int
}

func at[N ast.PositionHolder](origin ast.PositionHolder, node N) N {
	node.SetLine(origin.Line())
	node.SetLastLine(origin.LastLine())
	return node
}

// callHook returns a call in which each argument, and the result, is exactly one value.
func callHook(origin ast.PositionHolder, name string, args ...ast.Expr) ast.Expr {
	keepFirstValue(args[len(args)-1])
	return at(origin, &ast.FuncCallExpr{Func: at(origin, &ast.IdentExpr{Value: name}), Args: args, AdjustRet: true})
}

// reportVariable returns a statement that accounts for the new value of a local variable.
func reportVariable(origin ast.PositionHolder, name string) ast.Stmt {
	return at(origin, &ast.FuncCallStmt{Expr: callHook(origin, createdHook, at(origin, &ast.IdentExpr{Value: name}))})
}

func (w *rewriter) enter() {
	w.depth++
	if w.depth > maxNesting {
		panic(fmt.Sprintf("the script has more than %d levels of syntax", maxNesting))
	}
}

func (w *rewriter) leave() { w.depth-- }

func (w *rewriter) block(stmts []ast.Stmt) (rewritten []ast.Stmt) {
	w.enter()
	defer w.leave()

	for _, stmt := range stmts {
		if def, ok := stmt.(*ast.FuncDefStmt); ok {
			stmt = asAssignment(def)
		}

		// A local function sees its own name only if it is not wrapped.
		if name, f, ok := localFunction(stmt); ok {
			w.function(f)
			rewritten = append(rewritten, stmt, reportVariable(stmt, name))
			continue
		}

		before := w.functions
		w.statement(stmt)
		rewritten = append(rewritten, workAround(stmt, w.functions > before))
	}
	return rewritten
}

// asAssignment turns "function t:f() end" into "t.f = function(self) end".
func asAssignment(def *ast.FuncDefStmt) ast.Stmt {
	target := def.Name.Func
	if target == nil {
		target = at(def, &ast.AttrGetExpr{Object: def.Name.Receiver, Key: at(def, &ast.StringExpr{Value: def.Name.Method})})
		def.Func.ParList.Names = append([]string{"self"}, def.Func.ParList.Names...)
	}
	return at(def, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{def.Func}})
}

func (w *rewriter) statement(stmt ast.Stmt) {
	switch s := stmt.(type) {
	case *ast.AssignStmt:
		w.expressions(s.Lhs)
		w.expressions(s.Rhs)
		for _, target := range s.Lhs {
			if field, ok := target.(*ast.AttrGetExpr); ok {
				field.Object = callHook(s, assignHook, field.Object)
			}
		}
	case *ast.LocalAssignStmt:
		w.expressions(s.Exprs)
	case *ast.FuncCallStmt:
		w.rewrite(&s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = w.block(s.Stmts)
	case *ast.WhileStmt:
		w.rewrite(&s.Condition)
		s.Stmts = w.block(s.Stmts)
	case *ast.RepeatStmt:
		w.rewrite(&s.Condition)
		s.Stmts = w.block(s.Stmts)
	case *ast.IfStmt:
		w.rewrite(&s.Condition)
		s.Then = w.block(s.Then)
		s.Else = w.block(s.Else)
	case *ast.NumberForStmt:
		w.loopBounds(&s.Init, &s.Limit, &s.Step)
		s.Stmts = w.block(s.Stmts)
	case *ast.GenericForStmt:
		w.expressions(s.Exprs)
		s.Stmts = w.block(s.Stmts)
	case *ast.ReturnStmt:
		w.expressions(s.Exprs)
	case *ast.BreakStmt, *ast.LabelStmt, *ast.GotoStmt:
	default:
		panic(fmt.Sprintf("unknown statement %T", stmt))
	}
}

// loopBounds lets a loop count to a string, such as ARGV[1].
func (w *rewriter) loopBounds(bounds ...*ast.Expr) {
	for _, bound := range bounds {
		if *bound != nil {
			w.rewrite(bound)
			*bound = callHook(*bound, numberHook, *bound)
		}
	}
}

func (w *rewriter) expressions(list []ast.Expr) {
	for i := range list {
		w.rewrite(&list[i])
	}
}

func (w *rewriter) rewrite(places ...*ast.Expr) {
	for _, place := range places {
		if *place != nil {
			*place = w.expression(*place)
		}
	}
}

func (w *rewriter) expression(expr ast.Expr) ast.Expr {
	w.enter()
	defer w.leave()

	switch e := expr.(type) {
	case *ast.StringConcatOpExpr:
		return w.concatenation(e)
	case *ast.TableExpr:
		w.fields(e.Fields)
		checkConstructor(e.Fields)
		return callHook(e, createdHook, e)
	case *ast.FunctionExpr:
		w.function(e)
		return callHook(e, createdHook, e)
	case *ast.NumberExpr:
		if n, ok := parseNumber(e.Value); ok { // the compiler reads 010 as 8
			e.Value = strconv.FormatFloat(n, 'e', -1, 64)
		}
	case *ast.AttrGetExpr:
		w.rewrite(&e.Object, &e.Key)
	case *ast.FuncCallExpr:
		w.rewrite(&e.Func, &e.Receiver)
		w.expressions(e.Args)
	case *ast.LogicalOpExpr:
		w.rewrite(&e.Lhs, &e.Rhs)
	case *ast.RelationalOpExpr:
		w.rewrite(&e.Lhs, &e.Rhs)
	case *ast.ArithmeticOpExpr:
		w.rewrite(&e.Lhs, &e.Rhs)
	case *ast.UnaryMinusOpExpr:
		w.rewrite(&e.Expr)
	case *ast.UnaryNotOpExpr:
		w.rewrite(&e.Expr)
	case *ast.UnaryLenOpExpr:
		w.rewrite(&e.Expr)
	case *ast.TrueExpr, *ast.FalseExpr, *ast.NilExpr, *ast.StringExpr, *ast.Comma3Expr, *ast.IdentExpr:
	default:
		panic(fmt.Sprintf("unknown expression %T", expr))
	}
	return expr
}

func (w *rewriter) fields(fields []*ast.Field) {
	for _, field := range fields {
		w.rewrite(&field.Key, &field.Value)
		if _, isName := field.Key.(*ast.StringExpr); field.Key != nil && !isName {
			field.Key = callHook(field.Key, keyHook, field.Key)
		}
	}
}

// concatenation makes one call of a .. b .. c, so that the string is built once.
func (w *rewriter) concatenation(e *ast.StringConcatOpExpr) ast.Expr {
	var operands []ast.Expr
	var rest ast.Expr = e
	for next, ok := e, true; ok; next, ok = rest.(*ast.StringConcatOpExpr) {
		operands = append(operands, next.Lhs)
		rest = next.Rhs
	}
	operands = append(operands, rest)

	w.expressions(operands)
	return callHook(e, concatHook, operands...)
}

func (w *rewriter) function(f *ast.FunctionExpr) {
	w.functions++
	if w.functions > maxFunctions {
		panic(fmt.Sprintf("the script has more than %d functions", maxFunctions))
	}

	f.Stmts = w.block(f.Stmts)
	if f.ParList.HasVargs { // each call may copy its arguments into the table "arg"
		f.Stmts = append([]ast.Stmt{reportVariable(f, "arg")}, f.Stmts...)
	}
}
