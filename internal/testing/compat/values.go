package compat

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
)

// values finds the strings that an expression can have, for names that the code puts together,
// such as "instance." + string(i.State). It ignores control flow, so it may find too many.
// What it cannot follow has no value, which makes the comparison with a release fail.
type values struct {
	*source
	stored   map[types.Object][]ast.Expr // what is assigned to each variable, field and parameter
	visiting map[types.Object]bool
}

func newValues(s *source) *values {
	v := &values{source: s, stored: map[types.Object][]ast.Expr{}, visiting: map[types.Object]bool{}}
	for n := range s.nodes {
		switch n := n.(type) {
		case *ast.AssignStmt:
			if len(n.Lhs) == len(n.Rhs) {
				for k := range n.Lhs {
					v.store(v.object(n.Lhs[k]), n.Rhs[k])
				}
			}
		case *ast.ValueSpec:
			for k, value := range n.Values {
				v.store(v.object(n.Names[k]), value)
			}
		case *ast.KeyValueExpr:
			v.store(v.object(n.Key), n.Value)
		case *ast.CallExpr:
			if f, ok := v.info.TypeOf(n.Fun).(*types.Signature); ok {
				for k := range min(len(n.Args), f.Params().Len()) {
					v.store(f.Params().At(k), n.Args[k])
				}
			}
		}
	}
	return v
}

func (v *values) store(o types.Object, e ast.Expr) {
	if o != nil {
		v.stored[o] = append(v.stored[o], e)
	}
}

// object returns what a name or a selector stands for, or nil.
func (v *values) object(e ast.Expr) types.Object {
	switch e := e.(type) {
	case *ast.Ident:
		return v.info.ObjectOf(e)
	case *ast.SelectorExpr:
		return v.info.ObjectOf(e.Sel)
	}
	return nil
}

// of returns the values of an expression.
func (v *values) of(e ast.Expr) []string {
	known := v.info.Types[e]
	if known.Value != nil && known.Value.Kind() == constant.String {
		return []string{constant.StringVal(known.Value)}
	}
	if list := v.constants(known.Type); len(list) > 0 {
		return list
	}

	switch e := ast.Unparen(e).(type) {
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return product(v.of(e.X), "", v.of(e.Y))
		}
	case *ast.CallExpr:
		if v.info.Types[e.Fun].IsType() {
			return v.of(e.Args[0])
		}
	default:
		return v.in(v.object(e))
	}
	return nil
}

// in returns the values of a variable, field or parameter.
func (v *values) in(o types.Object) []string {
	if v.visiting[o] {
		return nil
	}
	v.visiting[o] = true
	defer delete(v.visiting, o)

	var list []string
	for _, e := range v.stored[o] {
		list = append(list, v.of(e)...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// constants returns the values of the constants of a named string type, in any package.
func (v *values) constants(t types.Type) []string {
	if _, named := types.Unalias(t).(*types.Named); !named {
		return nil
	}

	var list []string
	for _, p := range v.packages {
		for _, name := range p.Scope().Names() {
			c, ok := p.Scope().Lookup(name).(*types.Const)
			if ok && c.Val().Kind() == constant.String && types.Identical(c.Type(), t) {
				list = append(list, constant.StringVal(c.Val()))
			}
		}
	}
	return list
}

// product joins each of the first strings with each of the second.
func product(first []string, separator string, second []string) []string {
	var list []string
	for _, a := range first {
		for _, b := range second {
			list = append(list, a+separator+b)
		}
	}
	return list
}
