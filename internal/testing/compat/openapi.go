package compat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
)

// jsonLines is the media type of a stream with one JSON object per line.
const jsonLines = "application/x-ndjson"

// document is what the check reads of an OpenAPI document.
type document struct {
	Paths      map[string]map[string]operation
	Components struct {
		Schemas   map[string]*schema
		Responses map[string]message
	}
}

type operation struct {
	OperationID string
	Parameters  []struct {
		Name, In string
		Required bool
	}
	RequestBody message
	Responses   map[string]message
}

// message is the body of a request, or a response.
type message struct {
	Ref     string `json:"$ref"`
	Headers map[string]json.RawMessage
	Content map[string]struct{ Schema *schema }
}

type schema struct {
	Ref                  string `json:"$ref"`
	Type                 any    // a name, or a list of names
	Enum                 []any
	Required             []string
	Properties           map[string]*schema
	Items                *schema
	AdditionalProperties json.RawMessage // a schema or a boolean
}

// OpenAPI returns the facts of an OpenAPI document. Fields are named by their path in the
// message, so the names of schemas may change.
func OpenAPI(raw []byte) (Surface, error) {
	var d document
	if err := json.Unmarshal(raw, &d); err != nil {
		return nil, fmt.Errorf("openapi.json: %w", err)
	}

	s := Surface{}
	for route, methods := range d.Paths {
		for method, op := range methods {
			d.addOperation(s, strings.ToUpper(method)+" "+route, op)
		}
	}
	return s, nil
}

func (d *document) addOperation(s Surface, name string, op operation) {
	s.add("http", name, "id="+op.OperationID)
	for _, p := range op.Parameters {
		s.add("http", name, p.In+"="+p.Name)
		if !p.Required {
			s.add("http", name, p.In+"="+p.Name+"/optional")
		}
	}

	for media, body := range op.RequestBody.Content {
		s.add("http", name, "accepts="+media)
		fields{d, s, name + " request", true}.add("", body.Schema, nil)
	}

	for status, response := range op.Responses {
		if response.Ref != "" {
			response = d.Components.Responses[path.Base(response.Ref)]
		}
		subject := name + " " + status
		if !strings.HasPrefix(status, "2") { // all operations have the same
			subject = "any error"
		} else {
			s.add("http", name, "status="+status)
		}
		for header := range response.Headers {
			s.add("http", subject, "header="+header)
		}
		for media, body := range response.Content {
			s.add("http", subject, "media="+media)
			if media == jsonLines && body.Schema.Items != nil { // the schema is that of all lines together
				body.Schema = body.Schema.Items
			}
			fields{d, s, subject, false}.add("", body.Schema, nil)
		}
	}
}

// fields adds the fields of one message to a surface.
type fields struct {
	*document
	surface Surface
	subject string
	request bool
}

// add walks the schema at a path. within names the schemas around it, which ends a recursion.
func (f fields) add(at string, s *schema, within []string) {
	if s == nil || slices.Contains(within, s.Ref) {
		return
	}
	if s.Ref != "" {
		within = append(slices.Clone(within), s.Ref)
	}
	s = f.resolve(s)

	subject := f.subject + " " + cmp.Or(at, ".")
	for _, value := range s.Enum {
		f.surface.add("http", subject, fmt.Sprint("=", value))
	}
	for name, property := range s.Properties {
		f.surface.add("http", subject, name+":"+typeName(f.resolve(property).Type))
		if f.request && !slices.Contains(s.Required, name) {
			f.surface.add("http", subject, name+"/optional")
		}
		f.add(at+"."+name, property, within)
	}

	f.add(at+"[]", s.Items, within)
	var values schema
	if json.Unmarshal(s.AdditionalProperties, &values) == nil {
		f.add(at+".*", &values, within)
	}
}

func (d *document) resolve(s *schema) *schema {
	return cmp.Or(d.Components.Schemas[path.Base(s.Ref)], s)
}

// typeName returns a JSON type, whether or not null is allowed beside it.
func typeName(t any) string {
	if list, ok := t.([]any); ok {
		at := slices.IndexFunc(list, func(name any) bool { return name != "null" })
		t = list[max(at, 0)]
	}
	name, _ := t.(string)
	return cmp.Or(name, "any")
}
