package openapi

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
)

// addExample puts the example of an operation beside its parameters and its body.
func addExample(op *huma.Operation, e Example) {
	for _, p := range op.Parameters {
		value, isGiven := e.Params[p.Name]
		if !isGiven && p.In == "path" {
			value, isGiven = PathExamples[p.Name]
		}
		if isGiven {
			p.Example = typedValue(p.Schema.Type, value)
			p.Required = p.Required || p.In == "header"
		}
	}

	if op.RequestBody == nil {
		return
	}
	for media, content := range op.RequestBody.Content {
		switch {
		case e.File != "":
			content.Extensions = map[string]any{"x-paceline-example-file": e.File}
		case e.Body == "":
		case strings.HasSuffix(media, "json"):
			content.Example = json.RawMessage(e.Body)
		default:
			content.Example = e.Body
		}
	}
}

// typedValue returns the text of a parameter as a value of its schema's type.
func typedValue(kind, text string) any {
	if n, err := strconv.Atoi(text); err == nil && kind == huma.TypeInteger {
		return n
	}
	if on, err := strconv.ParseBool(text); err == nil && kind == huma.TypeBoolean {
		return on
	}
	return text
}
