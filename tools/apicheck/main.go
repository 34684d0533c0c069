// Command apicheck prints the incompatible changes between the public Go packages of two source
// trees of Paceline, one a line, and then each new exported name after "+ ".
// It exits with 0 also if there are some; internal/testing/compat judges them.
//
//	apicheck OLD NEW
package main

import (
	"fmt"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

const module = "github.com/pacelinehq/paceline/"

// modules are the directories of the modules that users import. A tree need not have all.
var modules = []string{".", "routing/xds"}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("want two directories, got %q", args)
	}
	before, err := load(args[0])
	if err != nil {
		return err
	}
	after, err := load(args[1])
	if err != nil {
		return err
	}

	for _, change := range compare(before, after) {
		fmt.Println(change)
	}
	for _, name := range added(before, after) {
		fmt.Println("+", name)
	}
	return nil
}

// tree has the public packages of a source tree, by import path.
type tree map[string]*types.Package

func load(dir string) (tree, error) {
	t := tree{}
	for _, sub := range modules {
		at := filepath.Join(dir, sub)
		if _, err := os.Stat(filepath.Join(at, "go.mod")); err != nil {
			continue
		}
		if err := t.loadModule(at); err != nil {
			return nil, fmt.Errorf("%s: %w", at, err)
		}
	}
	if len(t) == 0 {
		return nil, fmt.Errorf("%s has no public packages", dir)
	}
	return t, nil
}

func (t tree) loadModule(dir string) error {
	// The Makefile's flags, which share its build cache.
	flags := []string{"-buildvcs=false", "-trimpath", "-gcflags=all=-dwarf=false", "-tags=nomsgpack"}
	cfg := &packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedFiles, BuildFlags: flags}
	all, err := packages.Load(cfg, "./...")
	if err != nil {
		return err
	}

	var public []string
	for _, p := range all {
		if p.Name != "main" && len(p.GoFiles) > 0 && !slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			public = append(public, p.PkgPath)
		}
	}

	cfg.Mode = packages.NeedName | packages.NeedTypes
	loaded, err := packages.Load(cfg, public...)
	if err != nil {
		return err
	}
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return p.Errors[0]
		}
		t[p.PkgPath] = p.Types
	}
	return nil
}
