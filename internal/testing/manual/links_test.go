package manual_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// checks find references to things that do not exist. Each has a small repository with planted ones.
var checks = []struct {
	name    string
	find    func(*testing.T, fs.FS) []string
	planted map[string]string
	want    []string
}{
	{
		name: "links", find: brokenLinks,
		planted: map[string]string{
			"README.md": "[a](docs/a.md) [b](docs/b.md) [c](docs/a.md#the-x-flag-1) [d](docs/a.md#comment) [e](#top) ![f](f.png)\n" +
				"[g](https://example.com/g) `[h](h.md)` [i\nj](docs/)\n\n[k]: k.md\n",
			"docs/a.md": "# The `x` flag\n## The x flag?\n```sh\n# comment\n[l](l.md)\n```\n[m](../README.md) [n](README.md)",
		},
		want: []string{"README.md: docs/b.md", "README.md: docs/a.md#comment", "README.md: #top", "README.md: f.png", "README.md: k.md", "docs/a.md: README.md"},
	},
	{
		name: "test names", find: unknownTests,
		planted: map[string]string{
			"docs/testing.md": "`TestKept`, `e2e.TestKept/case`, `TestGone` and `e2e.FuzzGone`. Testing is no name.",
			"e2e/a_test.go":   "func TestKept(t *testing.T) {}\n// func TestGone(",
		},
		want: []string{"docs/testing.md: TestGone", "docs/testing.md: FuzzGone"},
	},
	{
		name: "pages named in programs", find: unknownPages,
		planted: map[string]string{
			"docs/a.md": "# Top",
			"a/a.go":    "package a\nconst hint = \"see docs/a.md#top, docs/a.md#gone or docs/b.md\" // and docs/c.md",
		},
		want: []string{"a/a.go: docs/a.md#gone", "a/a.go: docs/b.md", "a/a.go: docs/c.md"},
	},
}

func TestReferencesResolve(t *testing.T) {
	for _, c := range checks {
		t.Run(c.name, func(t *testing.T) {
			for _, problem := range c.find(t, os.DirFS(repository)) {
				t.Errorf("%s does not exist", problem)
			}
		})
	}
}

func TestPlantedReferences(t *testing.T) {
	for _, c := range checks {
		t.Run(c.name, func(t *testing.T) {
			repo := fstest.MapFS{}
			for name, text := range c.planted {
				repo[name] = &fstest.MapFile{Data: []byte(text)}
			}
			if found := c.find(t, repo); !slices.Equal(found, c.want) {
				t.Errorf("found %q, planted %q", found, c.want)
			}
		})
	}
}

var (
	fencedCode = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inlineCode = regexp.MustCompile("`[^`\n]*`")
	link       = regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]]+\]: )([^)\s]+)`)
	heading    = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	notInSlug  = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)
	testName   = regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w*`)
	pageName   = regexp.MustCompile(`\bdocs/[\w/-]+\.md(?:#[\w-]+)?`)
)

// brokenLinks returns the relative links of all Markdown files that lead to no file or heading.
func brokenLinks(t *testing.T, repo fs.FS) []string {
	exists := existsIn(t, repo)
	var broken []string
	for _, file := range filesOf(t, repo, ".md") {
		text := fencedCode.ReplaceAllString(read(t, repo, file), "")
		text = inlineCode.ReplaceAllString(text, "")
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}

			name, anchor, _ := strings.Cut(m[1], "#")
			target := file
			if name != "" {
				target = path.Join(path.Dir(file), name)
			}
			if !exists(target, anchor) {
				broken = append(broken, file+": "+m[1])
			}
		}
	}
	return broken
}

// existsIn returns a function that reports whether a file exists, and its anchor if one is given. It reads each page once.
func existsIn(t *testing.T, repo fs.FS) func(file, anchor string) bool {
	anchors := map[string][]string{}
	return func(file, anchor string) bool {
		if _, err := fs.Stat(repo, file); err != nil {
			return false
		}
		if anchor == "" {
			return true
		}

		if _, isRead := anchors[file]; !isRead {
			anchors[file] = anchorsOf(read(t, repo, file))
		}
		return slices.Contains(anchors[file], anchor)
	}
}

// anchorsOf returns the anchors that GitHub gives to the headings of a page.
func anchorsOf(page string) []string {
	var anchors []string
	seen := map[string]int{}
	for _, m := range heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(page, ""), -1) {
		slug := notInSlug.ReplaceAllString(strings.ToLower(m[1]), "")
		slug = strings.ReplaceAll(slug, " ", "-")
		if n := seen[slug]; n > 0 {
			anchors = append(anchors, fmt.Sprintf("%s-%d", slug, n))
		} else {
			anchors = append(anchors, slug)
		}
		seen[slug]++
	}
	return anchors
}

// unknownTests returns the tests that a Markdown file names and no package has.
func unknownTests(t *testing.T, repo fs.FS) []string {
	known := map[string]bool{}
	for _, file := range filesOf(t, repo, "_test.go") {
		for line := range strings.Lines(read(t, repo, file)) {
			if declaration, isFunc := strings.CutPrefix(line, "func "); isFunc {
				name, _, _ := strings.Cut(declaration, "(")
				known[name] = true
			}
		}
	}

	var unknown []string
	for _, file := range filesOf(t, repo, ".md") {
		for _, name := range testName.FindAllString(read(t, repo, file), -1) {
			if !known[name] {
				unknown = append(unknown, file+": "+name)
			}
		}
	}
	return unknown
}

// unknownPages returns the pages that a string or comment of a program names and that do not exist.
func unknownPages(t *testing.T, repo fs.FS) []string {
	exists := existsIn(t, repo)
	var unknown []string
	for _, file := range filesOf(t, repo, ".go", ".js", ".html", ".yml", ".yaml", ".service") {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, page := range pagesNamedIn(read(t, repo, file)) {
			name, anchor, _ := strings.Cut(page, "#")
			if !exists(name, anchor) {
				unknown = append(unknown, file+": "+page)
			}
		}
	}
	return unknown
}

func pagesNamedIn(text string) (pages []string) {
	for line := range strings.Lines(text) {
		if strings.Contains(line, "docs/") { // the expression is too slow for all lines of the repository
			pages = append(pages, pageName.FindAllString(line, -1)...)
		}
	}
	return pages
}

// filesOf lists the files with one of the suffixes, outside of test data, build output and hidden directories.
func filesOf(t *testing.T, repo fs.FS, suffixes ...string) []string {
	t.Helper()
	var list []string
	must(t, fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}

		skipped := slices.Contains([]string{"bin", "build", "dist"}, name) || d.Name() == "testdata" || d.Name() == "node_modules"
		if d.IsDir() && (skipped || strings.HasPrefix(d.Name(), ".")) {
			return fs.SkipDir
		}
		if slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) }) {
			list = append(list, name)
		}
		return nil
	}))
	if len(list) == 0 {
		t.Fatalf("no file ends in %q", suffixes)
	}
	return list
}
