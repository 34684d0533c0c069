package archtest

import (
	"go/ast"
	"regexp"
	"strconv"
	"strings"
)

const (
	egressDir = testTools + "/egress"
	mainDir   = programsDir + "/paceline"
)

// portFinder matches the name of a function that looks for a port or an address.
var portFinder = regexp.MustCompile(`(?i)(free|unused|pick|find).*(port|addr|ip$)`)

// checkHarness reports a function of a test or benchmark that repeats a job of the harness.
// It knows the usual shapes of such a copy, not all.
func checkHarness(c *checker, p *Package) {
	if within(p.Dir, harnessDir) {
		return
	}

	for _, f := range p.Files {
		if !f.Test && !within(p.Dir, "bench") {
			continue
		}

		for _, decl := range f.AST.Decls {
			if job := harnessJob(f, decl); job != "" {
				c.report(f, decl.Pos(), "%s; use %s", job, harnessDir)
			}
		}
	}
}

// harnessJob names the job of the harness that a declaration does itself, if any.
func harnessJob(f *File, decl ast.Decl) string {
	has := map[string]bool{}
	ast.Inspect(decl, func(n ast.Node) bool {
		if name, ok := selectorOf(n, importName(f, "net")); ok && strings.HasPrefix(name, "Listen") {
			has["listen"] = true
		}
		if name, ok := selectorOf(n, importName(f, "os/exec")); ok && strings.HasPrefix(name, "Command") {
			has["command"] = true
		}

		switch n := n.(type) {
		case *ast.CallExpr:
			method, isSelector := n.Fun.(*ast.SelectorExpr)
			_, isProxy := selectorOf(n.Fun, importName(f, Module+"/"+egressDir))
			if isSelector && !isProxy && method.Sel.Name == "Start" && len(n.Args) == 0 {
				has["start"] = true
			}
		case *ast.BasicLit:
			text, _ := strconv.Unquote(n.Value) // empty for a number
			has[strconv.Quote(strings.TrimLeft(text, "./"))] = true
		}
		return true
	})

	fn, isFunc := decl.(*ast.FuncDecl)
	switch {
	case isFunc && has["listen"] && portFinder.MatchString(fn.Name.Name) && !strings.HasPrefix(fn.Name.Name, "Test"):
		return "it looks for a free port"
	case has["command"] && has[`"build"`] && has[strconv.Quote(mainDir)]:
		return "it builds the binary"
	case has["command"] && has["start"] && (has[`"agent"`] || has[`"dev"`]):
		return "it starts an agent"
	}
	return ""
}
