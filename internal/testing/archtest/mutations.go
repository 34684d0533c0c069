package archtest

import (
	"go/ast"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// checkMutations reports each fsmtest.Rule whose text is no longer in its file exactly once.
func checkMutations(c *checker, p *Package) {
	for _, f := range p.Files {
		if !f.Test {
			continue
		}

		for n := range ast.Preorder(f.AST) {
			fields := stringFields(n)
			file, hasFile := fields["File"]
			text, hasText := fields["With"]
			if !hasFile || !hasText {
				continue
			}

			source, err := os.ReadFile(filepath.Join(c.Root, p.Dir, file))
			switch count := strings.Count(string(source), text); {
			case file == "" || text == "":
				c.report(f, n.Pos(), "File and With must be string literals")
			case err != nil:
				c.report(f, n.Pos(), "%s cannot be read", file)
			case count != 1:
				c.report(f, n.Pos(), "%s has %q %d times, and not once", file, text, count)
			}
		}
	}
}

// stringFields returns the named fields of a composite literal. Those that are no string literals are empty.
func stringFields(n ast.Node) map[string]string {
	composite, ok := n.(*ast.CompositeLit)
	if !ok {
		return nil
	}

	fields := map[string]string{}
	for _, element := range composite.Elts {
		pair, ok := element.(*ast.KeyValueExpr)
		if !ok {
			continue
		}
		key, ok := pair.Key.(*ast.Ident)
		if !ok {
			continue
		}

		fields[key.Name] = ""
		if literal, ok := pair.Value.(*ast.BasicLit); ok {
			fields[key.Name], _ = strconv.Unquote(literal.Value)
		}
	}
	return fields
}
