package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// The exit codes.
const (
	// ExitOK is success.
	ExitOK = 0
	// ExitError is any error without a code of its own.
	ExitError = 1
	// ExitUsage is a mistake in the command line, or input that cannot be valid.
	ExitUsage = 2
	// ExitTimeout is --wait or --timeout that was over first.
	ExitTimeout = 3
	// ExitNotFound is a resource that does not exist.
	ExitNotFound = 4
	// ExitConflict is a state that does not allow it, or a revision that has moved on.
	ExitConflict = 5
	// ExitNoLeader is a cluster without a quorum or a node that answers, or a shard with too few in-sync replicas.
	ExitNoLeader = 6
	// ExitDenied is a missing token, or one without the role.
	ExitDenied = 7
	// ExitNoCertificate is a host that is not served over HTTPS yet, although the rest of the command succeeded.
	ExitNoCertificate = 8
	// ExitDiffers is a plan that has changes.
	ExitDiffers = 10
)

const exitHelp = "Exit codes: 0 success, 1 error, 2 usage error, 3 timeout, 4 not found, 5 conflict, 6 unavailable\n(no leader, no reachable node, or too few in-sync replicas), 7 permission denied, 8 no certificate,\n10 plan has changes."

// usageError is a mistake in the command line.
type usageError struct{ text, hint string }

// Error implements error.
func (e *usageError) Error() string { return e.text }

func usagef(format string, args ...any) *usageError {
	return &usageError{text: fmt.Sprintf(format, args...)}
}

func usage(c *cobra.Command, err error) error {
	if u, is := errors.AsType[*usageError](err); is { // it has its own hint
		return u
	}
	return &usageError{text: err.Error(), hint: "see: " + c.CommandPath() + " --help"}
}

// codeOf is the one place that maps errors to exit codes.
func codeOf(err error) int {
	if _, is := errors.AsType[*usageError](err); is {
		return ExitUsage
	}
	if _, is := errors.AsType[*textfile.Error](err); is {
		return ExitUsage
	}
	if _, is := errors.AsType[*userfile.Error](err); is {
		return ExitUsage
	}
	if run, is := errors.AsType[runError](err); is {
		return run.exitCode()
	}
	if _, is := errors.AsType[*consoleError](err); is {
		return exitNoStatus
	}
	kind := client.CodeOf(err)
	if f, is := errors.AsType[*fsm.Error](err); is {
		kind = f.Kind
	}
	switch kind {
	case fsm.Invalid, fsm.TooLarge, client.CodeMethodNotAllowed, client.CodeUnsupportedMedia:
		return ExitUsage
	case client.CodeTimeout, fsm.UnknownOutcome:
		return ExitTimeout
	case fsm.NotFound:
		return ExitNotFound
	case fsm.Conflict, fsm.NotOffered, fsm.StaleRevision, fsm.KeyReused:
		return ExitConflict
	case fsm.NoLeader, fsm.Unavailable, client.CodeUnreachable:
		return ExitNoLeader
	case fsm.Unauthorized, fsm.Forbidden:
		return ExitDenied
	case client.CodeConsoleBroken:
		return exitNoStatus
	case codeNoCertificate:
		return ExitNoCertificate
	}
	return ExitError
}

// hints of the API name what its clients send. Here they name commands: GROUP is
// the first argument of the one that failed.
var hints = []struct {
	pattern *regexp.Regexp
	text    string
}{
	{regexp.MustCompile(`change minSize or maxSize of the group first`), "change the limits first with paceline group update GROUP --min N --max N"},
	{regexp.MustCompile(`set service\.stickiness\.strategy of the group to "(\w+)"`), "paceline group update GROUP --sessions $1"},
	{regexp.MustCompile(`give the group a service, such as .*"strategy":"(\w+)".*`), "give the group a service with paceline group update GROUP --sessions $1"},
	{regexp.MustCompile(`another host, path prefix or port`), "a different --host, --path-prefix or --listen"},
	{regexp.MustCompile(`If-Match: "(\d+)"`), "--if-revision $1"},
	{regexp.MustCompile(`If-None-Match`), "--create-only"},
	{regexp.MustCompile(`If-Match`), "--if-revision"},
	{regexp.MustCompile(`Idempotency-Key`), "--idempotency-key"},
	{regexp.MustCompile(`Authorization: Bearer <token>`), "--token or PACELINE_TOKEN_FILE"},
}

func hintFor(c *cobra.Command, hint string) string {
	if c.Name() == "api" { // it sends what the user writes
		return hint
	}
	for _, h := range hints {
		hint = h.pattern.ReplaceAllString(hint, h.text)
	}
	if c.Flags().Lookup("max-stale") != nil {
		hint = strings.Replace(hint, "any node can serve a stale read", "a stale read may still work: add --max-stale DURATION", 1)
	}
	if group := c.Flags().Arg(0); group != "" {
		hint = strings.Replace(hint, "update GROUP", "update "+group, 1)
	}
	return hint
}

// problemOf makes any error one that has a form.
func problemOf(err error) client.Problem {
	var p *client.Problem
	var u *usageError
	var f *fsm.Error
	var file *textfile.Error
	var refused *userfile.Error
	switch {
	case errors.As(err, &p):
		return *p
	case errors.As(err, &u):
		return client.Problem{Title: "Usage", Code: fsm.Invalid, Detail: u.text, Hint: u.hint}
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

// outputOf finds the format that the arguments ask for, also when they are
// wrong otherwise.
func outputOf(args []string) string {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.ParseErrorsAllowlist.UnknownFlags = true
	f.Usage = func() {}
	output := f.StringP("output", "o", "", "")
	_ = f.Parse(args)
	return *output
}

// continuationLine finds further lines of an error. They are indented, so that text within it cannot pose as a message.
var continuationLine = regexp.MustCompile(`\n(\S)`)

// tell writes the error of a command: as JSON for programs, or as a human reads
// it, which is what, which fields, and what to do.
func tell(w io.Writer, c *cobra.Command, output string, err error) {
	w = &termtext.Writer{To: w} // its escapes are those of JSON
	p := problemOf(err)
	if output == "json" || output == "jsonl" {
		_ = json.NewEncoder(w).Encode(p)
		return
	}
	flags := flagsOf(c)
	var b strings.Builder
	_, _ = printf(&b, "paceline: %s\n", verbatim(continuationLine.ReplaceAllString(p.Detail, "\n  $1")))
	for _, x := range p.Errors {
		_, _ = printf(&b, "  %s %s\n", flags.name(x.Field), flags.message(x.Message))
	}
	if p.Hint != "" {
		_, _ = printf(&b, "hint: %s\n", verbatim(hintFor(c, p.Hint)))
	}
	if p.Code == fsm.Internal && p.RequestID != "" {
		_, _ = printf(&b, "request: %s\n", p.RequestID)
	}
	_, _ = io.WriteString(w, b.String())
}

// flagNames are the flags of a command, by the fields of the API that they set.
type flagNames map[string]string

// flagsOf leaves out the flags that were not given when there is a file: it
// has the fields themselves.
func flagsOf(c *cobra.Command) flagNames {
	names := flagNames{}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		onlyRemoves := strings.HasPrefix(f.Name, "no-") // so it has caused no error in what it would remove
		if !f.Changed && (onlyRemoves || c.Flags().Changed("file")) {
			return
		}

		for _, path := range f.Annotations[pathOfFlag] {
			if f.Changed || names[path] == "" {
				names[path] = "--" + f.Name
			}
		}
	})
	return names
}

// name returns the flag of a field, or of the object that the field is in.
func (n flagNames) name(field string) string {
	if rest, isLink := strings.CutPrefix(field, "links."); isLink && n["links"] != "" { // flags do not number links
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

// valueOf finds the fields that a message names with their value, as in "is 3,
// above maxSize 2".
var valueOf = regexp.MustCompile(`\b[a-z]+[A-Z]\w+ -?\d`)

func (n flagNames) message(text string) string {
	return valueOf.ReplaceAllStringFunc(text, func(s string) string {
		field, value, _ := strings.Cut(s, " ")
		return n.name(field) + " " + value
	})
}

// asWriteFailure gives a file that could not be created the exit code [ExitError], which the releases' export, login and
// backtest have. A refusal to replace a file stays a usage error.
func asWriteFailure(err error) error {
	if e, is := errors.AsType[*userfile.Error](err); is && e.CannotCreate {
		return errors.New(e.Text)
	}
	return err
}
