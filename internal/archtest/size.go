package archtest

import (
	"go/ast"
	"go/types"
	"path"
	"strings"
)

func checkFileSize(c *checker, p *Package) {
	for _, f := range p.Files {
		limit := maxFileLines
		if f.Test {
			limit = maxTestFileLines
		}
		if f.Lines > limit && !f.Generated {
			c.reportLine(f.Path, f.Lines, "the file has %d lines, at most %d are allowed", f.Lines, limit)
		}
	}
}

func checkFuncSize(c *checker, p *Package) {
	for _, f := range p.Files {
		if f.Generated {
			continue
		}
		limit := maxFuncLines
		if f.Test {
			limit = maxTestFuncLines
		}
		for _, d := range f.AST.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			// The comment above is not the function's length.
			if n := c.fset.Position(fn.End()).Line - c.fset.Position(fn.Name.Pos()).Line + 1; n > limit {
				c.report(f, fn.Name.Pos(), "%s has %d lines, at most %d are allowed", fn.Name.Name, n, limit)
			}
		}
	}
}

// checkTypeSize counts the fields and methods that a type declares. Plain data, which has no
// method with a pointer receiver, may have any number of fields.
func checkTypeSize(c *checker, p *Package) {
	if !within(p.Dir, "cluster") && !within(p.Dir, "routing/proxy") {
		return
	}
	methods, behaves := countMethods(p)
	for _, f := range p.sources() {
		for n := range ast.Preorder(f.AST) {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				continue
			}
			name := spec.Name.Name
			if s, ok := spec.Type.(*ast.StructType); ok && behaves[name] && s.Fields.NumFields() > maxFields {
				c.report(f, spec.Pos(), "%s has %d fields, at most %d are allowed", name, s.Fields.NumFields(), maxFields)
			}
			if methods[name] > maxMethods {
				c.report(f, spec.Pos(), "%s has %d methods, at most %d are allowed", name, methods[name], maxMethods)
			}
		}
	}
}

// countMethods returns the number of methods of each type, and whether one has a pointer receiver.
func countMethods(p *Package) (methods map[string]int, behaves map[string]bool) {
	methods, behaves = map[string]int{}, map[string]bool{}
	for _, f := range p.sources() {
		for _, d := range f.AST.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv != nil {
				receiver, _, _ := strings.Cut(types.ExprString(fn.Recv.List[0].Type), "[")
				name, pointer := strings.CutPrefix(receiver, "*")
				methods[name]++
				behaves[name] = behaves[name] || pointer
			}
		}
	}
	return methods, behaves
}

func checkMainSize(c *checker, p *Package) {
	for _, f := range p.sources() {
		if within(p.Dir, "cmd") && path.Base(f.Path) == "main.go" && f.Lines > maxMainLines {
			c.reportLine(f.Path, f.Lines, "main.go has %d lines, at most %d are allowed", f.Lines, maxMainLines)
		}
	}
}
