package archtest

import (
	"go/ast"
	"path"
	"slices"
	"strings"
)

// checkOptionalInterfaces reports each test for one of our interfaces, as in `x, ok := v.(I)`, unless the tree has a
// compile-time check `var _ I = …`. It also reports a test for an interface without a name, which cannot have one.
func checkOptionalInterfaces(c *checker, p *Package) {
	if p.isTestHelper() || within(p.Dir, testTools) {
		return
	}

	for _, f := range p.sources() {
		for n := range ast.Preorder(f.AST) {
			for _, typ := range testedTypes(n) {
				checkTestedType(c, f, typ)
			}
		}
	}
}

func checkTestedType(c *checker, f *File, typ ast.Expr) {
	if literal, isLiteral := typ.(*ast.InterfaceType); isLiteral && literal.Methods.NumFields() > 0 {
		c.report(f, typ.Pos(), "give this interface a name, and check its implementation with `var _ Name = …`")
		return
	}

	named := ownTypeOf(f, typ)
	if c.declaresInterface(named) && !c.hasCheckOf(named) {
		c.report(f, typ.Pos(), "put the method into the main interface, or check the implementation with `var _ %s = …`", named.name)
	}
}

// testedTypes returns the types of an assertion that may fail, or of a type switch.
func testedTypes(n ast.Node) (types []ast.Expr) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		if assertion, is := n.Rhs[0].(*ast.TypeAssertExpr); is && len(n.Lhs) == 2 {
			types = append(types, assertion.Type)
		}
	case *ast.TypeSwitchStmt:
		for _, clause := range n.Body.List {
			types = append(types, clause.(*ast.CaseClause).List...)
		}
	}
	return types
}

// ownType is a named type of ours. It is zero for any other type.
type ownType struct{ dir, name string }

func ownTypeOf(f *File, typ ast.Expr) (named ownType) {
	if ident, isIdent := typ.(*ast.Ident); isIdent {
		return ownType{path.Dir(f.Path), ident.Name}
	}

	importsOf(f, func(_ *ast.ImportSpec, imported string) {
		dir, isOurs := strings.CutPrefix(imported, Module+"/")
		if name, matches := selectorOf(typ, importName(f, imported)); isOurs && matches {
			named = ownType{dir, name}
		}
	})
	return named
}

func (c *checker) declaresInterface(named ownType) bool {
	return c.hasSpec(func(p *Package) bool { return p.Dir == named.dir }, func(_ *File, spec ast.Spec) bool {
		declared, isType := spec.(*ast.TypeSpec)
		if !isType || declared.Name.Name != named.name {
			return false
		}
		_, isInterface := declared.Type.(*ast.InterfaceType)
		return isInterface
	})
}

func (c *checker) hasCheckOf(named ownType) bool {
	return c.hasSpec(func(*Package) bool { return true }, func(f *File, spec ast.Spec) bool {
		value, isValue := spec.(*ast.ValueSpec)
		return isValue && ownTypeOf(f, checkedType(value)) == named
	})
}

// checkedType returns I for `var _ I = …` and for `var _ = []I{…}`, and nil for other variables.
func checkedType(value *ast.ValueSpec) ast.Expr {
	if value.Names[0].Name != "_" || len(value.Values) == 0 {
		return nil
	}

	list, isLiteral := value.Values[0].(*ast.CompositeLit)
	if !isLiteral || value.Type != nil {
		return value.Type
	}
	if slice, isSlice := list.Type.(*ast.ArrayType); isSlice {
		return slice.Elt
	}
	return nil
}

// hasSpec reports whether a top-level declaration in the sources of the searched packages matches.
func (c *checker) hasSpec(isSearched func(*Package) bool, matches func(*File, ast.Spec) bool) bool {
	for _, p := range c.Packages {
		if !isSearched(p) {
			continue
		}
		for _, f := range p.sources() {
			for _, decl := range f.AST.Decls {
				group, isGroup := decl.(*ast.GenDecl)
				if isGroup && slices.ContainsFunc(group.Specs, func(s ast.Spec) bool { return matches(f, s) }) {
					return true
				}
			}
		}
	}
	return false
}
