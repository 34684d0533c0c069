package spec

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
)

// Resource makes the verbs create and update of a noun that users describe with flags or in a file, such as a
// template. Create refuses a name that exists, and update changes only the fields that the user names.
type Resource[T any] struct {
	Env  *command.Env
	Kind string
	// Group says that the name of a group comes before the resource's own.
	Group bool
	View  output.View[T]
	// Names complete the arguments.
	Names []command.Namer
	// Fields adds the flags that set the resource's fields, and FlagGroups are their headings in the help, if any.
	Fields     func(*cobra.Command) *Fields
	FlagGroups []command.FlagGroup
	// Waits adds --wait, which waits until the group that was written is healthy.
	Waits bool
	// CreateReplaces gives create the flag --if-revision, with which it replaces that revision.
	CreateReplaces bool

	// The functions below are optional. A write calls them in this order.

	// HasOtherChanges reports whether an update has flags that change something without setting a field.
	HasOtherChanges func(*cobra.Command) bool
	// Upload sends the files that flags name, and puts their digests into the document.
	Upload func(context.Context, *output.Printer, *client.Client, *cobra.Command, Document) error
	// Preset adds defaults to the document, and Check compares it with the flags. An update calls neither.
	Preset func(Document)
	Check  func(*cobra.Command, Document) error
	// Keep completes the patch of an update with stored values that the patch would otherwise remove.
	Keep func(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, name string, patch Document) error
	// Options returns further options of the request.
	Options func(cmd *cobra.Command, name string) []client.Option
	// After prints notes on the stored resource. Its error is only a warning.
	After func(context.Context, *output.Printer, *client.Client, *T) error
	// Await waits for the effects of the write, which has this index in the log.
	Await func(ctx context.Context, c *client.Client, row *T, index uint64) error
}

// Create makes the verb create.
func (r Resource[T]) Create(example string) *cobra.Command {
	return r.writer("create", "Create a "+r.Kind, example)
}

// Update makes the verb update.
func (r Resource[T]) Update(example string) *cobra.Command {
	return r.writer("update", "Update a "+r.Kind+"; fields that you do not specify are unchanged", example)
}

// writeCommand is the verb create or update of a resource, with its flags.
type writeCommand[T any] struct {
	Resource[T]
	verb       string
	cmd        *cobra.Command
	file       string
	fieldFlags *Fields
	conditions command.WriteFlags
	wait       time.Duration
}

// writer makes the verb create or update.
func (r Resource[T]) writer(verb, short, example string) *cobra.Command {
	use, args := verb+" [NAME]", cobra.RangeArgs(0, 1)
	if r.Group {
		use, args = verb+" GROUP [NAME]", cobra.RangeArgs(1, 2)
	}
	w := &writeCommand[T]{Resource: r, verb: verb}
	cmd := r.Env.Verb(use, short, example, command.Args(args), w.run)
	w.cmd = cmd
	w.fieldFlags = r.Fields(cmd)

	fileHelp := "YAML or JSON file, or - for standard input; flags override its fields"
	switch verb {
	case "create":
		w.conditions.AddKey(cmd)
		if r.CreateReplaces {
			cmd.Flags().Uint64Var(&w.conditions.Revision, "if-revision", 0, "replace the existing "+r.Kind+" as a whole, if it still has this revision")
		}
	case "update":
		fileHelp = "YAML or JSON file with the fields to change (null removes a field), or - for standard input; flags override its fields"
		w.conditions.Add(cmd)
	}
	cmd.Flags().StringVarP(&w.file, "file", "f", "", fileHelp)

	if r.Waits {
		await.FlagVar(cmd, &w.wait, "every instance is healthy")
	}
	if r.FlagGroups != nil {
		command.GroupFlags(cmd, r.FlagGroups)
	}
	return r.Env.Complete(cmd, r.Names...)
}

// run puts the document together from the file and the flags, and sends it.
func (w *writeCommand[T]) run(ctx context.Context, c *client.Client, args []string) error {
	hasChanges := w.file != "" || w.fieldFlags.Given(w.cmd) || (w.HasOtherChanges != nil && w.HasOtherChanges(w.cmd))
	if w.verb == "update" && !hasChanges {
		return &exit.UsageError{Text: "no changes specified", Hint: "see: " + w.cmd.CommandPath() + " --help"}
	}
	d, from, err := ReadDocument(w.Env, w.file, w.Kind)
	if err != nil {
		return err
	}
	if err := w.fillDocument(ctx, c, d, from); err != nil {
		return err
	}

	names, err := w.pathNames(args, d)
	if err != nil {
		return err
	}
	name := names[len(names)-1]
	if err := from.CheckBlanks(ctx, c, PathOf(w.Kind, names...), d); err != nil {
		return err
	}
	if w.Keep != nil && w.verb == "update" {
		if err := w.Keep(ctx, w.Env.Out, c, w.cmd, name, d); err != nil {
			return err
		}
	}

	opts := append(w.conditions.Options(), Confirmed(w.cmd))
	if w.Options != nil {
		opts = append(opts, w.Options(w.cmd, name)...)
	}
	if w.verb == "create" && !w.cmd.Flags().Changed("if-revision") { // that flag names the revision to replace
		opts = append(opts, client.IfAbsent())
	}
	return from.Locate(w.cmd, w.Write(ctx, c, w.verb, names, d, opts, w.wait))
}

// fillDocument adds the flags and the uploads to the document of the file. The document of an update is a patch, in
// which an empty entry removes a value and a default would overwrite one, so it gets neither checks nor defaults.
func (w *writeCommand[T]) fillDocument(ctx context.Context, c *client.Client, d Document, from *Origin) error {
	isWhole := w.verb != "update"
	if err := w.fieldFlags.Fill(w.cmd, d); err != nil {
		return err
	}
	if isWhole {
		if err := from.CheckEntries(d); err != nil {
			return err
		}
	}
	if w.Upload != nil {
		if err := w.Upload(ctx, w.Env.Out, c, w.cmd, d); err != nil {
			return err
		}
	}

	if isWhole && w.Preset != nil {
		w.Preset(d)
	}
	if isWhole && w.Check != nil {
		return w.Check(w.cmd, d)
	}
	return nil
}

// pathNames returns the resource's group, if it has one, and its own name, which is the last argument or else in the file.
func (r Resource[T]) pathNames(args []string, d Document) ([]string, error) {
	hasName := len(args) == 2 || (len(args) == 1 && !r.Group)
	if hasName {
		return args, nil
	}

	name, _ := d["name"].(string)
	if name == "" {
		return nil, exit.Usagef("missing name: pass it as an argument or set it in the file")
	}
	return append(slices.Clone(args), name), nil
}

// Write sends a document, prints which fields have changed, waits if asked to, and shows the stored resource.
func (r Resource[T]) Write(ctx context.Context, c *client.Client, verb string, names []string, d Document, opts []client.Option, wait time.Duration) error {
	method := http.MethodPut
	if verb == "update" {
		method = http.MethodPatch
	}
	WarnOfCommands(r.Env.Out, r.Kind, strings.Join(names, "/"), d)

	done, err := Submit(ctx, c, method, PathOf(r.Kind, names...), d, opts...)
	if p, is := errors.AsType[*client.Problem](err); is && verb == "create" && strings.Contains(p.Hint, "If-None-Match") {
		p.Hint = r.existsHint(names, d)
	}
	if err != nil {
		return err
	}
	row := new(T)
	if err := json.Unmarshal(done.Answer.Body, row); err != nil {
		return err
	}

	if warning := done.Answer.Warning; warning != "" && r.Kind == fsm.KindGroup { // a keyspace prints its own, in After
		r.Env.Out.Warn([]string{warning})
	}
	for _, x := range done.Changes {
		PrintChange(r.Env.Out, x)
	}
	if r.After != nil {
		r.Env.Out.WarnUnchecked(r.After(ctx, r.Env.Out, c, row))
	}

	if g, isGroup := any(row).(*fsm.Group); isGroup {
		err = await.Group(ctx, r.Env.Out, c, g.Name, g.Release(), wait, done.Answer.Index)
	} else if r.Await != nil {
		err = r.Await(ctx, c, row, done.Answer.Index)
	}
	if err != nil {
		return err
	}
	return output.Show(r.Env.Out, r.View, row)
}

// existsHint names the command to use in place of a create whose resource exists.
func (r Resource[T]) existsHint(names []string, d Document) string {
	if len(d) == 0 { // the user has asked for no setting, so there is nothing to change
		return "to see it: paceline " + r.Kind + " get " + strings.Join(names, " ")
	}
	return "to change it: paceline " + r.Kind + " update " + strings.Join(names, " ")
}

// PrintChange prints a changed field and its warnings.
func PrintChange(out *output.Printer, x fsm.Difference) {
	_, _ = fmt.Fprintln(out.Stderr, output.EscapeLines(NameOmittedValue(x).String()))
	out.Warn(x.Warnings())
}

// NameOmittedValue fills in a change of an existing keyspace's transactions, because the API omits the value per-shard.
func NameOmittedValue(x fsm.Difference) fsm.Difference {
	if x.Field == "transactions" {
		x.From = cmp.Or[any](x.From, fsm.PerShard)
		x.To = cmp.Or[any](x.To, fsm.PerShard)
	}
	return x
}

// Written is the result of [Submit].
type Written struct {
	Answer  *client.Answer
	Changes []fsm.Difference // none for a new resource
}

// storedDocument returns the resource at a path, or nil if there is none: the write that follows reports what is missing.
func storedDocument(ctx context.Context, c *client.Client, path string) (Document, error) {
	response, err := c.Raw(ctx, http.MethodGet, path, nil, command.Strong)
	if client.CodeOf(err) == fsm.NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var stored Document
	err = json.Unmarshal(response.Body, &stored)
	return stored, err
}

// Submit writes a document to a path of the API, and compares the stored resource with the one before.
func Submit(ctx context.Context, c *client.Client, method, path string, d Document, opts ...client.Option) (*Written, error) {
	raw, err := d.JSON()
	if err != nil {
		return nil, err
	}
	var after Document
	before, err := storedDocument(ctx, c, path)
	if err != nil {
		return nil, err
	}
	answer, err := c.Raw(ctx, method, path, raw, opts...)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(answer.Body, &after); err != nil {
		return nil, err
	}
	if answer.Status == http.StatusCreated {
		return &Written{Answer: answer}, nil
	}

	for _, field := range []string{"status", "counts", "machines"} { // the cluster changes these fields, not the user
		delete(before, field)
		delete(after, field)
	}
	return &Written{Answer: answer, Changes: fsm.Compare(before, after)}, nil
}

var pathParam = regexp.MustCompile(`\{\w+\}`)

// PathOf returns the API's path of a resource, given the parts of its name.
func PathOf(kind string, names ...string) string {
	return pathParam.ReplaceAllStringFunc(fleetfile.KindNamed(kind).Path, func(string) string {
		name := names[0]
		names = names[1:]
		return url.PathEscape(name)
	})
}
