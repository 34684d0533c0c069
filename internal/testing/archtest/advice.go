package archtest

import (
	"go/ast"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
)

// adviceToEmpty finds the usual spellings of that advice. Its first group is a negation, which makes it a warning.
var adviceToEmpty = regexp.MustCompile(`(?i)(never |not )?\b(?:(?:empty|wipe) (?:its|the|a|this) (?:node's )?(?:data directory|--data-dir)|` +
	`empty(?: it)?,? except for .?volumes|an empty --data-dir|rm -rf? /var/lib/paceline)`)

const (
	guidesDir    = "docs"
	referenceDir = "docs/reference"

	// errorCatalog has lines of the form "stored text => shown text". The stored texts, which are those of fsm, never change.
	errorCatalog = "internal/text/errtext/catalog.txt"
	moveInstead  = "a data directory may have the only copy of something; advise moving its files, as cluster/remedies.go does"
)

// checkAdviceToEmpty reads the strings of the program, and with the first package also the catalog of errors and the manual.
func checkAdviceToEmpty(c *checker, p *Package) {
	if p == c.Packages[0] {
		checkAdviceInTexts(c)
	}
	if within(p.Dir, fsmDir) || within(p.Dir, testTools) {
		return
	}

	for _, f := range p.sources() {
		for n := range ast.Preorder(f.AST) {
			if literal, is := n.(*ast.BasicLit); is && literal.Kind == token.STRING && advisesToEmpty(literal.Value) {
				c.report(f, n.Pos(), moveInstead)
			}
		}
	}
}

func checkAdviceInTexts(c *checker) {
	root := os.DirFS(c.Root)
	guides, _ := fs.Glob(root, guidesDir+"/*.md") // the patterns are valid
	reference, _ := fs.Glob(root, referenceDir+"/*.md")

	for _, name := range append(append(guides, reference...), errorCatalog) {
		text, err := fs.ReadFile(root, name)
		if err != nil {
			c.reportLine(name, 0, "%s cannot be read", path.Base(name))
		}

		for k, line := range strings.Split(string(text), "\n") {
			if name == errorCatalog {
				_, line, _ = strings.Cut(line, " => ")
			}
			if advisesToEmpty(line) {
				c.reportLine(name, k+1, moveInstead)
			}
		}
	}
}

func advisesToEmpty(text string) bool {
	for _, match := range adviceToEmpty.FindAllStringSubmatch(text, -1) {
		if match[1] == "" {
			return true
		}
	}
	return false
}
