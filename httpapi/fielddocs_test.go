package httpapi_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// fielddocs.json has the Go comments of the API's types, for the OpenAPI
// document of a binary that has no sources: "Group" and "Group.minSize".
func TestFieldDocs(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	docs := map[string]string{}
	for _, dir := range []string{"../fsm/types", "../fsm", "../fsm/affinity", "../client", "internal/*"} {
		files, err := filepath.Glob(dir + "/*.go")
		if err != nil || len(files) == 0 {
			t.Fatal(dir, err)
		}
		for _, file := range files {
			f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments|parser.SkipObjectResolution)
			must(t, err)
			if !strings.HasSuffix(file, "_test.go") {
				collectDocs(f, docs)
			}
		}
	}
	resolve(docs)
	schemas := readContract(t, newAPI(t)).Components.Schemas
	maps.DeleteFunc(docs, func(key, _ string) bool {
		typ, _, _ := strings.Cut(key, ".")
		_, shown := schemas[typ]
		return !shown && typ != "List"
	})
	if docs["Verdict"] == docs["Finding.verdict"] {
		t.Errorf("client.Verdict and fsm.Verdict share the description %q", docs["Verdict"])
	}

	var got bytes.Buffer
	enc := json.NewEncoder(&got)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	must(t, enc.Encode(docs))
	const path = "internal/openapi/fielddocs.json"
	if *update {
		must(t, os.WriteFile(path, got.Bytes(), 0o644))
	}
	if file, err := os.ReadFile(path); err != nil || !bytes.Equal(file, got.Bytes()) {
		t.Errorf("%s is not what the comments say (%v): go test ./httpapi -run FieldDocs -update, then -run OpenAPI -update", path, err)
	}
}

// resolve follows what collectFields left: "@package/Type" for a field with the comment
// of its type, and "Type." for the structs that one embeds.
func resolve(docs map[string]string) {
	for _, typ := range slices.Repeat(slices.Sorted(maps.Keys(docs)), 2) { // twice, for structs that embed in turn
		name, embeds := strings.CutSuffix(typ, ".")
		if !embeds {
			continue
		}
		for of := range strings.FieldsSeq(docs[typ]) {
			for key, text := range docs {
				if field, ok := strings.CutPrefix(key, of+"."); ok && field != "" && docs[name+"."+field] == "" {
					docs[name+"."+field] = text
				}
			}
		}
	}
	maps.DeleteFunc(docs, func(key, _ string) bool { return strings.HasSuffix(key, ".") })
	for key, text := range docs {
		if of, ok := strings.CutPrefix(text, "@"); ok {
			_, name, _ := strings.Cut(of, "/")
			docs[key] = cmp.Or(docs["types/"+name], docs[of]) // fsm has aliases of the package types
		}
	}
	maps.DeleteFunc(docs, func(_, text string) bool { return text == "" })
}

// collectDocs adds the comments of a file's exported types and their fields.
func collectDocs(f *ast.File, docs map[string]string) {
	for _, decl := range f.Decls {
		gen, ok := decl.(*ast.GenDecl)
		if !ok || gen.Tok != token.TYPE {
			continue
		}
		for _, spec := range gen.Specs {
			typ := spec.(*ast.TypeSpec)
			name := strings.ToUpper(typ.Name.Name[:1]) + typ.Name.Name[1:] // as huma names a schema
			text := textOf(typ.Doc, gen.Doc)
			docs[f.Name.Name+"/"+name] = text

			// Only a struct has a schema, so its comment wins over that of a namesake such as fsm.Verdict.
			fields, isStruct := typ.Type.(*ast.StructType)
			if !isStruct {
				continue
			}
			docs[name] = cmp.Or(docs[name], text)
			collectFields(f.Name.Name, name, fields, docs)
		}
	}
}

// collectFields gives a field without a comment of its own the one of a field
// above that names it ("Rise and Fall are …"), or else that of its type.
func collectFields(pkg, typ string, s *ast.StructType, docs map[string]string) {
	above := docs[typ]
	for _, field := range s.Fields.List {
		if of, ok := embedded(field); ok {
			docs[typ+"."] += " " + of
		}
		if field.Tag == nil || len(field.Names) != 1 {
			continue
		}
		name, _, _ := strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
		text := textOf(field.Doc, field.Comment)
		if text != "" {
			above = text
		} else if slices.Contains(strings.FieldsFunc(above, func(r rune) bool { return !unicode.IsLetter(r) }), field.Names[0].Name) {
			text = above
		} else if of, ok := field.Type.(*ast.Ident); ok && of.IsExported() {
			text = "@" + pkg + "/" + of.Name
		}
		if text != "" {
			docs[typ+"."+name] = text
		}
	}
}

// embedded returns the name of the type that a struct embeds by a field.
func embedded(f *ast.Field) (string, bool) {
	if len(f.Names) > 0 {
		return "", false
	}
	switch t := f.Type.(type) {
	case *ast.Ident:
		return t.Name, true
	case *ast.SelectorExpr:
		return t.Sel.Name, true
	}
	return "", false
}

// textOf is the first of the comments that says something, on one line.
func textOf(comments ...*ast.CommentGroup) string {
	for _, c := range comments {
		if text := strings.Join(strings.Fields(c.Text()), " "); text != "" {
			return strings.NewReplacer("[", "", "]", "").Replace(text)
		}
	}
	return ""
}
