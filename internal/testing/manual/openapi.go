package manual

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// openAPIFile is the document that nodes serve; a test of httpapi keeps it current.
const openAPIFile = "httpapi/testdata/openapi.json"

// openAPI is the part of the OpenAPI document that the manual shows.
type openAPI struct {
	Paths map[string]map[string]struct {
		Summary    string
		Tags       []string
		Role       string `json:"x-paceline-role"`
		Parameters []struct{ Name, In string }
	}
	Components struct {
		Schemas map[string]*schema
		Headers map[string]struct{ Description string }
	}
}

func readOpenAPI(repo fs.FS) (*openAPI, error) {
	raw, err := fs.ReadFile(repo, openAPIFile)
	if err != nil {
		return nil, err
	}

	api := &openAPI{}
	if err := json.Unmarshal(raw, api); err != nil {
		return nil, fmt.Errorf("%s: %w", openAPIFile, err)
	}
	return api, nil
}

// commonParameters are explained once, and not listed with each operation.
var commonParameters = []string{"consistency", "maxStale", "index", "wait", "limit", "cursor"}

// operations renders a table of the operations for each tag.
func (api *openAPI) operations() string {
	tables := map[string]*table{}
	for _, path := range slices.Sorted(maps.Keys(api.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(api.Paths[path])) {
			op := api.Paths[path][method]
			var query []string
			for _, p := range op.Parameters {
				if p.In == "query" && !slices.Contains(commonParameters, p.Name) {
					query = append(query, code(p.Name))
				}
			}

			tag := cmp.Or(cmp.Or(op.Tags...), "other")
			if tables[tag] == nil {
				tables[tag] = newTable("operation", "role", "description", "query parameters")
			}
			tables[tag].row(code(strings.ToUpper(method)+" "+path), op.Role, prose(op.Summary), strings.Join(query, ", "))
		}
	}

	var page strings.Builder
	for _, tag := range slices.Sorted(maps.Keys(tables)) {
		fmt.Fprintf(&page, "### %s\n\n%s\n", capitalize(tag), tables[tag])
	}
	return page.String()
}

// headers renders the table of response headers.
func (api *openAPI) headers() string {
	rows := newTable("header", "description")
	for _, name := range slices.Sorted(maps.Keys(api.Components.Headers)) {
		rows.row(code(name), prose(api.Components.Headers[name].Description))
	}
	return strings.TrimSpace(rows.String())
}
