package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// resource is a noun that users describe, by flags or in a file: a template, a
// group or a policy. All have the same verbs: create refuses what exists, and
// update changes only what is named.
type resource[T any] struct {
	app    *app
	kind   string
	group  bool // the name of a group comes before its own
	view   view[T]
	names  []namer
	fields func(*cobra.Command) *fields
	// flagGroups are the headings of its writers' help; nil for none.
	flagGroups []FlagGroup
	// keep adds to the fields of an update what the API would replace with them
	// although no flag names it; nil for nothing.
	keep func(ctx context.Context, c *client.Client, cmd *cobra.Command, name string, d document) error
	// upload sends the files that flags name, and completes the description.
	upload func(context.Context, *client.Client, *cobra.Command, document) error
	// preset completes a whole description; nil for nothing.
	preset func(document)
	// check refuses or completes a whole description by its flags; nil for nothing.
	check func(*cobra.Command, document) error
	// waits says that its writes have --wait.
	waits bool
	// await waits for the effects of a write with an index, in place of waits; nil for nothing.
	await func(ctx context.Context, c *client.Client, row *T, index uint64) error
	// createReplaces says that create has --if-revision, with which it replaces that revision.
	createReplaces bool
	// after tells what a write leaves to do; nil for nothing.
	after func(context.Context, *client.Client, *T) error
}

func (r resource[T]) create(example string) *cobra.Command {
	cmd := r.writer("create", "Create a "+r.kind, example)
	cmd.Flags().Bool("create-only", true, "") // it was a choice before
	_ = cmd.Flags().MarkHidden("create-only")
	return cmd
}

func (r resource[T]) update(example string) *cobra.Command {
	return r.writer("update", "Update a "+r.kind+"; fields that you do not specify are unchanged", example)
}

// put is the verb that create, update and apply have replaced.
func (r resource[T]) put() *cobra.Command {
	cmd := r.writer("put", "Create or replace a "+r.kind, "paceline apply -f "+r.kind+".yaml")
	cmd.Hidden = true
	return cmd
}

func (r resource[T]) writer(verb, short, example string) *cobra.Command {
	var file string
	var w writeFlags
	var f *fields
	var cmd *cobra.Command
	wait, before, args := new(time.Duration), 0, " [NAME]"
	if r.group {
		before, args = 1, " GROUP [NAME]"
	}
	cmd = r.app.verb(verb+args, short, example, checked(cobra.RangeArgs(before, before+1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if verb == "update" && file == "" && !f.given(cmd) && scaleOn(cmd) == nil && !allowsVolumeChanges(cmd) && !removesVariables(cmd) {
				return &usageError{text: "no changes specified", hint: "see: " + cmd.CommandPath() + " --help"}
			}
			d, from, err := r.app.readDocument(file, r.kind)
			if err != nil {
				return err
			}
			if err := f.fill(cmd, d); err != nil {
				return err
			}
			if verb != "update" {
				if err := from.checkEntries(d); err != nil {
					return err
				}
			}
			if r.upload != nil {
				if err := r.upload(ctx, c, cmd, d); err != nil {
					return err
				}
			}
			if r.preset != nil && verb != "update" {
				r.preset(d)
			}
			if r.check != nil && verb != "update" {
				if err := r.check(cmd, d); err != nil {
					return err
				}
			}
			name, err := d.named(args, before, "name")
			if err != nil {
				return err
			}
			names := append(args[:before:before], name)
			if err := from.checkBlanks(ctx, c, pathOf(r.kind, names...), d); err != nil {
				return err
			}
			if r.keep != nil && verb == "update" {
				if err := r.keep(ctx, c, cmd, name, d); err != nil {
					return err
				}
			}
			r.app.tellPushedMetric(cmd, name)
			opts := slices.Concat(w.options(), scaleOn(cmd), changeVolumes(cmd))
			if verb == "create" && createsOnly(cmd) {
				opts = append(opts, client.IfAbsent())
			}
			return from.locate(cmd, r.write(ctx, c, verb, names, d, opts, *wait))
		})
	f = r.fields(cmd)
	switch verb {
	case "create":
		cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file, or - for standard input; flags override its fields")
		w.addKey(cmd)
		if r.createReplaces {
			cmd.Flags().Uint64Var(&w.revision, "if-revision", 0, "replace the existing "+r.kind+" as a whole, if it still has this revision")
		}
	case "update":
		cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file with the fields to change (null removes a field), or - for standard input; flags override its fields")
		w.add(cmd)
	default:
		cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file, or - for standard input; flags override its fields")
		w.addCreate(cmd)
	}
	if r.waits {
		wait = waitFlag(cmd, "every instance is healthy")
	}
	if r.flagGroups != nil {
		GroupFlags(cmd, r.flagGroups)
	}
	return r.app.live(cmd, r.names...)
}

// createsOnly reports whether create must refuse an existing resource: always, unless
// --if-revision names the one to replace.
func createsOnly(cmd *cobra.Command) bool {
	only, _ := cmd.Flags().GetBool("create-only")
	asked := only && cmd.Flags().Changed("create-only")
	return asked || !cmd.Flags().Changed("if-revision")
}

// write sends a description, shows the row that it leaves, and tells what it
// has changed of the one before.
func (r resource[T]) write(ctx context.Context, c *client.Client, verb string, names []string, d document, opts []client.Option, wait time.Duration) error {
	method := http.MethodPut
	switch verb {
	case "update":
		method = http.MethodPatch
	case "put":
		_, _ = printf(r.app.Err, "note: put is deprecated; use paceline %[1]s create, paceline %[1]s update or paceline apply -f\n", r.kind)
	}
	r.app.warnOfCommands(r.kind, strings.Join(names, "/"), d)
	done, err := submit(ctx, c, method, pathOf(r.kind, names...), d, opts...)
	if p, is := errors.AsType[*client.Problem](err); is && verb == "create" && strings.Contains(p.Hint, "If-None-Match") {
		todo, with := "change", "update"
		if len(d) == 0 { // nothing that could differ was asked for
			todo, with = "see", "get"
		}
		p.Hint = "to " + todo + " it: " + strings.Join(append([]string{"paceline", r.kind, with}, names...), " ")
	}
	if err != nil {
		return err
	}
	row := new(T)
	if err := json.Unmarshal(done.answer.Body, row); err != nil {
		return err
	}
	if warning := done.answer.Warning; warning != "" && r.kind == fsm.KindGroup { // those of keyspaces come from their rows
		r.app.printWarnings([]string{warning})
	}
	for _, x := range done.changes {
		r.app.printChange(x)
	}
	if r.after != nil {
		r.app.warnUntold(r.after(ctx, c, row))
	}
	if err := r.app.awaitWritten(ctx, c, done, wait); err != nil {
		return err
	}
	if r.await != nil {
		if err := r.await(ctx, c, row, done.answer.Index); err != nil {
			return err
		}
	}
	return showOne(r.app, r.app.Out, r.view, row)
}

// printChange prints a changed field and its warnings.
func (a *app) printChange(x fsm.Difference) {
	_, _ = fmt.Fprintln(a.Err, clean(x.String()))
	a.printWarnings(x.Warnings())
}

func (a *app) printWarnings(warnings []string) {
	for _, text := range warnings {
		_, _ = printf(a.Err, "warning: %s\n", text)
	}
}

// warnUntold says that a note on a write could not be made. The write is done, so
// the command has not failed.
func (a *app) warnUntold(err error) {
	if err != nil {
		_, _ = printf(a.Err, "warning: the change was saved, but checking for follow-up steps failed: %s\n", err.Error())
	}
}

// written is what the write of a description has done.
type written struct {
	answer  *client.Answer
	changes []fsm.Difference // none for a new resource
}

// storedDocument returns the resource at a path, or nil if there is none: the write that follows reports what is missing.
func storedDocument(ctx context.Context, c *client.Client, path string) (document, error) {
	response, err := c.Raw(ctx, http.MethodGet, path, nil, strong)
	if client.CodeOf(err) == fsm.NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var stored document
	err = json.Unmarshal(response.Body, &stored)
	return stored, err
}

// submit sends a description, and compares what it leaves with what was there.
func submit(ctx context.Context, c *client.Client, method, path string, d document, opts ...client.Option) (*written, error) {
	raw, err := d.json()
	if err != nil {
		return nil, err
	}
	var after document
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
		return &written{answer: answer}, nil
	}

	for _, field := range []string{"status", "counts", "machines"} { // what the cluster records is no change of the user's
		delete(before, field)
		delete(after, field)
	}
	return &written{answer: answer, changes: fsm.Compare(before, after)}, nil
}
