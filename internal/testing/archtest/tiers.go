package archtest

import (
	"go/ast"
	"go/build/constraint"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The files whose commands run the tests.
const (
	makefile      = "Makefile"
	benchmarks    = "bench/benchmarks.mk"
	ciScript      = ".ci/run"
	nightlyScript = ".ci/nightly.sh"
)

const (
	tierDir     = testTools + "/tier"
	tierPackage = Module + "/" + tierDir
)

// switchReads are the functions by which a test can learn how it was started, by package.
var switchReads = map[string][]string{
	"os":      {"Getenv", "LookupEnv"},
	"testing": {"Short", "Verbose"},
	"flag":    {"Bool", "Duration", "Float64", "Int", "Int64", "String", "Uint", "Uint64"},
}

// checkTestTiers reports the ways in which a test can escape all tiers.
func checkTestTiers(c *checker, p *Package) {
	tests := slices.DeleteFunc(slices.Clone(p.Files), func(f *File) bool { return !f.Test })
	if len(tests) == 0 {
		return
	}

	module := c.moduleOf(p.Dir)
	isTested := module == "." || c.mentions(ciScript, "test_module "+module) || c.mentions(nightlyScript, "test_module "+module)
	if !isTested {
		c.report(tests[0], tests[0].AST.Name.Pos(), "neither %s nor %s tests the module %s", ciScript, nightlyScript, module)
	}

	switches := switchesOf(tests)
	for _, f := range tests {
		if !isBuiltByATier(f) {
			c.report(f, f.AST.Name.Pos(), "no tier sets the build tags of this file")
		}

		for _, decl := range f.AST.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Body != nil {
				checkSkips(c, f, fn, switches)
			}
		}
	}
}

// checkSkips reports a function that skips in every tier, unless a target of the Makefile names it.
func checkSkips(c *checker, f *File, fn *ast.FuncDecl, switches []string) {
	name := fn.Name.Name
	isTest := strings.HasPrefix(name, "Test")
	reportUnlessNamed := func(n ast.Node, format string) {
		isNamed := c.mentions(makefile, name) || c.mentions(benchmarks, name)
		if !isTest || !isNamed {
			c.report(f, n.Pos(), format, name)
		}
	}

	if isTest && skips(fn.Body) {
		c.report(f, fn.Pos(), "%s is always skipped", name)
	}

	switches = slices.Clone(switches)
	ast.Inspect(fn.Body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			variable, ok := n.Lhs[0].(*ast.Ident)
			if ok && variable.Name != "_" && readsSwitch(f, n.Rhs[0], switches) {
				switches = append(switches, variable.Name)
			}
		case *ast.IfStmt:
			if skips(n.Body) && (readsSwitch(f, n.Init, switches) || readsSwitch(f, n.Cond, switches)) {
				reportUnlessNamed(n, "%s skips by a switch of its own; use tier.Require")
			}
		case *ast.CallExpr:
			if requiresBench(f, n) {
				reportUnlessNamed(n, "%s is a benchmark that no target of the Makefile names")
			}
		}
		return true
	})
}

// switchesOf names the variables and one-line functions of a package that read a switch.
func switchesOf(files []*File) []string {
	var names []string
	for _, f := range files {
		ast.Inspect(f.AST, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				if readsSwitch(f, n, nil) {
					names = append(names, n.Names[0].Name)
				}
			case *ast.FuncDecl:
				if n.Body != nil && len(n.Body.List) == 1 && readsSwitch(f, n.Body, nil) {
					names = append(names, n.Name.Name)
				}
				return false
			}
			return true
		})
	}
	return names
}

// readsSwitch reports whether code calls one of switchReads, or uses a name that holds the result of one.
func readsSwitch(f *File, code ast.Node, switches []string) bool {
	if code == nil {
		return false
	}

	for n := range ast.Preorder(code) {
		switch n := n.(type) {
		case *ast.Ident:
			if slices.Contains(switches, n.Name) {
				return true
			}
		case *ast.SelectorExpr:
			for path, functions := range switchReads {
				if slices.Contains(functions, n.Sel.Name) && isSelector(f, n, path, n.Sel.Name) {
					return true
				}
			}
		}
	}
	return false
}

func requiresBench(f *File, call *ast.CallExpr) bool {
	return len(call.Args) == 2 && isSelector(f, call.Fun, tierPackage, "Require") && isSelector(f, call.Args[1], tierPackage, "Bench")
}

// isSelector reports whether n is a name of the package with an import path.
func isSelector(f *File, n ast.Node, path, name string) bool {
	selected, ok := selectorOf(n, importName(f, path))
	return ok && selected == name
}

// skips reports whether one of a block's own statements skips the test.
func skips(block *ast.BlockStmt) bool {
	return slices.ContainsFunc(block.List, func(s ast.Stmt) bool {
		statement, ok := s.(*ast.ExprStmt)
		if !ok {
			return false
		}
		call, ok := statement.X.(*ast.CallExpr)
		if !ok {
			return false
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		return ok && slices.Contains([]string{"Skip", "Skipf", "SkipNow"}, method.Sel.Name)
	})
}

// isBuiltByATier reports whether a file is compiled on Linux or macOS, with or without the race detector.
func isBuiltByATier(f *File) bool {
	for _, group := range f.AST.Comments {
		tags, err := constraint.Parse(group.List[0].Text)
		if err != nil {
			continue
		}

		builds := [][]string{{"unix", "linux"}, {"unix", "linux", "race", "cgo"}, {"unix", "darwin"}}
		return slices.ContainsFunc(builds, func(set []string) bool {
			return tags.Eval(func(tag string) bool { return slices.Contains(set, tag) })
		})
	}
	return true
}

func checkFuzzTargets(c *checker, p *Package) {
	for _, f := range p.Files {
		for _, decl := range f.AST.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok || !f.Test || !strings.HasPrefix(fn.Name.Name, "Fuzz") {
				continue
			}

			if target := p.Dir + ":" + fn.Name.Name; !c.mentions(makefile, target) {
				c.report(f, fn.Pos(), "add %s to FUZZ in the Makefile", target)
			}
		}
	}
}

// moduleOf returns the directory of the module that a directory belongs to.
func (c *checker) moduleOf(dir string) string {
	for ; dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(c.Root, dir, "go.mod")); err == nil {
			break
		}
	}
	return filepath.ToSlash(dir)
}

// mentions reports whether a script has some whole words outside its comments.
func (c *checker) mentions(script, words string) bool {
	text, err := os.ReadFile(filepath.Join(c.Root, script))
	return err == nil && regexp.MustCompile(`(?m)^[^#\n]*[^\w/#\n]`+regexp.QuoteMeta(words)+`([^\w/]|$)`).Match(text)
}
