package archtest

import (
	"go/ast"
	"path"
	"slices"
	"strings"
)

const (
	apiDir     = "httpapi"
	apiCoreDir = apiDir + "/internal/api"
	// maxAPIMethods bounds the methods of a type in apiDir or below.
	maxAPIMethods = 60
)

// The names through which a topic would reach the dependencies of the core, or those of another topic.
var (
	coreWiring  = []string{"Server", "Config", "NewServer"}
	topicWiring = []string{"Handlers", "Deps", "New"}
)

// isTopic reports whether a directory has a topic of the HTTP API, such as groupapi.
func isTopic(dir string) bool {
	name := path.Base(dir)
	return path.Dir(dir) == path.Dir(apiCoreDir) && strings.HasSuffix(name, "api") && name != "api" && name != "openapi"
}

func checkAPIDependencies(c *checker, p *Package) {
	for _, f := range p.sources() {
		switch {
		case p.Dir == apiCoreDir:
			checkCoreHidesServer(c, f)
		case isTopic(p.Dir):
			checkTopicImports(c, f)
			checkTopicAssertions(c, f)
			checkHandlersFields(c, f)
		}
	}
}

// importedDirs maps the names of a file's imports to their directories, for packages of ours.
func importedDirs(f *File) map[string]string {
	dirs := map[string]string{}
	importsOf(f, func(spec *ast.ImportSpec, importPath string) {
		dir, isOurs := ours(importPath)
		switch {
		case !isOurs:
		case spec.Name != nil:
			dirs[spec.Name.Name] = dir
		default:
			dirs[path.Base(dir)] = dir
		}
	})
	return dirs
}

// checkTopicImports reports a topic that names the wiring of the core or of another topic.
func checkTopicImports(c *checker, f *File) {
	dirs := importedDirs(f)
	for n := range ast.Preorder(f.AST) {
		sel, isSelector := n.(*ast.SelectorExpr)
		if !isSelector {
			continue
		}
		pkg, isName := sel.X.(*ast.Ident)
		if !isName {
			continue
		}

		isOfCore := dirs[pkg.Name] == apiCoreDir && slices.Contains(coreWiring, sel.Sel.Name)
		isOfTopic := isTopic(dirs[pkg.Name]) && slices.Contains(topicWiring, sel.Sel.Name)
		if isOfCore || isOfTopic {
			c.report(f, n.Pos(), "a topic must not use %s.%s; declare what it needs in its Deps", pkg.Name, sel.Sel.Name)
		}
	}
}

// checkTopicAssertions reports a type assertion on a dependency anywhere but in New.
func checkTopicAssertions(c *checker, f *File) {
	for _, d := range f.AST.Decls {
		if fn, isFunc := d.(*ast.FuncDecl); isFunc && fn.Recv == nil && fn.Name.Name == "New" {
			continue
		}
		for n := range ast.Preorder(d) {
			if assertion, is := n.(*ast.TypeAssertExpr); is && isDependency(assertion.X) {
				c.report(f, n.Pos(), "put the method into the interface of the dependency")
			}
		}
	}
}

// isDependency recognizes h.deps.Name and c.Cluster().
func isDependency(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.CallExpr:
		method, isMethod := e.Fun.(*ast.SelectorExpr)
		return isMethod && method.Sel.Name == "Cluster"
	case *ast.SelectorExpr:
		owner, isField := e.X.(*ast.SelectorExpr)
		return isField && owner.Sel.Name == "deps"
	}
	return false
}

// checkHandlersFields reports the fields of a topic's Handlers that other packages can read.
func checkHandlersFields(c *checker, f *File) {
	for name, s := range structsOf(f) {
		for _, field := range s.Fields.List {
			if name == "Handlers" && isVisible(field) {
				c.report(f, field.Pos(), "Handlers must have no exported or embedded field")
			}
		}
	}
}

// checkCoreHidesServer reports a field or a result through which a handler would get the server or its configuration.
func checkCoreHidesServer(c *checker, f *File) {
	var visible []*ast.Field
	for _, s := range structsOf(f) {
		for _, field := range s.Fields.List {
			if isVisible(field) {
				visible = append(visible, field)
			}
		}
	}
	for _, d := range f.AST.Decls {
		fn, isFunc := d.(*ast.FuncDecl)
		if isFunc && fn.Name.IsExported() && fn.Name.Name != "NewServer" && fn.Type.Results != nil {
			visible = append(visible, fn.Type.Results.List...)
		}
	}

	for _, field := range visible {
		if pkg, name := namedType(field.Type); pkg == "" && slices.Contains(coreWiring, name) {
			c.report(f, field.Pos(), "this gives every topic the core's %s", name)
		}
	}
}

// isVisible reports whether a field is exported or embedded.
func isVisible(field *ast.Field) bool {
	return len(field.Names) == 0 || slices.ContainsFunc(field.Names, (*ast.Ident).IsExported)
}

// structsOf returns the struct types that a file declares, by name.
func structsOf(f *File) map[string]*ast.StructType {
	structs := map[string]*ast.StructType{}
	for n := range ast.Preorder(f.AST) {
		if spec, isType := n.(*ast.TypeSpec); isType {
			if s, isStruct := spec.Type.(*ast.StructType); isStruct {
				structs[spec.Name.Name] = s
			}
		}
	}
	return structs
}

// namedType returns the package and the name of a type, without pointer and type arguments. pkg is "" for a local type.
func namedType(e ast.Expr) (pkg, name string) {
	switch e := e.(type) {
	case *ast.StarExpr:
		return namedType(e.X)
	case *ast.IndexExpr:
		return namedType(e.X)
	case *ast.SelectorExpr:
		_, pkg = namedType(e.X)
		return pkg, e.Sel.Name
	case *ast.Ident:
		return "", e.Name
	}
	return "", ""
}

// typeName identifies a type of the repository.
type typeName struct{ dir, name string }

// methodCounts has the methods that each type declares, and the types that it embeds.
type methodCounts struct {
	own      map[typeName]int
	embedded map[typeName][]typeName
}

func checkAPIMethods(c *checker, p *Package) {
	if !within(p.Dir, apiDir) {
		return
	}

	counts := methodCounts{own: map[typeName]int{}, embedded: map[typeName][]typeName{}}
	for _, other := range c.Packages {
		if within(other.Dir, apiDir) {
			counts.add(other)
		}
	}

	for _, f := range p.sources() {
		for n := range ast.Preorder(f.AST) {
			spec, isType := n.(*ast.TypeSpec)
			if !isType {
				continue
			}
			if total := counts.total(typeName{p.Dir, spec.Name.Name}, map[typeName]bool{}); total > maxAPIMethods {
				c.report(f, spec.Pos(), "%s has %d methods, at most %d are allowed", spec.Name.Name, total, maxAPIMethods)
			}
		}
	}
}

func (m methodCounts) add(p *Package) {
	for _, f := range p.sources() {
		for _, d := range f.AST.Decls {
			if fn, isFunc := d.(*ast.FuncDecl); isFunc && fn.Recv != nil {
				m.own[typeName{p.Dir, receiver(fn)}]++
			}
		}

		dirs := importedDirs(f)
		dirs[""] = p.Dir
		for owner, s := range structsOf(f) {
			for _, field := range s.Fields.List {
				if len(field.Names) == 0 {
					pkg, name := namedType(field.Type)
					t := typeName{p.Dir, owner}
					m.embedded[t] = append(m.embedded[t], typeName{dirs[pkg], name})
				}
			}
		}
	}
}

// total counts the methods of a type and of the types that it embeds.
func (m methodCounts) total(t typeName, seen map[typeName]bool) int {
	if seen[t] {
		return 0
	}
	seen[t] = true

	n := m.own[t]
	for _, inner := range m.embedded[t] {
		n += m.total(inner, seen)
	}
	return n
}
