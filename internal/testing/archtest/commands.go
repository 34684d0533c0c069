package archtest

import (
	"go/ast"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const commandsFile = "command_table.go"

// entryFuncs make the rows of the command table.
var entryFuncs = []string{"entry", "sessionEntry"}

// command is a type of the replicated state that can stand in the log.
type command struct {
	typ  string
	name string
	file *File
	node *ast.FuncDecl
}

// Commands lists the names of all commands of the replicated state, as its
// source declares them, in the order of the source.
func (t *Tree) Commands() []string {
	var names []string
	declared := t.declaredCommands()
	for _, e := range t.tableEntries() {
		if at := slices.IndexFunc(declared, func(d command) bool { return d.typ == e.typ }); at >= 0 {
			names = append(names, declared[at].name)
		}
	}
	return names
}

// fsmFiles yields the sources of fsm and of the packages below it, each with the
// qualifier by which fsm names its types.
func (t *Tree) fsmFiles(yield func(string, *File) bool) {
	for _, p := range t.Packages {
		for _, f := range fsmSources(p) {
			if !yield(strings.TrimPrefix(p.name()+".", fsmDir+"."), f) {
				return
			}
		}
	}
}

// declaredCommands finds the types with the methods of a command.
func (t *Tree) declaredCommands() (found []command) {
	names := map[string]string{}
	for qualifier, f := range t.fsmFiles {
		for _, d := range f.AST.Decls {
			switch fn, ok := d.(*ast.FuncDecl); {
			case !ok || fn.Recv == nil:
			case fn.Name.Name == "Name":
				names[qualifier+receiver(fn)] = returnedString(fn)
			case fn.Name.Name == "Apply" && takesTx(fn):
				found = append(found, command{typ: qualifier + receiver(fn), file: f, node: fn})
			}
		}
	}
	for i := range found {
		found[i].name = names[found[i].typ]
	}
	return slices.DeleteFunc(found, func(c command) bool { return c.name == "" })
}

// takesTx reports whether a method's only parameter is a *Tx.
func takesTx(fn *ast.FuncDecl) bool {
	return fn.Type.Params.NumFields() == 1 && types.ExprString(fn.Type.Params.List[0].Type) == "*Tx"
}

// returnedString is the literal that a one-line function returns, or "".
func returnedString(fn *ast.FuncDecl) string {
	if fn.Body == nil || len(fn.Body.List) != 1 {
		return ""
	}
	ret, ok := fn.Body.List[0].(*ast.ReturnStmt)
	if !ok || len(ret.Results) != 1 {
		return ""
	}
	lit, ok := ret.Results[0].(*ast.BasicLit)
	if !ok {
		return ""
	}
	s, err := strconv.Unquote(lit.Value)
	if err != nil {
		return ""
	}
	return s
}

// tableEntry is one call of entry[X].
type tableEntry struct {
	typ  string
	file *File
	node ast.Node
}

// tableEntries finds the entries of the command table, wherever they stand.
func (t *Tree) tableEntries() (found []tableEntry) {
	for _, f := range t.fsmFiles {
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if index, ok := n.(*ast.IndexExpr); ok && slices.Contains(entryFuncs, types.ExprString(index.X)) {
				found = append(found, tableEntry{typ: types.ExprString(index.Index), file: f, node: n})
			}
			return true
		})
	}
	return found
}

// isInKind reports whether an entry stands in the declaration of a kind, whose commands the table includes.
func isInKind(e tableEntry) (found bool) {
	ast.Inspect(e.file.AST, func(n ast.Node) bool {
		call, isCall := n.(*ast.CallExpr)
		if isCall && types.ExprString(call.Fun) == "declare" && call.Pos() < e.node.Pos() && e.node.End() < call.End() {
			found = true
		}
		return !found
	})
	return found
}

func checkCommandTable(c *checker, p *Package) {
	if p.Dir != fsmDir {
		return
	}
	listed := map[string]bool{}
	for _, e := range c.tableEntries() {
		if path.Base(e.file.Path) != commandsFile && !isInKind(e) {
			c.report(e.file, e.node.Pos(), "%s belongs into the table of %s", e.typ, commandsFile)
		}
		if listed[e.typ] {
			c.report(e.file, e.node.Pos(), "%s stands in the table twice", e.typ)
		}
		listed[e.typ] = true
	}
	for _, d := range c.declaredCommands() {
		if !listed[d.typ] {
			c.report(d.file, d.node.Pos(), "command %s is missing from the table of %s", d.typ, commandsFile)
		}
	}
}

func checkCommandScripts(c *checker, p *Package) {
	if p.Dir != fsmDir {
		return
	}
	scripts, err := readScripts(filepath.Join(c.Root, fsmDir, "testdata"))
	if err != nil {
		c.reportLine(fsmDir+"/testdata", 0, "cannot be read: %v", err)
		return
	}
	for _, d := range c.declaredCommands() {
		word := regexp.MustCompile(`\b` + regexp.QuoteMeta(d.name) + `\b`)
		if !word.MatchString(scripts) {
			c.report(d.file, d.node.Pos(), "command %s appears in no script of %s/testdata", d.name, fsmDir)
		}
	}
}

// readScripts joins every script below a directory.
func readScripts(dir string) (string, error) {
	var all strings.Builder
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if os.IsNotExist(err) && name == dir {
			return filepath.SkipAll
		}
		if err != nil || d.IsDir() || path.Ext(name) != ".txt" {
			return err
		}
		text, err := os.ReadFile(name)
		all.Write(text)
		all.WriteByte('\n')
		return err
	})
	return all.String(), err
}

// lastElement is the usual name of the package at an import path.
func lastElement(name string) string {
	base := path.Base(name)
	if v, ok := strings.CutPrefix(base, "v"); ok && strings.Trim(v, "0123456789") == "" && v != "" {
		return path.Base(path.Dir(name))
	}
	return base
}
