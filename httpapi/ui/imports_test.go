package ui_test

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// moduleRequest matches the static imports and re-exports of a module, on one line or on several.
// TestFiles forbids dynamic imports.
var moduleRequest = regexp.MustCompile(`(?m)^[ \t]*(?:import|(?:import|export)\b[^'"()=]*?\bfrom)\s*['"]([^'"]+)['"]`)

// importGraph maps each JavaScript file to the files that it imports.
func importGraph(t *testing.T, files fs.FS) map[string][]string {
	t.Helper()

	graph := map[string][]string{}
	err := fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".js" {
			return err
		}

		source, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}

		graph[name] = nil
		for _, match := range moduleRequest.FindAllSubmatch(source, -1) {
			graph[name] = append(graph[name], path.Join(path.Dir(name), string(match[1])))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return graph
}

// findCycle returns an import cycle as "a.js -> b.js -> a.js", or "" if there is none.
func findCycle(graph map[string][]string) string {
	acyclic := map[string]bool{}

	var visit func(importers, names []string) string
	visit = func(importers, names []string) string {
		for _, name := range names {
			if acyclic[name] {
				continue
			}

			chain := append(slices.Clone(importers), name)
			if start := slices.Index(importers, name); start >= 0 {
				return strings.Join(chain[start:], " -> ")
			}
			if cycle := visit(chain, graph[name]); cycle != "" {
				return cycle
			}

			acyclic[name] = true
		}
		return ""
	}

	return visit(nil, slices.Sorted(maps.Keys(graph)))
}

func TestNoImportCycle(t *testing.T) {
	graph := importGraph(t, os.DirFS("static"))
	if !slices.Contains(graph["js/main.js"], "js/navigation.js") {
		t.Fatalf("the imports of main.js were not recognized: %q", graph["js/main.js"])
	}

	if cycle := findCycle(graph); cycle != "" {
		t.Errorf("import cycle: %s\nMove what these modules share into one that imports none of them, such as navigation.js.", cycle)
	}
}

// Each case is the source of pages/c.js, which a.js imports both directly and through b.js.
func TestPlantedImportCycle(t *testing.T) {
	const cycle = "a.js -> b.js -> pages/c.js -> a.js"

	for name, c := range map[string]struct{ source, want string }{
		"no import":        {"export const c = 1", ""},
		"comment":          {"// import { a } from '../a.js'", ""},
		"string":           {"export const c = \"from '../a.js'\"", ""},
		"named import":     {"import { a } from '../a.js'", cycle},
		"several lines":    {"import {\n  a,\n} from \"../a.js\";", cycle},
		"namespace import": {"import * as a from '../a.js'", cycle},
		"side effect":      {"import '../a.js'", cycle},
		"re-export":        {"export { a } from '../a.js'", cycle},
		"self-import":      {"import { c } from './c.js'", "pages/c.js -> pages/c.js"},
	} {
		t.Run(name, func(t *testing.T) {
			files := fstest.MapFS{
				"a.js":       {Data: []byte("import { b } from './b.js'\nimport { c } from './pages/c.js'")},
				"b.js":       {Data: []byte("import { c } from './pages/c.js'")},
				"pages/c.js": {Data: []byte(c.source)},
			}

			if got := findCycle(importGraph(t, files)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
