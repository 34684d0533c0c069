package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	module      = "github.com/pacelinehq/paceline"
	mainPackage = module + "/cmd/paceline"
)

// source is the part of a source tree that the binary is made of, type-checked.
type source struct {
	dir      string
	fset     *token.FileSet
	text     map[string]string // by the file's path, with the edits made
	edited   map[string]bool
	files    []*ast.File
	info     *types.Info
	packages map[string]*types.Package
	others   types.Importer
}

// listedPackage is what go list reports.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// goCommand runs the go command in dir with the Makefile's flags, which shares its build cache.
func goCommand(ctx context.Context, dir, verb string, args ...string) ([]byte, error) {
	flags := []string{verb, "-buildvcs=false", "-trimpath", "-gcflags=all=-dwarf=false", "-tags=nomsgpack"}
	cmd := exec.CommandContext(ctx, "go", append(flags, args...)...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	return output(cmd)
}

// output returns what a command prints, or an error with its standard error.
func output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &stderr)
	}
	return out, nil
}

// loadSource reads the tree in dir. It changes no file: edits, which may be nil, apply in memory.
func loadSource(ctx context.Context, dir string, edits *strings.Replacer) (*source, error) {
	out, err := goCommand(ctx, dir, "list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles", mainPackage)
	if err != nil {
		return nil, err
	}

	exports := map[string]string{}
	s := &source{
		dir: dir, fset: token.NewFileSet(), text: map[string]string{}, edited: map[string]bool{}, packages: map[string]*types.Package{},
		info: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}},
	}
	s.others = importer.ForCompiler(s.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })

	// go list prints a package after those that it imports.
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var p listedPackage
		if err := list.Decode(&p); err != nil {
			return nil, err
		}
		exports[p.ImportPath] = p.Export
		if !strings.HasPrefix(p.ImportPath, module+"/") {
			continue
		}
		if err := s.check(p, edits); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *source) check(p listedPackage, edits *strings.Replacer) error {
	var files []*ast.File
	for _, name := range p.GoFiles {
		path := filepath.Join(p.Dir, name)
		raw, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		s.text[path] = string(raw)
		if edits != nil {
			s.edit(path, edits.Replace(string(raw)))
		}

		file, err := parser.ParseFile(s.fset, path, s.text[path], parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files = append(files, file)
	}

	checked, err := (&types.Config{Importer: s}).Check(p.ImportPath, s.fset, files, s.info)
	s.packages[p.ImportPath] = checked
	s.files = append(s.files, files...)
	return err
}

// Import implements [types.Importer].
func (s *source) Import(path string) (*types.Package, error) {
	if p, ours := s.packages[path]; ours {
		return p, nil
	}
	return s.others.Import(path)
}

// edit changes or adds a file, in memory.
func (s *source) edit(path, text string) {
	if text != s.text[path] {
		s.text[path] = text
		s.edited[path] = true
	}
}

// nodes yields every syntax node.
func (s *source) nodes(yield func(ast.Node) bool) {
	for _, file := range s.files {
		for n := range ast.Preorder(file) {
			if !yield(n) {
				return
			}
		}
	}
}

// build makes the binary, with the edits, in the directory work.
func (s *source) build(ctx context.Context, work string) (binary string, err error) {
	replace := map[string]string{}
	for path := range s.edited {
		replace[path] = filepath.Join(work, strconv.Itoa(len(replace))+".go")
		if err := os.WriteFile(replace[path], []byte(s.text[path]), 0o600); err != nil {
			return "", err
		}
	}
	raw, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(work, "overlay.json")
	if err := os.WriteFile(overlay, raw, 0o600); err != nil {
		return "", err
	}

	binary = filepath.Join(work, "paceline")
	_, err = goCommand(ctx, s.dir, "build", "-overlay", overlay, "-ldflags=-s -w", "-o", binary, mainPackage)
	return binary, err
}
