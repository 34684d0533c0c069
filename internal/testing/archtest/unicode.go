package archtest

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// quotingVerb finds %q, with any flags and precision.
var quotingVerb = regexp.MustCompile(`%[-# .*0-9]*q`)

// byUnicodeTables finds the names whose results change with the version of Unicode. Controls and spaces do not.
var byUnicodeTables = regexp.MustCompile(`^(strconv\.((Append)?Quote(Rune)?(ToGraphic)?|IsPrint|IsGraphic)|` +
	`unicode\.(Is|In|IsDigit|IsGraphic|IsLetter|IsLower|IsMark|IsNumber|IsPrint|IsPunct|IsSymbol|IsTitle|IsUpper))$`)

// hashPackages are those whose results are stored, or sent to other nodes.
var hashPackages = []string{"sha256", "xxh3", "crc32"}

// checkUnicodeTables keeps Go's Unicode tables out of the replicated state, and out of the arguments of hash functions.
func checkUnicodeTables(c *checker, p *Package) {
	if p.Dir == frozenDir {
		return
	}

	for _, f := range p.sources() {
		if within(p.Dir, fsmDir) {
			reportUnicodeTables(c, f, f.AST)
			continue
		}

		ast.Inspect(f.AST, func(n ast.Node) bool {
			call, isCall := n.(*ast.CallExpr)
			if !isCall {
				return true
			}

			pkg, _, _ := strings.Cut(qualifiedName(call.Fun), ".")
			isHash := slices.Contains(hashPackages, pkg)
			if isHash {
				reportUnicodeTables(c, f, call)
			}
			return !isHash
		})
	}
}

func reportUnicodeTables(c *checker, f *File, root ast.Node) {
	ast.Inspect(root, func(n ast.Node) bool {
		if name := qualifiedName(n); byUnicodeTables.MatchString(name) {
			c.report(f, n.Pos(), "%s depends on the version of Go", name)
		}
		if call, is := n.(*ast.CallExpr); is && mayQuote(call) {
			c.report(f, n.Pos(), "%%q depends on the version of Go; use Sprintf of %s", frozenDir)
		}
		return true
	})
}

// mayQuote reports whether a call of package fmt has a format with %q, or passes on its caller's format.
func mayQuote(call *ast.CallExpr) bool {
	if !strings.HasPrefix(qualifiedName(call.Fun), "fmt.") {
		return false
	}

	return call.Ellipsis.IsValid() || slices.ContainsFunc(call.Args, func(arg ast.Expr) bool {
		literal, is := arg.(*ast.BasicLit)
		return is && quotingVerb.MatchString(literal.Value)
	})
}

// qualifiedName returns a name such as "fmt.Sprintf", or "" for any other node.
func qualifiedName(n ast.Node) string {
	selector, is := n.(*ast.SelectorExpr)
	if !is {
		return ""
	}

	pkg, is := selector.X.(*ast.Ident)
	if !is {
		return ""
	}
	return pkg.Name + "." + selector.Sel.Name
}
