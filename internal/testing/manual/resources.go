package manual

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxEnum is the most values that a description lists.
const maxEnum = 8

// schema is a JSON Schema of the OpenAPI document.
type schema struct {
	Ref         string `json:"$ref"`
	Type        any    // a name, or a list of names of which the second is "null"
	Format      string
	Description string
	Enum        []string
	Examples    []any
	ReadOnly    bool
	Required    []string
	Properties  map[string]*schema
	Items       *schema
	// AdditionalProperties is a schema for a map.
	AdditionalProperties any
}

// resource renders the table of a schema's fields, with nested fields by their paths.
func (api *openAPI) resource(name string) (string, error) {
	s, ok := api.Components.Schemas[name]
	if !ok {
		return "", fmt.Errorf("%s has no schema %s", openAPIFile, name)
	}

	rows := newTable("field", "type", "description")
	api.addFields(rows, "", s)
	return strings.TrimSpace(rows.String()), nil
}

func (api *openAPI) addFields(rows *table, prefix string, parent *schema) {
	for _, name := range slices.Sorted(maps.Keys(parent.Properties)) {
		field := parent.Properties[name]
		typ := api.typeName(field)
		switch {
		case field.ReadOnly:
			typ += ", read-only"
		case slices.Contains(parent.Required, name):
			typ += ", required"
		}
		rows.row(code(prefix+name), typ, api.describeField(name, parent))

		if field.Items != nil {
			api.addFields(rows, prefix+name+"[].", api.resolve(field.Items))
		} else {
			api.addFields(rows, prefix+name+".", api.resolve(field))
		}
	}
}

func (api *openAPI) resolve(s *schema) *schema {
	if s.Ref == "" {
		return s
	}
	return api.Components.Schemas[path.Base(s.Ref)]
}

func (api *openAPI) typeName(s *schema) string {
	s = api.resolve(s)
	_, isMap := s.AdditionalProperties.(map[string]any)
	switch {
	case s.Items != nil:
		return "list of " + api.typeName(s.Items) + "s"
	case isMap:
		return "map"
	case s.Format == "date-time":
		return "time"
	case slices.Contains(s.Examples, "30s"):
		return "duration"
	}

	if names, ok := s.Type.([]any); ok {
		return fmt.Sprint(names[0])
	}
	return fmt.Sprint(s.Type)
}

var capitalized = regexp.MustCompile(`\b[A-Z][A-Za-z]+\b`)

// describeField turns a field's Go comment into a description: the Go names of the field and its siblings
// become their JSON names, and "Name is the …" becomes "The …".
func (api *openAPI) describeField(name string, parent *schema) string {
	field := parent.Properties[name]
	comment := cmp.Or(field.Description, api.resolve(field).Description)
	subject, _, _ := strings.Cut(comment, " ")

	text := capitalized.ReplaceAllStringFunc(prose(comment), func(word string) string {
		for sibling := range parent.Properties {
			if word == capitalize(sibling) || (word == subject && strings.EqualFold(word, sibling)) {
				return code(sibling)
			}
		}
		return word
	})

	predicate, isSubject := strings.CutPrefix(text, code(name)+" ")
	if isSubject && !strings.HasPrefix(predicate, "and ") {
		predicate = strings.TrimPrefix(predicate, "is ")
		text = capitalize(strings.TrimPrefix(predicate, "are "))
	}

	named := func(value string) bool { return strings.Contains(text, `"`+value+`"`) }
	if len(field.Enum) > 0 && !slices.ContainsFunc(field.Enum, named) && len(field.Enum) <= maxEnum {
		text += " One of `" + strings.Join(field.Enum, "`, `") + "`."
	}
	return text
}
