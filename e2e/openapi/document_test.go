// Package openapi_test uses the OpenAPI document with tools that know nothing of Paceline: kin-openapi validates it,
// and oapi-codegen generates a client, which takes the tour. It is a module of its own to keep these out of the product's.
package openapi_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// documentFile is the document that nodes serve; a test of httpapi keeps it current.
const documentFile = "../../httpapi/testdata/openapi.json"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// load resolves all references, and validates the document with its examples and defaults.
func load(t *testing.T, text string) (*openapi3.T, error) {
	doc, err := openapi3.NewLoader().LoadFromData([]byte(text))
	if err != nil {
		return nil, err
	}
	return doc, doc.Validate(t.Context(), openapi3.EnableExamplesValidation(), openapi3.EnableSchemaDefaultsValidation())
}

func readDocument(t *testing.T) string {
	raw, err := os.ReadFile(documentFile)
	must(t, err)
	return string(raw)
}

func TestDocumentIsValid(t *testing.T) {
	doc, err := load(t, readDocument(t))
	must(t, err)

	for _, item := range doc.Paths.Map() {
		for _, op := range item.Operations() {
			if slices.ContainsFunc(op.Tags, func(tag string) bool { return doc.Tags.Get(tag) == nil }) {
				t.Errorf("%s has the tags %q, which the document does not describe", op.OperationID, op.Tags)
			}
		}
	}
}

func TestPlantedFaultsAreFound(t *testing.T) {
	text := readDocument(t)
	for name, c := range map[string]struct{ old, planted string }{
		"a reference to nothing":      {"#/components/headers/Set-Cookie", "#/components/headers/Cookie"},
		"an example of another type":  {`"desired": 4`, `"desired": "four"`},
		"a patch beyond its bound":    {`"keep": 30`, `"keep": 3000`},
		"a default that is no choice": {`"default": "power_of_two"`, `"default": "best"`},
	} {
		if _, err := load(t, strings.Replace(text, c.old, c.planted, 1)); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}
