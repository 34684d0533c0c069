package fileapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// applyRequest reads the body of a plan or an apply, and turns its text into items.
func applyRequest(c *api.Call) (b batch, err error) {
	if err := c.Body(&b.Request, nil); err != nil || b.Request.Text == "" {
		return b, err
	}

	err = b.addText()
	return b, errInText(err)
}

// errInText makes a mistake in the request's text an error of the API, with its remedy as the hint.
func errInText(err error) error {
	mistake, isInText := errors.AsType[*textfile.Error](err)
	if !isInText {
		return err
	}

	what := *mistake
	what.Remedy = ""
	return &fsm.Error{Kind: fsm.Invalid, Message: what.Error(), Hint: mistake.Remedy}
}

// checkBlanks refuses a plan in which a blank field of the request's text removes a limit or a host.
func (b *batch) checkBlanks(plan *fsm.Plan) error {
	for _, item := range plan.Items {
		if err := b.blanks[item.Ref].Check(item.Changes); err != nil {
			return errInText(err)
		}
	}
	return nil
}

// addText adds the documents of the request's text to its items.
func (b *batch) addText() error {
	plain, err := textfile.Read(strings.NewReader(b.Request.Text), "", yamlfile.MaxFileBytes)
	if err != nil {
		return err
	}
	docs, err := new(yamlfile.Reader).Parse("", plain)
	if err != nil {
		return err
	}
	if len(docs) == 0 {
		return &textfile.Error{Cause: "the text describes no resource", Remedy: "begin with a line such as kind: group"}
	}
	if err := fsm.CheckApplied(len(docs)); err != nil {
		return err
	}

	b.blanks = map[fsm.Ref]fleetfile.Blanks{}
	decoder := yamlfile.Decoder{Strict: true, Ignored: "kind"}
	for _, doc := range docs {
		if err := b.addDocument(&decoder, doc); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) addDocument(decoder *yamlfile.Decoder, doc *yamlfile.Value) error {
	source := fmt.Sprintf("line %d", doc.Line)
	resource, err := fleetfile.Read(decoder, doc, source)
	if err != nil {
		return err
	}
	if line, extends := doc.LineOf(fleetfile.ExtendsField); extends {
		return &textfile.Error{Line: line, Cause: "extends works only in files", Remedy: "write out the inherited fields, or use paceline apply -f"}
	}
	if line, builds := doc.LineOf(fleetfile.BuildField); builds {
		return &textfile.Error{Line: line, Cause: "build works only in files, because no node runs it", Remedy: "run paceline deploy in the program's folder"}
	}

	raw, err := json.Marshal(resource.Fields)
	if err != nil {
		return &textfile.Error{Line: doc.Line, Cause: "the " + resource.Kind + " has a number that is out of range"}
	}

	item := client.Description{Kind: resource.Kind, Name: strings.Join(resource.Names, "/"), Source: source, Fields: raw}
	b.Request.Items = append(b.Request.Items, item)
	b.blanks[item.Ref()] = resource.Blanks
	return nil
}
