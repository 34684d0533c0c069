package cli

import (
	"bufio"
	"context"
	"errors"
	"hash/maphash"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/backup/archive"
	"github.com/pacelinehq/paceline/internal/input/kvfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func kvImport(a *app) *cobra.Command {
	var file string
	var overwrite bool
	cmd := a.verb("import KEYSPACE", "Import keys and values written by `kv export`",
		"paceline kv import orders -f orders.jsonl\npaceline kv export orders | paceline kv import orders2", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			in := a.In
			if file != "-" {
				f, err := a.open(file)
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
			return a.importKeys(ctx, &importer{client: c, keyspace: args[0], input: nameOfInput(file), overwrite: overwrite}, in)
		})
	cmd.Flags().StringVarP(&file, "file", "f", "-", "file to import, or - for standard input")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "overwrite existing keys; by default they are skipped, so an import is safe to repeat")
	return a.live(cmd, keyspaceNames)
}

func (a *app) importKeys(ctx context.Context, m *importer, in io.Reader) error {
	if err := checkImport(ctx, in, m.input); err != nil {
		return err
	}
	entries, err := openImport(in, m.input)
	if err != nil {
		return err
	}

	told := time.Now()
	err = eachEntry(ctx, entries, func(e kvfile.Entry) error {
		if time.Since(told) > tellEvery && terminal(a.Err) {
			told = time.Now()
			showProgress(a.Err, "%s", m.progress())
		}
		return m.add(ctx, e)
	})
	_, isInputError := errors.AsType[*textfile.Error](err)
	if err == nil || isInputError { // the lines before a mistake or a cut are written, wherever a batch would end
		err = errors.Join(err, m.flush(ctx))
	}
	if terminal(a.Err) {
		showProgress(a.Err, "")
	}

	if err != nil {
		_, _ = printf(a.Err, "%s; fix the error and run the same command again to import the rest\n", m.progress())
		return err
	}
	m.printNotes(a.Err)
	return a.said("%s", m.progress())
}

func openImport(in io.Reader, name string) (*kvfile.Reader, error) {
	buffered := bufio.NewReader(in)
	head, _ := buffered.Peek(len(archive.Header)) // the import reports input that is short or unreadable
	if archive.HasHeader(head) {
		return nil, &usageError{text: "the input is a backup, not an export", hint: "use `paceline backup restore FILE --recovery-key-file recovery.key`"}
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

// checkImport reads a regular file ahead of the import, so that one with a mistake changes nothing. A pipe cannot be read twice.
func checkImport(ctx context.Context, in io.Reader, name string) error {
	file, isFile := in.(*os.File)
	if !isFile {
		return nil
	}
	info, statErr := file.Stat()
	start, seekErr := file.Seek(0, io.SeekCurrent)
	canReread := statErr == nil && seekErr == nil && info.Mode().IsRegular()
	if !canReread {
		return nil
	}

	entries, err := openImport(file, name)
	if err != nil {
		return err
	}
	err = eachEntry(ctx, entries, func(kvfile.Entry) error { return nil })
	if err != nil && !errors.Is(err, kvfile.ErrIncomplete) {
		return &usageError{text: err.Error(), hint: "nothing was imported"}
	}

	_, err = file.Seek(start, io.SeekStart)
	return err
}

// maxTrackedKeys bounds the memory of [duplicateKeys] to about 40 MB.
const maxTrackedKeys = 1_000_000

// duplicateKeys counts the keys that an input repeats. It only informs: no write depends on it.
type duplicateKeys struct {
	seed  maphash.Seed
	seen  map[uint64]struct{}
	count int
	first kvfile.Entry
}

func (d *duplicateKeys) add(e kvfile.Entry) {
	if d.seen == nil {
		d.seed = maphash.MakeSeed()
		d.seen = map[uint64]struct{}{}
	}

	hash := maphash.String(d.seed, e.Key)
	_, isSeen := d.seen[hash]
	switch {
	case isSeen && d.count == 0:
		d.first = e
		d.count++
	case isSeen:
		d.count++
	case len(d.seen) < maxTrackedKeys:
		d.seen[hash] = struct{}{}
	}
}

func (d *duplicateKeys) report(w io.Writer, name string, overwrite bool) {
	if d.count == 0 {
		return
	}

	count := format.Count(d.count, "duplicate key")
	if len(d.seen) == maxTrackedKeys {
		count = "at least " + count
	}
	outcome := "the later values were skipped; with --overwrite, the last value wins"
	if overwrite {
		outcome = "the last value of each was kept"
	}
	_, _ = printf(w, "note: %s has %s, first %.60q on line %d; %s\n", name, count, d.first.Key, d.first.Line, outcome)
}
