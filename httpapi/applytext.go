package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// applyRequest reads the body of a plan or an apply, and turns its text into items.
func (c *call) applyRequest(req *client.ApplyRequest) error {
	if err := c.body(req, nil); err != nil || req.Text == "" {
		return err
	}

	items, err := describeText(req.Text)
	if mistake, isInText := errors.AsType[*textfile.Error](err); isInText {
		what := textfile.Error{Line: mistake.Line, Cause: mistake.Cause}
		return &fsm.Error{Kind: fsm.Invalid, Message: what.Error(), Hint: mistake.Remedy}
	}
	req.Items = append(req.Items, items...)
	return err
}

// describeText reads the documents of a file.
func describeText(text string) (items []client.Description, err error) {
	plain, err := textfile.Read(strings.NewReader(text), "", yamlfile.MaxFileBytes)
	if err != nil {
		return nil, err
	}
	docs, err := new(yamlfile.Reader).Parse("", plain)
	if err != nil {
		return nil, err
	}
	if len(docs) == 0 {
		return nil, &textfile.Error{Cause: "the text describes no resource", Remedy: "begin with a line such as kind: group"}
	}
	if err := fsm.CheckApplied(len(docs)); err != nil {
		return nil, err
	}

	decoder := yamlfile.Decoder{Strict: true, Ignored: "kind"}
	for _, doc := range docs {
		item, err := describeDocument(&decoder, doc)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

func describeDocument(decoder *yamlfile.Decoder, doc *yamlfile.Value) (item client.Description, err error) {
	said := doc.Get("kind")
	if said == nil {
		return item, &textfile.Error{Line: doc.Line, Cause: "the document does not specify a kind", Remedy: "add a line such as kind: group"}
	}
	k, err := describedKind(strings.ToLower(said.Text))
	if err != nil {
		return item, &textfile.Error{Line: said.Line, Cause: err.Error()}
	}

	fields, err := decoder.Decode(doc, k.Type)
	if err != nil {
		return item, err
	}
	if len(decoder.BlankSections) > 0 { // the CLI takes it for null, with a warning that a plan has no place for
		blank := decoder.BlankSections[0]
		return item, &textfile.Error{Line: blank.Line, Cause: blank.Field + " has no value", Remedy: "give it one, such as {}, remove the line, or write null if you mean none"}
	}
	delete(fields, "kind")

	name, missing := k.nameIn(fields)
	if missing != "" {
		return item, &textfile.Error{Line: doc.Line, Cause: "the " + k.Name + " has no " + missing, Remedy: "add a line such as " + missing + ": web"}
	}

	raw, err := json.Marshal(fields)
	if err != nil {
		return item, &textfile.Error{Line: doc.Line, Cause: "the " + k.Name + " has a number that is out of range"}
	}
	return client.Description{Kind: k.Name, Name: name, Source: fmt.Sprintf("line %d", doc.Line), Fields: raw}, nil
}

// nameIn returns the name that a description gives its resource, or the field that it lacks for one.
func (k *servedKind) nameIn(fields map[string]any) (name, missing string) {
	count := len(pathParams(k.Path))
	if count == 0 {
		return "cluster", ""
	}

	var parts []string
	for _, field := range []string{"group", "name"}[2-count:] {
		part, _ := fields[field].(string)
		if part == "" {
			return "", field
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, "/"), ""
}
