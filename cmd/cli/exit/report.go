package exit

import (
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// hints translate the hints of the API, which name fields and headers, into flags and commands.
// GROUP stands for the first argument of the command that has failed.
var hints = []struct {
	pattern *regexp.Regexp
	text    string
}{
	{regexp.MustCompile(`change minSize or maxSize of the group first`), "change the limits first with paceline group update GROUP --min N --max N"},
	{regexp.MustCompile(`set service\.stickiness\.strategy of the group to "(\w+)"`), "paceline group update GROUP --sessions $1"},
	{regexp.MustCompile(`give the group a service, such as .*"strategy":"(\w+)".*`), "give the group a service with paceline group update GROUP --sessions $1"},
	{regexp.MustCompile(`If-Match: "(\d+)"`), "--if-revision $1"},
	{regexp.MustCompile(`If-None-Match`), "--create-only"},
	{regexp.MustCompile(`If-Match`), "--if-revision"},
	{regexp.MustCompile(`Idempotency-Key`), "--idempotency-key"},
	{regexp.MustCompile(`Authorization: Bearer <token>`), "--token or PACELINE_TOKEN_FILE"},
}

// hintFor rewrites a hint of the API for the user of a command.
func hintFor(c *cobra.Command, hint string) string {
	if c.Name() == "api" { // its user writes the request, so the API's wording fits
		return hint
	}
	for _, h := range hints {
		hint = h.pattern.ReplaceAllString(hint, h.text)
	}
	if c.Flags().Lookup("path-prefix") != nil { // files have no such flags
		hint = strings.Replace(hint, "another host, path prefix or port", "a different --host, --path-prefix or --listen", 1)
	}
	if c.Flags().Lookup("max-stale") != nil {
		hint = strings.Replace(hint, "any node can serve a stale read", "a stale read may still work: add --max-stale DURATION", 1)
	}
	if group := c.Flags().Arg(0); group != "" {
		hint = strings.Replace(hint, "update GROUP", "update "+group, 1)
	}
	return hint
}

// ProblemOf converts any error into the API's form of an error, which has a code, a detail and a hint.
func ProblemOf(err error) client.Problem {
	var p *client.Problem
	var u *UsageError
	var f *fsm.Error
	var file *textfile.Error
	var refused *userfile.Error
	switch {
	case errors.As(err, &p):
		return *p
	case errors.As(err, &u):
		return client.Problem{Title: "Usage", Code: fsm.Invalid, Detail: u.Text, Hint: u.Hint}
	case errors.As(err, &file):
		return client.Problem{Title: "Usage", Code: fsm.Invalid, Detail: err.Error()}
	case errors.As(err, &refused):
		return client.Problem{Title: "Usage", Code: fsm.Invalid, Detail: err.Error(), Hint: refused.Hint}
	case errors.As(err, &f):
		plain := errtext.Reword(*f)
		fields := plain.Fields
		plain.Fields = nil
		return client.Problem{Title: "Error", Code: f.Kind, Detail: plain.Error(), Hint: plain.Hint, Errors: fields}
	}
	return client.Problem{Title: "Error", Code: fsm.Internal, Detail: err.Error()}
}

// formatOf finds the value of --output in arguments that may have failed to parse.
func formatOf(args []string) string {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.ParseErrorsAllowlist.UnknownFlags = true
	f.Usage = func() {}
	chosen := f.StringP("output", "o", "", "")
	_ = f.Parse(args)
	return *chosen
}

// continuationLine finds further lines of an error. They are indented, so that text within it cannot pose as a message.
var continuationLine = regexp.MustCompile(`\n(\S)`)

// Report prints the error of a command that was run with args: as JSON if they ask for that, and otherwise as a
// message, the fields at fault, and a hint.
func Report(w io.Writer, c *cobra.Command, args []string, err error) {
	w = &termtext.Writer{To: w} // its escape sequences are also valid in JSON
	p := ProblemOf(err)
	if outputFormat := formatOf(args); outputFormat == "json" || outputFormat == "jsonl" {
		_ = json.NewEncoder(w).Encode(p)
		return
	}
	flags := FlagsOf(c)
	var b strings.Builder
	_, _ = output.Printf(&b, "paceline: %s\n", output.Verbatim(continuationLine.ReplaceAllString(p.Detail, "\n  $1")))
	for _, x := range p.Errors {
		if x.Field == fsm.AdoptDataField { // the hint names its flag
			continue
		}
		_, _ = output.Printf(&b, "  %s %s\n", flags.Name(x.Field), flags.message(x.Message))
	}
	if p.Hint != "" {
		_, _ = output.Printf(&b, "hint: %s\n", output.Verbatim(output.WithDocsCommand(hintFor(c, p.Hint))))
	}
	if p.Code == fsm.Internal && p.RequestID != "" {
		_, _ = output.Printf(&b, "request: %s\n", p.RequestID)
	}
	_, _ = io.WriteString(w, b.String())
}

// FlagNames maps fields of the API to the flags that set them, so that an error can name the flag.
type FlagNames map[string]string

// FlagsOf maps the API's fields to the flags of a command that set them. It omits a flag that was not given and so cannot have
// caused an error: any such flag if there is a file, and otherwise those named --no-*.
func FlagsOf(c *cobra.Command) FlagNames {
	names := FlagNames{}
	if c.Flags().Lookup("adopt-data") != nil { // no file can set its field
		names[fsm.AdoptDataField] = "--adopt-data"
	}

	c.Flags().VisitAll(func(f *pflag.Flag) {
		onlyRemoves := strings.HasPrefix(f.Name, "no-") // such as --no-service
		if !f.Changed && (onlyRemoves || c.Flags().Changed("file")) {
			return
		}

		for _, path := range f.Annotations[FieldsAnnotation] {
			if f.Changed || names[path] == "" {
				names[path] = "--" + f.Name
			}
		}
	})
	return names
}

// Name returns the flag that sets a field, such as "--max" for maxSize. For a field within a flag's object, it returns the flag and
// the rest of the path. If no flag sets the field, it returns the field itself.
func (n FlagNames) Name(field string) string {
	if rest, isLink := strings.CutPrefix(field, "links."); isLink && n["links"] != "" { // the user knows a link by its flag, not by its index
		switch _, part, _ := strings.Cut(rest, "."); part {
		case "":
			return "the link"
		case "as":
			return "the NAME of --link"
		}
	}
	if flag := mountFlagOf(field); flag != "" && n["volumes"] != "" {
		return flag
	}

	for path, rest := field, ""; path != ""; {
		if flag := n[path]; flag != "" {
			return strings.TrimSpace(flag + " " + rest)
		}
		at := max(strings.LastIndexByte(path, '.'), 0)
		path, rest = path[:at], strings.TrimPrefix(field[at:], ".")
	}
	return field
}

// fieldWithValue finds the fields that a message names with their value, as in "is 3,
// above maxSize 2".
var fieldWithValue = regexp.MustCompile(`\b[a-z]+[A-Z]\w+ -?\d`)

// message replaces the fields in the text of an error with their flags.
func (n FlagNames) message(text string) string {
	return fieldWithValue.ReplaceAllStringFunc(text, func(s string) string {
		field, value, _ := strings.Cut(s, " ")
		return n.Name(field) + " " + value
	})
}

// FieldsAnnotation is the key of a flag's annotation that lists the fields of the API which the flag sets.
const FieldsAnnotation = "path"

// mountFlagOf returns the part of --volume that sets a field such as volumes[0].path; "" for other fields.
func mountFlagOf(field string) string {
	switch listIndex.ReplaceAllString(field, "") {
	case "volumes.name":
		return "the NAME of --volume"
	case "volumes.path":
		return "the PATH of --volume"
	}
	return ""
}
