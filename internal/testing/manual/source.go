package manual

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
)

// source reads Go packages of the repository as syntax trees, which also reaches unexported names
// and other modules.
type source struct {
	repo   fs.FS
	parsed map[string][]*ast.File
}

func newSource(repo fs.FS) *source {
	return &source{repo: repo, parsed: map[string][]*ast.File{}}
}

// files returns the files of the package in dir, without tests. dir may be a pattern.
func (s *source) files(dir string) ([]*ast.File, error) {
	if files, ok := s.parsed[dir]; ok {
		return files, nil
	}
	names, err := fs.Glob(s.repo, path.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}

	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		raw, err := fs.ReadFile(s.repo, name)
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, raw, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}

	s.parsed[dir] = files
	return files, nil
}

// declared is a constant or variable at the top level of a package.
type declared struct {
	name  string
	typ   string // empty unless the declaration names a type of its own package
	value ast.Expr
}

func (s *source) declarations(dir string) ([]declared, error) {
	files, err := s.files(dir)
	if err != nil {
		return nil, err
	}

	var list []declared
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == len(spec.Names) {
				for i, name := range spec.Names {
					list = append(list, declared{name.Name, lastName(spec.Type), spec.Values[i]})
				}
			}
			_, isFunc := n.(*ast.FuncDecl)
			return !isFunc
		})
	}
	return list, nil
}

func (s *source) lookup(dir, name string) (ast.Expr, error) {
	list, err := s.declarations(dir)
	if err != nil {
		return nil, err
	}
	for _, d := range list {
		if d.name == name {
			return d.value, nil
		}
	}
	return nil, fmt.Errorf("package %s does not declare %s", dir, name)
}

// stringConstants returns the values of the string constants that match, by name.
func (s *source) stringConstants(dir string, match func(declared) bool) (map[string]string, error) {
	list, err := s.declarations(dir)
	values := map[string]string{}
	for _, d := range list {
		if text, ok := stringOf(d.value); ok && match(d) {
			values[d.name] = text
		}
	}
	return values, err
}

var timeUnits = map[string]time.Duration{"Millisecond": time.Millisecond, "Second": time.Second, "Minute": time.Minute, "Hour": time.Hour}

// evaluate computes a constant expression of the package in dir.
func (s *source) evaluate(dir string, e ast.Expr) (constant.Value, error) {
	switch e := e.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0), nil
	case *ast.SelectorExpr:
		if unit, ok := timeUnits[e.Sel.Name]; ok {
			return constant.MakeInt64(int64(unit)), nil
		}
	case *ast.Ident:
		value, err := s.lookup(dir, e.Name)
		if err != nil {
			return nil, err
		}
		return s.evaluate(dir, value)
	case *ast.BinaryExpr:
		x, err := s.evaluate(dir, e.X)
		if err != nil {
			return nil, err
		}
		y, err := s.evaluate(dir, e.Y)
		if err != nil {
			return nil, err
		}
		if e.Op == token.SHL {
			bits, _ := constant.Uint64Val(y)
			return constant.Shift(x, token.SHL, uint(bits)), nil
		}
		return constant.BinaryOp(x, e.Op, y), nil
	}
	return nil, fmt.Errorf("cannot evaluate a %T in package %s", e, dir)
}

// integer returns the value of a constant that is named like "fsm/affinity.MaxSessions".
func (s *source) integer(qualified string) (int64, error) {
	dir, name, _ := strings.Cut(qualified, ".")
	value, err := s.evaluate(dir, ast.NewIdent(name))
	if err != nil {
		return 0, err
	}

	n, exact := constant.Int64Val(constant.ToInt(value))
	if !exact {
		return 0, fmt.Errorf("%s is not an integer", qualified)
	}
	return n, nil
}

// stringOf returns the value of a string literal.
func stringOf(e ast.Expr) (string, bool) {
	lit, ok := e.(*ast.BasicLit)
	if !ok || lit.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(lit.Value)
	return text, err == nil
}

// lastName returns "b" for the expressions b and a.b, and "" for any other.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
