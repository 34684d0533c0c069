package durablecmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func durableExport(env *command.Env) *cobra.Command {
	var prefix string
	cmd := env.Verb("export GROUP", "Export durable keys as JSON lines for `durable import`",
		"paceline durable export bank > bank.jsonl\npaceline durable export bank --prefix shop- | paceline durable import bank2", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			out := bufio.NewWriter(env.Out.DataOut())
			return errors.Join(exportKeys(ctx, c, args[0], prefix, out), out.Flush())
		})
	cmd.Long = cmd.Short + ".\n\nEach key has its values, its index entries and its alarm of one moment, but keys differ in that moment, and messages are left out.\nSo an export is no backup: a transfer that is under way may be missing from it, or be in it twice."
	cmd.Flags().StringVar(&prefix, "prefix", "", "only export keys with this prefix")
	return env.Complete(cmd, durableGroupNames)
}

func exportKeys(ctx context.Context, c *client.Client, group, prefix string, out io.Writer) error {
	indexes, err := indexNames(ctx, c, group)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(out, BeginMark); err != nil {
		return err
	}

	count := 0
	err = c.ExportDurableKeys(ctx, group, prefix, func(state *client.DurableState) error {
		count++
		_, err := out.Write(LineOf(state, indexes))
		return err
	})
	if err != nil {
		return err
	}

	_, err = out.Write(fmt.Appendf(nil, EndMark, count))
	return err
}

// indexNames returns the indexes of a group that have entries.
func indexNames(ctx context.Context, c *client.Client, group string) (names []string, _ error) {
	indexes, err := command.AllPages(ctx, func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableIndex], error) {
		return c.ListDurableIndexes(ctx, group, opts...)
	})
	for _, index := range indexes {
		names = append(names, index.Name)
	}
	return names, err
}

func durableImport(env *command.Env) *cobra.Command {
	var path string
	t := transfer{keepsEntries: true}
	var alarms alarmRule
	cmd := env.Verb("import GROUP", "Import durable keys from JSON lines, each key as a whole",
		"paceline durable import bank -f bank.jsonl\npaceline durable import bank -f bank.jsonl --overwrite --dry-run", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			in, name := env.In.Stdin, command.InputName(path)
			if path != "-" {
				file, err := env.In.Open(path)
				if err != nil {
					return err
				}
				defer func() { _ = file.Close() }()
				in = file
			}

			keys := keySource(func(take func(*durablekeys.Whole) error) error { return ReadKeyFile(in, name, take) })
			if t.overwrites && !t.isDryRun {
				keys = keys.checkedBy(&alarms)
			}

			if err := command.CheckFirst(in, keys.check); err != nil {
				return err
			}
			return t.run(ctx, env.Out, c, args[0], keys)
		})
	cmd.Long = cmd.Short + ".\n\nA line has a key with all its values, and may have an alarm:\n\n" +
		`  {"key":"anna","values":{"balance":95},"alarm":"2030-01-31T12:00:00Z"}` +
		"\n\nThe field index has the key's index entries, as a reply has them. The key keeps its entries in the indexes that the line does not name.\nA key that is not text is in keyBase64. A field or a value that is null is left out. An alarm in the past is delivered at once, so --overwrite refuses it without --ring-overdue-alarms. No key may be in two lines." +
		"\n\nA key that the cluster has erased in this group is left out, and the command fails after writing the others.\nAn export marks a key that was created again since its erasure with afterErasure, and that key is imported."
	cmd.Flags().StringVarP(&path, "file", "f", "-", "file to import, or - for standard input")
	cmd.Flags().BoolVar(&t.overwrites, "overwrite", false, "replace keys that exist; by default they are skipped, so an import is safe to repeat")
	cmd.Flags().BoolVar(&t.includesErased, "include-erased", false, "also import keys that the cluster has erased")
	alarms.addFlag(cmd)
	cmd.Flags().BoolVar(&t.isDryRun, "dry-run", false, "change nothing, and show the differences")
	return env.Complete(cmd, durableGroupNames)
}

// keySource passes whole keys to take.
type keySource func(take func(*durablekeys.Whole) error) error

// check returns the first mistake or refusal, and writes nothing.
func (keys keySource) check() error {
	err := keys(func(*durablekeys.Whole) error { return nil })
	if err == nil || fsm.KindOf(err) == fsm.Conflict {
		return err
	}
	return &exit.UsageError{Text: err.Error(), Hint: "nothing was imported"}
}

// checkedBy returns a source that ends with an error at the first key that a rule refuses.
func (keys keySource) checkedBy(alarms *alarmRule) keySource {
	return func(take func(*durablekeys.Whole) error) error {
		return keys(func(w *durablekeys.Whole) error {
			if err := alarms.check(w.Key, w.Alarm); err != nil {
				return err
			}
			return take(w)
		})
	}
}

// transfer writes the keys of a file into a group's data, or shows what that would change.
type transfer struct {
	overwrites, includesErased, isDryRun bool
	// keepsEntries leaves a key its entries in the indexes that its line does not name.
	keepsEntries bool
}

func (t transfer) run(ctx context.Context, out *output.Printer, c *client.Client, group string, keys keySource) error {
	if _, err := c.GetKeyspace(ctx, fsm.DurableDataName(group)); err != nil {
		return err
	}

	m := &Importer{Client: c, Group: group, IncludesErased: t.includesErased}
	if t.keepsEntries && t.overwrites {
		var err error
		if m.keptIndexes, err = indexNames(ctx, c, group); err != nil {
			return err
		}
	}
	if t.isDryRun {
		return t.show(ctx, out, m, keys)
	}

	var ifRevision *uint64
	if !t.overwrites {
		ifRevision = new(uint64)
	}

	err := keys(func(w *durablekeys.Whole) error {
		before := m.Replaced + m.Skipped
		err := m.Add(ctx, w, ifRevision)
		if m.Replaced+m.Skipped > before {
			out.Progress("%s", t.outcome(m))
		}
		return err
	})
	if _, isMistake := errors.AsType[*textfile.Error](err); err == nil || isMistake { // all keys before a mistake are written
		err = errors.Join(err, m.Flush(ctx))
	}
	out.Progress("")

	if err != nil {
		out.Notef("%s before the error; %s", t.outcome(m), describeAftermath(err))
		return err
	}
	return cmp.Or(out.Say("%s", t.outcome(m)), reportErased(out, m.Erased))
}

// reportErased names the keys that an import leaves out, and fails if there are any. Their lines may be newer than their erasures,
// so a script must not go on to delete the file.
func reportErased(out *output.Printer, keys []string) error {
	if len(keys) == 0 {
		return nil
	}

	for _, key := range keys {
		out.Notef("left out the erased key %s", output.Abbreviate(key))
	}
	return fsm.Errorf(fsm.Conflict, "", "", "the input has %s that the cluster has erased", format.Count(len(keys), "key")).
		WithHint("remove their lines; to bring a key back, import its line with --include-erased")
}

// describeAftermath says whether a failed transfer has left its keys whole. Without --overwrite, the next import would skip a partial one.
func describeAftermath(err error) string {
	if _, isRepeated := errors.AsType[repeatedKeyError](err); isRepeated {
		return "the repeated key may now have only its first line, so import its merged line with --overwrite"
	}
	return "no key was written in part"
}

func (t transfer) outcome(m *Importer) string {
	text := fmt.Sprintf("wrote %s to %s", format.Count(m.Replaced, "key"), m.Group)
	if !t.overwrites {
		text += fmt.Sprintf(" (%d already existed)", m.Skipped)
	}
	return text
}

func (t transfer) show(ctx context.Context, out *output.Printer, m *Importer, keys keySource) error {
	d := &dryRun{out: out, importer: m, keepsLive: !t.overwrites}
	err := keys(func(w *durablekeys.Whole) error {
		out.Progress("%s", d.summary())
		return d.add(ctx, w)
	})

	out.Progress("")
	if err != nil {
		return err
	}

	out.Notef("%s", d.summary())
	return reportErased(out, m.Erased)
}
