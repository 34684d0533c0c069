package cli

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// kindSamples is the kind of the file of `metrics push`, which is no resource.
const kindSamples = ""

// documentType returns the type whose fields a document of a kind has.
func documentType(kind string) reflect.Type {
	if kind == kindSamples {
		return reflect.TypeFor[client.MetricsRequest]()
	}
	return fleetfile.Type(kind)
}

// origin is a document as its file has it. A nil origin is that of a command without a file.
type origin struct {
	file   string // for people
	value  *yamlfile.Value
	base   *origin // of the template that it extends
	blanks fleetfile.Blanks
	// explanations are those of [yamlfile.Decoder].
	explanations map[string]string
}

// String returns FILE:LINE.
func (o *origin) String() string { return fmt.Sprintf("%s:%d", o.file, o.value.Line) }

// parseFile reads the documents of a YAML or JSON file; - stands for standard input.
func (a *app) parseFile(reader *yamlfile.Reader, path string) ([]*origin, error) {
	var text []byte
	var err error
	if path == "-" {
		path = "standard input"
		text, err = textfile.Read(a.In, path, yamlfile.MaxFileBytes)
	} else {
		text, err = textfile.ReadFile(path, yamlfile.MaxFileBytes)
	}
	if err != nil {
		return nil, errInput(err)
	}

	values, err := reader.Parse(path, text)
	origins := make([]*origin, len(values))
	for k, v := range values {
		origins[k] = &origin{file: path, value: v}
	}
	return origins, errInput(err)
}

// errInput makes a mistake in a file a usage error, with its remedy as the hint.
func errInput(err error) error {
	mistake, isInFile := errors.AsType[*textfile.Error](err)
	if !isInFile {
		return err
	}

	what := *mistake
	what.Remedy = ""
	return &usageError{text: what.Error(), hint: mistake.Remedy}
}

// readDocument reads the one document of a file given with -f. It may say that it is of a kind.
func (a *app) readDocument(path, kind string) (document, *origin, error) {
	if path == "" {
		return document{}, nil, nil
	}

	docs, err := a.parseFile(new(yamlfile.Reader), path)
	switch {
	case err != nil:
		return nil, nil, err
	case len(docs) == 0:
		return document{}, nil, nil
	case len(docs) > 1:
		err := usagef("%s: the file contains %d documents, but this command accepts only one", docs[1], len(docs))
		err.hint = "paceline apply -f " + path + " applies all of them"
		if kind == kindSamples {
			err.hint = "list all samples under one samples key"
		}
		return nil, nil, err
	}

	d, err := docs[0].decode(&yamlfile.Decoder{}, kind)
	if err != nil {
		return nil, nil, err
	}
	if said, _ := d["kind"].(string); strings.EqualFold(said, kind) {
		delete(d, "kind")
	}

	a.warnOfBlanks(docs[0])
	return d, docs[0], nil
}

// decode returns the fields of the document.
func (o *origin) decode(decoder *yamlfile.Decoder, kind string) (document, error) {
	decoder.Name = o.file
	fields, err := decoder.Decode(o.value, documentType(kind))
	o.explanations, o.blanks = decoder.Explanations, fleetfile.BlanksOf(decoder)
	return fields, errInput(err)
}

// decodeLocally fills v with fields of the document that no node will check.
func (o *origin) decodeLocally(v any, d document, kind string) error {
	err := decodeInto(v, d, o.String())
	if err == nil {
		return nil
	}

	if _, precise := o.decode(&yamlfile.Decoder{Strict: true, Ignored: "kind"}, kind); precise != nil {
		return precise
	}
	return &usageError{text: o.String() + ": a number or a time is out of range or malformed", hint: "write times as in 2026-01-31T12:00:00Z"}
}

// warnOfBlanks warns of fields without a value.
func (a *app) warnOfBlanks(o *origin) {
	for _, warning := range o.blanks.Warnings() {
		a.notef("warning: %s", warning)
	}
}

func (a *app) notef(format string, args ...any) {
	_, _ = fmt.Fprintln(a.Err, clean(fmt.Sprintf(format, args...)))
}

// checkEntries refuses a variable, label or header without a value in a complete description.
// A written null is left to the node: an export has it for values that its token may not read.
func (o *origin) checkEntries(d document) error {
	if o == nil {
		return nil
	}
	return o.checkWithin(o.value, d, 0)
}

func (o *origin) checkWithin(v *yamlfile.Value, fields map[string]any, depth int) error {
	for _, f := range v.Fields {
		inner, _ := fields[f.Key].(map[string]any)
		if f.Key == "healthCheck" && depth == 0 {
			if err := o.checkWithin(f.Value, inner, 1); err != nil {
				return err
			}
		}
		if !isEntryField(f.Key) {
			continue
		}

		for _, entry := range f.Value.Fields {
			value, isKept := inner[entry.Key] // extends has removed it, or a flag has set it
			if isKept && value == nil && entry.Value.Text != "null" {
				err := usagef("%s:%d: %s has no value", o.file, entry.Line, entry.Key)
				err.hint = `write "" for an empty value, put the value in quotes, or remove the line`
				return err
			}
		}
	}
	return nil
}

func isEntryField(key string) bool {
	return key == "environment" || key == "labels" || key == "nodeLabels" || key == "headers"
}

// ownerOf returns the document that sets a field: this one, or one that it extends.
func (o *origin) ownerOf(field string) *origin {
	for from := o; from != nil; from = from.base {
		if _, isExact := from.value.LineOf(field); isExact {
			return from
		}
	}
	return o
}

// placeOf returns FILE:LINE of a field, or of the nearest object around it.
func (o *origin) placeOf(field string) string {
	owner := o.ownerOf(field)
	line, _ := owner.value.LineOf(field)
	return fmt.Sprintf("%s:%d", owner.file, line)
}

// locate adds their lines to the fields that a node has refused, unless flags have set them.
func (o *origin) locate(cmd *cobra.Command, err error) error {
	problem, isProblem := errors.AsType[*client.Problem](err)
	if o == nil || !isProblem {
		return err
	}

	if rest, isOfBody := strings.CutPrefix(problem.Detail, "body: "); isOfBody { // a file has none
		problem.Detail = o.file + ": " + rest
	}

	flags := flagsOf(cmd)
	for k, x := range problem.Errors {
		if flags.name(x.Field) == x.Field {
			message := cmp.Or(o.ownerOf(x.Field).explanations[x.Field], x.Message)
			problem.Errors[k].Message = message + " (" + o.placeOf(x.Field) + ")"
		}
	}
	return err
}
