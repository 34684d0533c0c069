package compat_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/compat"
)

// TestDocument is the part of TestSurface that needs no node: it compares the committed OpenAPI document.
func TestDocument(t *testing.T) {
	raw, err := os.ReadFile(filepath.Join(root(t), "httpapi/testdata/openapi.json"))
	must(t, err)
	present, err := compat.OpenAPI(raw)
	must(t, err)

	for _, problem := range judgeReleases(t, recorded(t, releases()), present, "http: ") {
		t.Error(problem)
	}
}

func TestOnlyDeclarationsCanBeCorrected(t *testing.T) {
	const etag = "http: DELETE /v1/a 204: header=ETag"
	old, latest := compat.Surface{}, compat.Surface{
		{List: "http", Subject: "DELETE /v1/a 204", Member: "header=ETag"}: true,
		{List: "http", Subject: "DELETE /v1/a", Member: "id=delete-a"}:     true,
		{List: "http", Subject: "GET /v1/a 200 .", Member: "name:string"}:  true,
		{List: "commands", Subject: "paceline a", Member: "exists"}:        true,
	}
	read := func(line string) ([][]string, error) {
		file := filepath.Join(t.TempDir(), "corrected.txt")
		must(t, os.WriteFile(file, []byte("# why\n"+line+"\n"), 0o600))
		return compat.ReadCorrected(file, []compat.Surface{old, latest})
	}

	got, err := read(etag)
	if err != nil || got[0] != nil || !slices.Equal(got[1], []string{etag}) {
		t.Errorf("got %q, %v", got, err)
	}

	for line, want := range map[string]string{
		"http: DELETE /v1/a: id=delete-a":     "is no declaration",
		"http: GET /v1/a 200 .: name:string":  "is no declaration",
		"commands: paceline a: exists":        "is no declaration",
		"commands: paceline a: --b/alone":     "is no declaration",
		"commands: paceline compose a: --b":   "is no declaration",
		"http: DELETE /v1/b 204: header=ETag": "no release has declared",
	} {
		if _, err := read(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", line, err)
		}
	}
}
