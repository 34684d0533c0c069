package manual_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	pageIndex     = "docs/README.md"
	decisionIndex = "docs/adr/README.md"
)

func TestEveryPageIsIndexed(t *testing.T) {
	for _, problem := range unindexedPages(t, os.DirFS(repository)) {
		t.Error(problem)
	}
}

func TestPlantedUnindexedPages(t *testing.T) {
	repo := fstest.MapFS{
		"CHANGELOG.md":        {},
		pageIndex:             {Data: []byte("[a](a.md) [decisions](adr/README.md)")},
		"docs/a.md":           {},
		"docs/reference/a.md": {},
		decisionIndex:         {Data: []byte("[1](0001-a.md)")},
		"docs/adr/0001-a.md":  {},
		"docs/adr/0002-b.md":  {},
	}
	want := []string{
		"docs/adr/0002-b.md is in no index: add a row to docs/adr/README.md with the link [TITLE](0002-b.md)",
		"docs/reference/a.md is in no index: add a row to docs/README.md with the link [TITLE](reference/a.md)",
	}
	if found := unindexedPages(t, repo); !slices.Equal(found, want) {
		t.Errorf("found %q, planted %q", found, want)
	}
}

// unindexedPages returns a message for each page under docs that its index does not link.
func unindexedPages(t *testing.T, repo fs.FS) []string {
	var problems []string
	for _, page := range filesOf(t, repo, ".md") {
		if !strings.HasPrefix(page, "docs/") || page == pageIndex {
			continue
		}

		index := pageIndex
		if path.Dir(page) == path.Dir(decisionIndex) && page != decisionIndex {
			index = decisionIndex
		}
		target := strings.TrimPrefix(page, path.Dir(index)+"/")
		if !strings.Contains(read(t, repo, index), "]("+target+")") {
			problems = append(problems, fmt.Sprintf("%s is in no index: add a row to %s with the link [TITLE](%s)", page, index, target))
		}
	}
	return problems
}
