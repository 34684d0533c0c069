package spec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// KindSamples is the kind of the file of `metrics push`, which is no resource.
const KindSamples = ""

// documentType returns the type whose fields a document of a kind has.
func documentType(kind string) reflect.Type {
	if kind == KindSamples {
		return reflect.TypeFor[client.MetricsRequest]()
	}
	return fleetfile.Type(kind)
}

// Origin is the place of a document in its file, so that errors can name a line. It is nil for a command without a file.
type Origin struct {
	File   string // for people
	Value  *yamlfile.Value
	Base   *Origin // of the document that it patches, or of the template that it extends
	Blanks fleetfile.Blanks
	// Explanations are those of [yamlfile.Decoder].
	Explanations map[string]string
}

// String returns FILE:LINE.
func (o *Origin) String() string { return fmt.Sprintf("%s:%d", o.File, o.Value.Line) }

// ParseFile reads the documents of a YAML or JSON file; - stands for standard input.
func ParseFile(env *command.Env, reader *yamlfile.Reader, path string) ([]*Origin, error) {
	var text []byte
	var err error
	if path == "-" {
		path = "standard input"
		text, err = textfile.Read(env.In.Stdin, path, yamlfile.MaxFileBytes)
	} else {
		text, err = env.In.Drafts.ReadFile(path)
	}
	if err != nil {
		return nil, AsUsage(err)
	}

	values, err := reader.Parse(path, text)
	origins := make([]*Origin, len(values))
	for k, v := range values {
		origins[k] = &Origin{File: path, Value: v}
	}
	return origins, AsUsage(err)
}

// AsUsage turns a mistake in a file into a usage error, with its remedy as the hint. Other errors stay as they are.
func AsUsage(err error) error {
	mistake, isInFile := errors.AsType[*textfile.Error](err)
	if !isInFile {
		return err
	}

	what := *mistake
	what.Remedy = ""
	return &exit.UsageError{Text: what.Error(), Hint: mistake.Remedy}
}

// ReadDocument reads the file of -f, which holds at most one document of a kind. Without a file, the document is empty.
func ReadDocument(env *command.Env, path, kind string) (Document, *Origin, error) {
	if path == "" {
		return Document{}, nil, nil
	}

	docs, err := ParseFile(env, new(yamlfile.Reader), path)
	switch {
	case err != nil:
		return nil, nil, err
	case len(docs) == 0:
		return Document{}, nil, nil
	case len(docs) > 1:
		err := exit.Usagef("%s: the file contains %d documents, but this command accepts only one", docs[1], len(docs))
		err.Hint = "paceline apply -f " + path + " applies all of them"
		if kind == KindSamples {
			err.Hint = "list all samples under one samples key"
		}
		return nil, nil, err
	}

	d, err := docs[0].decode(&yamlfile.Decoder{}, kind)
	if err != nil {
		return nil, nil, err
	}
	if named, _ := d["kind"].(string); strings.EqualFold(named, kind) {
		delete(d, "kind")
	}

	WarnOfBlanks(env.Out, docs[0])
	return d, docs[0], nil
}

// decode returns the fields of the document, and records its blank fields and the decoder's explanations for later errors.
func (o *Origin) decode(decoder *yamlfile.Decoder, kind string) (Document, error) {
	decoder.Name = o.File
	fields, err := decoder.Decode(o.Value, documentType(kind))
	o.Explanations, o.Blanks = decoder.Explanations, fleetfile.BlanksOf(decoder)
	return fields, AsUsage(err)
}

// DecodeLocally decodes fields of the document into v, for a command that uses them without sending them to a node. After a failure,
// it decodes the file again strictly, because that error names the line.
func (o *Origin) DecodeLocally(v any, d Document, kind string) error {
	err := DecodeInto(v, d, o.String())
	if err == nil {
		return nil
	}

	if _, precise := o.decode(&yamlfile.Decoder{Strict: true, Ignored: "kind"}, kind); precise != nil {
		return precise
	}
	return &exit.UsageError{Text: o.String() + ": a number or a time is out of range or malformed", Hint: "write times as in 2026-01-31T12:00:00Z"}
}

// WarnOfBlanks warns of fields without a value.
func WarnOfBlanks(out *output.Printer, o *Origin) {
	for _, warning := range o.Blanks.Warnings() {
		out.NoteLines("warning: %s", warning)
	}
}

// CheckEntries refuses a variable, label or header without a value in a complete description.
// It passes an explicit null on to the node, because an export has null in place of values that its token may not read.
func (o *Origin) CheckEntries(d Document) error {
	if o == nil {
		return nil
	}
	return o.checkWithin(o.Value, d, 0)
}

// checkWithin refuses entries without a value in one object of the file: the document itself at depth 0, or one of its checks. fields
// is the same object after flags and inheritance were applied.
func (o *Origin) checkWithin(v *yamlfile.Value, fields map[string]any, depth int) error {
	for _, f := range v.Fields {
		inner, _ := fields[f.Key].(map[string]any)
		if slices.Contains(fsm.CheckFields(), f.Key) && depth == 0 {
			if err := o.checkWithin(f.Value, inner, 1); err != nil {
				return err
			}
		}
		if !isEntryField(f.Key) {
			continue
		}

		for _, entry := range f.Value.Fields {
			value, isKept := inner[entry.Key] // extends may have removed the entry, or a flag may have set it
			if isKept && value == nil && entry.Value.Text != "null" {
				return exit.Usagef("%s:%d: %s has no value", o.File, entry.Line, entry.Key).
					WithHint(`write "" for an empty value, put the value in quotes, or remove the line`)
			}
		}
	}
	return nil
}

// isEntryField reports whether a field is a map whose keys the user chooses.
func isEntryField(key string) bool {
	return key == "environment" || key == "labels" || key == "nodeLabels" || key == "headers"
}

// OwnerOf returns the document that sets a field: this one, or one that it extends.
func (o *Origin) OwnerOf(field string) *Origin {
	for from := o; from != nil; from = from.Base {
		if _, isExact := from.Value.LineOf(field); isExact {
			return from
		}
	}
	return o
}

// PlaceOf returns FILE:LINE of a field, or of the nearest object around it.
func (o *Origin) PlaceOf(field string) string {
	owner := o.OwnerOf(field)
	line, _ := owner.Value.LineOf(field)
	return fmt.Sprintf("%s:%d", owner.File, line)
}

// Locate adds FILE:LINE to each field that a node has refused, unless a flag has set it.
func (o *Origin) Locate(cmd *cobra.Command, err error) error {
	problem, isProblem := errors.AsType[*client.Problem](err)
	if o == nil || !isProblem {
		return err
	}

	if rest, isOfBody := strings.CutPrefix(problem.Detail, "body: "); isOfBody { // the user knows the request's body as a file
		problem.Detail = o.File + ": " + rest
	}

	flags := exit.FlagsOf(cmd)
	for k, x := range problem.Errors {
		if flags.Name(x.Field) == x.Field {
			message := cmp.Or(o.OwnerOf(x.Field).Explanations[x.Field], x.Message)
			problem.Errors[k].Message = message + " (" + o.PlaceOf(x.Field) + ")"
		}
	}
	return err
}

// CheckInheritedBlanks is [Origin.CheckBlanks] for the changes of a plan. It also checks the templates that the document extends.
func (o *Origin) CheckInheritedBlanks(changes []fsm.Difference) error {
	if o == nil {
		return nil
	}
	if err := o.Blanks.Check(changes); err != nil {
		return err
	}

	isOverridden := func(x fsm.Difference) bool {
		_, isWritten := o.Value.LineOf(x.Field)
		return isWritten
	}
	return o.Base.CheckInheritedBlanks(slices.DeleteFunc(slices.Clone(changes), isOverridden))
}

// CheckBlanks refuses a write that would remove a stored limit or host only because the file has that field without a value, for
// example after an unset variable. path is the resource's path in the API, and d the document to write.
func (o *Origin) CheckBlanks(ctx context.Context, c *client.Client, path string, d Document) error {
	if o == nil || o.Blanks.IsEmpty() {
		return nil
	}

	stored, err := storedDocument(ctx, c, path)
	if err != nil {
		return err
	}

	isSet := func(x fsm.Difference) bool { return x.To != nil }
	return AsUsage(o.Blanks.Check(slices.DeleteFunc(fsm.Compare(stored, d), isSet)))
}
