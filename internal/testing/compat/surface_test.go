package compat_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/compat"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

func TestJudge(t *testing.T) {
	got := compat.Judge([]string{"known", "new"}, []string{"known", "stale"})
	want := []string{"broken: new", "accepted, but no longer different: stale"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestListsRoundTrip(t *testing.T) {
	want := recorded(t, []release.Release{latest()})[0]
	dir := t.TempDir()
	must(t, want.Write(dir))
	got, err := compat.Read(dir)
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("read %d of %d facts: %v", len(got), len(want), err)
	}

	must(t, os.WriteFile(filepath.Join(dir, "metrics.txt"), []byte("# nothing\n"), 0o600))
	if _, err := compat.Read(dir); err == nil {
		t.Error("an empty list is accepted")
	}
}

func TestOpenAPI(t *testing.T) {
	const document = `{"paths": {"/a": {"put": {"operationId": "put-a",
		"parameters": [{"name": "limit", "in": "query"}],
		"requestBody": {"content": {"application/json": {"schema": {"$ref": "#/components/schemas/Row"}}}},
		"responses": {"200": {"headers": {"ETag": {}}, "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Row"}}}}}}}},
		"components": {"schemas": {"Row": {"type": "object", "required": [], "properties": {
			"size": {"type": "integer"}, "state": {"type": "string", "enum": ["up", "down"]},
			"byName": {"type": "object", "additionalProperties": {"type": "object", "properties": {"deep": {"type": "string"}}}},
			"children": {"type": ["array", "null"], "items": {"$ref": "#/components/schemas/Row"}}}}}}}`
	before, err := compat.OpenAPI([]byte(document))
	must(t, err)

	for _, tc := range []struct{ old, changed, want string }{
		{"Row", "Line", ""},
		{`"size":`, `"more": {}, "size":`, ""},
		{`"size"`, `"count"`, "PUT /a 200 .: size:integer"},
		{`"integer"`, `"string"`, "PUT /a 200 .: size:integer"},
		{`"deep"`, `"other"`, "PUT /a 200 .byName.*: deep:string"},
		{`, "down"`, ``, "PUT /a request .state: =down"},
		{`"required": []`, `"required": ["size"]`, "PUT /a request .: size/optional"},
		{`"in": "query"`, `"in": "query", "required": true`, "PUT /a: query=limit/optional"},
		{`"ETag"`, `"Tag"`, "PUT /a 200: header=ETag"},
		{`"put":`, `"post":`, "PUT /a: id=put-a"},
	} {
		after, err := compat.OpenAPI([]byte(strings.ReplaceAll(document, tc.old, tc.changed)))
		must(t, err)

		missing := before.Missing(after)
		if tc.want == "" && len(missing) > 0 {
			t.Errorf("%s is compatible, got %q", tc.changed, missing)
		}
		if tc.want != "" && !slices.Contains(missing, "http: "+tc.want) {
			t.Errorf("%s → %s: got %q, want %q", tc.old, tc.changed, missing, tc.want)
		}
	}
}
