package keyspacecmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/kvfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

func kvImport(env *command.Env) *cobra.Command {
	var file string
	var overwrite bool
	cmd := env.Verb("import KEYSPACE", "Import keys and values written by `kv export`",
		"paceline kv import orders -f orders.jsonl\npaceline kv export orders | paceline kv import orders2", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			in := env.In.Stdin
			if file != "-" {
				f, err := env.In.Open(file)
				if err != nil {
					return err
				}
				defer func() { _ = f.Close() }()
				in = f
			}

			k, err := c.GetKeyspace(ctx, args[0])
			if err != nil {
				return err
			}
			if k.Multi() && !overwrite {
				return fsm.Errorf(fsm.NotOffered, "keyspace", k.Name, "accepts writes on every replica, so an import cannot skip keys that exist").
					WithHint("add --overwrite")
			}
			return importKeys(ctx, env.Out, &importer{client: c, keyspace: args[0], input: command.InputName(file), overwrite: overwrite}, in)
		})
	cmd.Flags().StringVarP(&file, "file", "f", "-", "file to import, or - for standard input")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "overwrite existing keys; by default they are skipped, so an import is safe to repeat")
	return env.Complete(cmd, keyspaceNames)
}

// importKeys checks the input if it is a file, writes its entries, and reports the counts.
func importKeys(ctx context.Context, out *output.Printer, m *importer, in io.Reader) error {
	entries, err := openChecked(ctx, in, m.input)
	if err != nil {
		return err
	}

	shownAt := time.Now()
	err = eachEntry(ctx, entries, func(e kvfile.Entry) error {
		if time.Since(shownAt) > progressEvery {
			shownAt = time.Now()
			out.Progress("%s", m.progress())
		}
		return m.add(ctx, e)
	})
	_, isInputError := errors.AsType[*textfile.Error](err)
	if err == nil || isInputError { // write all entries before a mistake in the input
		err = errors.Join(err, m.flush(ctx))
	}
	out.Progress("")

	if errors.Is(err, kvfile.ErrRepeatedKey) && !m.overwrite { // another run would skip the key
		out.Notef("%s; the repeated key may have the value of its first line, so correct it with `paceline kv put` if the later one is right; "+
			"then fix the input, and run the same command again", m.progress())
		return err
	}
	if errors.Is(err, kvfile.ErrRepeatedKey) {
		out.Notef("%s; the repeated key may already have the value of its first line; "+
			"fix the input, and import it again with --overwrite to replace that value", m.progress())
		return err
	}
	if errors.Is(err, kvfile.ErrTooManyKeys) { // another run would stop at the same line
		out.Notef("%s; the remaining lines need an import of their own", m.progress())
		return err
	}
	if err != nil {
		out.Notef("%s; fix the error and run the same command again to import the rest", m.progress())
		return err
	}
	m.printNotes(out.Stderr)
	return out.Say("%s", m.progress())
}

// openChecked is [openImport] after a first pass over the input, if that is a file.
func openChecked(ctx context.Context, in io.Reader, name string) (*kvfile.Reader, error) {
	isChecked := false
	err := command.CheckFirst(in, func() error {
		isChecked = true
		return checkImport(ctx, in, name)
	})
	if err != nil {
		return nil, err
	}

	entries, err := openImport(in, name)
	if err == nil && isChecked {
		entries.SkipRepeatCheck()
	}
	return entries, err
}

// openImport returns a reader of an export's entries. It refuses a backup.
func openImport(in io.Reader, name string) (*kvfile.Reader, error) {
	buffered := bufio.NewReader(in)
	head, _ := buffered.Peek(len(archive.Header)) // the import reports input that is short or unreadable
	if archive.HasHeader(head) {
		return nil, &exit.UsageError{Text: "the input is a backup, not an export", Hint: "use `paceline backup restore FILE --recovery-key-file recovery.key`"}
	}
	return kvfile.NewReader(buffered, name), nil
}

func eachEntry(ctx context.Context, entries *kvfile.Reader, take func(kvfile.Entry) error) error {
	for ctx.Err() == nil {
		e, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := take(e); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// checkImport returns the first mistake in a file.
func checkImport(ctx context.Context, in io.Reader, name string) error {
	entries, err := openImport(in, name)
	if err != nil {
		return err
	}
	err = eachEntry(ctx, entries, func(kvfile.Entry) error { return nil })
	if err != nil && !errors.Is(err, kvfile.ErrIncomplete) {
		return &exit.UsageError{Text: err.Error(), Hint: "nothing was imported"}
	}
	return nil
}

// progressEvery is the time between two reports of progress.
const progressEvery = time.Second

// exportMark is the first or the last line of an export. An export that broke off has no last one.
type exportMark struct {
	Export string `json:"export,omitempty"`
	Keys   int    `json:"keys,omitempty"` // between the two
}

// What the marks of an export say.
const (
	exportBegin = "begin"
	exportEnd   = "end"
)

func kvExport(env *command.Env) *cobra.Command {
	var prefix string
	cmd := env.Verb("export KEYSPACE", "Export keys and values as JSON lines for `kv import`, each shard at one moment",
		"paceline kv export orders > orders.jsonl\npaceline kv export orders | paceline kv import orders2", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			out := bufio.NewWriter(env.Out.DataOut())
			x := exporter{client: c, keyspace: args[0], prefix: prefix, lines: json.NewEncoder(out)}
			return errors.Join(x.run(ctx), out.Flush())
		})
	cmd.Flags().StringVar(&prefix, "prefix", "", "only export keys with this prefix")
	return env.Complete(cmd, keyspaceNames)
}

// exporter writes the lines of an export.
type exporter struct {
	client           *client.Client
	keyspace, prefix string
	lines            *json.Encoder
	keys             int
}

func (x *exporter) write(v client.ExportedKey) error {
	x.keys++
	return x.lines.Encode(v)
}

// run writes all keys between the first and the last line of an export.
func (x *exporter) run(ctx context.Context) error {
	if err := x.lines.Encode(exportMark{Export: exportBegin}); err != nil {
		return err
	}

	if err := x.client.ExportKeys(ctx, x.keyspace, x.prefix, x.write); err != nil {
		return err
	}
	return x.lines.Encode(exportMark{exportEnd, x.keys})
}
