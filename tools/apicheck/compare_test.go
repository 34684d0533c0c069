package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// Import implements [types.Importer].
func (t tree) Import(path string) (*types.Package, error) { return t[path], nil }

// treeOf makes a package fsm. If inner is not empty, it is a package that fsm imports and users cannot.
func treeOf(t *testing.T, inner, fsm string) tree {
	t.Helper()
	return treeWith(t, module+"fsm/internal/inner", inner, fsm)
}

func treeWith(t *testing.T, innerPath, inner, fsm string) tree {
	t.Helper()
	all := tree{}
	check := func(path, text string) {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "x.go", text, 0)
		if err != nil {
			t.Fatal(err)
		}
		all[path], err = (&types.Config{Importer: all}).Check(path, fset, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
	}

	if inner != "" {
		check(innerPath, "package inner\n"+inner)
		fsm = `import "` + innerPath + `"` + "\n" + fsm
	}
	check(module+"fsm", "package fsm\n"+fsm)
	delete(all, innerPath)
	return all
}

func TestCompare(t *testing.T) {
	const (
		row   = "type Row struct{ A, B int }; func (*Row) Len() int { return 0 };"
		uses  = "func Put(...Row) *Row { return nil };"
		alias = "type Row = inner.Row;"
	)
	for _, tc := range []struct {
		name                                 string
		oldInner, old, currentInner, current string
		want                                 []string // beginnings of the changes
	}{
		{"added", "", "func A() {}", "", "func A() {}; func B() {}", nil},
		{"removed function", "", "func A() {}; func B() {}", "", "func A() {}", []string{"fsm: B: removed"}},
		{"other signature", "", "func A() {}", "", "func A(...int) {}", []string{"fsm: A: changed"}},
		{"method added to an interface", "", "type I interface{ A() }", "", "type I interface{ A(); B() }", []string{"fsm: I.B: added"}},
		{"newest level", "", "const NewestLevel = 1", "", "const NewestLevel = 2", nil},
		{"newest level removed", "", "const NewestLevel = 1", "", "", []string{"fsm: NewestLevel: removed"}},
		{"other constant", "", "const LevelFirst = 1", "", "const LevelFirst = 2", []string{"fsm: LevelFirst: value changed"}},
		{"moved behind an alias", "", row + uses, row, alias + uses, nil},
		{"moved and renamed", "", row + uses, strings.ReplaceAll(row, "Row", "Line"), "type Row = inner.Line;" + uses, nil},
		{"moved without a field", "", row + uses, strings.Replace(row, "A, B", "A", 1), alias + uses, []string{"fsm: Row.B: removed"}},
		{"method removed behind an alias", row, alias, "type Row struct{ A, B int }", alias, []string{"fsm: (*Row).Len: removed"}},
		{"another type of the same name", "", row + uses, row, row + strings.ReplaceAll(uses, "Row", "inner.Row"), []string{"fsm: Put: changed"}},
	} {
		got := compare(treeOf(t, tc.oldInner, tc.old), treeOf(t, tc.currentInner, tc.current))
		if !slices.EqualFunc(got, tc.want, strings.HasPrefix) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}

	if got := compare(treeOf(t, "", ""), tree{}); !slices.Equal(got, []string{"fsm: package removed"}) {
		t.Errorf("a removed package gives %q", got)
	}
}

func TestOnlyTheSameTypeOfAMovedPackageIsNoChange(t *testing.T) {
	const inner = "type A int; type B int"
	before := treeWith(t, module+"internal/keystate", inner, "var V inner.A")
	for _, tc := range []struct {
		path, current string
		changes       int
	}{
		{"internal/durablekeys", "var V inner.A", 0},
		{"internal/durablekeys", "var V inner.B", 1},
		{"internal/other", "var V inner.A", 1},
	} {
		if got := compare(before, treeWith(t, module+tc.path, inner, tc.current)); len(got) != tc.changes {
			t.Errorf("%s in %s: got %q", tc.current, tc.path, got)
		}
	}
}

func TestAdded(t *testing.T) {
	const row = "type Row struct{ A int };"
	for _, tc := range []struct {
		name, old, currentInner, current string
		want                             []string
	}{
		{"nothing exported", row, "", row + "func b() {}; func (Row) c() {}; type d struct{ E int }", nil},
		{"top level", "", "", "func A() {}; const B = 1; var C int", []string{"fsm: A", "fsm: B", "fsm: C"}},
		{"field and method", row, "", "type Row struct{ A, B int }; func (*Row) C() {}", []string{"fsm: Row.B", "fsm: Row.C"}},
		{"members of a new type", "", "", row + "type I interface{ M() }", []string{"fsm: I", "fsm: I.M", "fsm: Row", "fsm: Row.A"}},
		{"moved behind an alias", row, row, "type Row = inner.Row", nil},
		{"method behind an alias", row, row + "func (Row) B() {}", "type Row = inner.Row", []string{"fsm: Row.B"}},
		{"promoted from a hidden type", row, "", "type Row struct{ A int; *part }; type part struct{ *part }; func (part) B() {}", []string{"fsm: Row.B"}},
		{"promoted from a public type", row + "type Big struct{ Row }", "", "type Row struct{ A, B int }; type Big struct{ Row }", []string{"fsm: Row.B"}},
	} {
		got := added(treeOf(t, "", tc.old), treeOf(t, tc.currentInner, tc.current))
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
