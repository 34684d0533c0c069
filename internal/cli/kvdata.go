package cli

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/backup/archive"
)

const (
	importWriters = 32
	// importPause is the time before a write that has failed is made again, and importPatience how long that goes on.
	importPause    = 200 * time.Millisecond
	importPatience = time.Minute
	tellEvery      = time.Second
)

// exportLine is a line of an export: a key with its value, or a mark.
type exportLine struct {
	client.ExportedKey
	exportMark
}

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

func kvExport(a *app) *cobra.Command {
	var prefix string
	cmd := a.verb("export KEYSPACE", "Export keys and values as JSON lines for `kv import`, each shard at one moment",
		"paceline kv export orders > orders.jsonl\npaceline kv export orders | paceline kv import orders2", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			out := bufio.NewWriter(a.Out)
			x := exporter{client: c, keyspace: args[0], prefix: prefix, lines: json.NewEncoder(out)}
			return errors.Join(x.run(ctx, a.Err), out.Flush())
		})
	cmd.Flags().StringVar(&prefix, "prefix", "", "only export keys with this prefix")
	return a.live(cmd, keyspaceNames)
}

// exporter writes the lines of an export.
type exporter struct {
	client           *client.Client
	keyspace, prefix string
	lines            *json.Encoder
	keys, skipped    int
}

func (x *exporter) write(v client.ExportedKey) error {
	x.keys++
	return x.lines.Encode(v)
}

func (x *exporter) run(ctx context.Context, warnings io.Writer) error {
	if err := x.lines.Encode(exportMark{Export: exportBegin}); err != nil {
		return err
	}

	err := x.client.ExportKeys(ctx, x.keyspace, x.prefix, x.write)
	code := client.CodeOf(err)
	if x.keys == 0 && (code == fsm.NotOffered || code == fsm.NotFound) { // an older node does not know the path
		err = x.list(ctx)
		if err == nil {
			_, _ = fmt.Fprintln(warnings, "note: until every node is upgraded, an export does not take each shard at one moment")
		}
	}
	if err != nil {
		return err
	}

	if err := x.lines.Encode(exportMark{exportEnd, x.keys}); err != nil {
		return err
	}
	if x.skipped > 0 {
		return fmt.Errorf("skipped %s: keys that are not valid UTF-8 can only be read with a Redis client", amount(x.skipped, "key"))
	}
	return nil
}

// list exports page by page, as older clusters allow.
func (x *exporter) list(ctx context.Context) error {
	read := func(ctx context.Context, opts ...client.Option) (*client.List[client.KeyValue], error) {
		return x.client.ListKeys(ctx, x.keyspace, x.prefix, opts...)
	}

	for v, err := range client.Pages(ctx, read, client.WithLimit(maxPage)) {
		if err != nil {
			return err
		}
		if strings.ContainsRune(v.Key, utf8.RuneError) { // a client of Redis has made it, and JSON cannot have it
			if _, _, err := x.client.GetKey(ctx, x.keyspace, v.Key); client.CodeOf(err) == fsm.NotFound {
				x.skipped++
				continue
			}
		}
		if err := x.write(client.ExportedKey{KeyValue: v}); err != nil {
			return err
		}
	}
	return nil
}

func kvImport(a *app) *cobra.Command {
	var file string
	var overwrite bool
	cmd := a.verb("import KEYSPACE", "Import keys and values written by `kv export`",
		"paceline kv import orders -f orders.jsonl\npaceline kv export orders | paceline kv import orders2", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			in, err := a.open(file)
			if err != nil {
				return err
			}
			defer func() { _ = in.Close() }()
			if _, err := c.GetKeyspace(ctx, args[0]); err != nil {
				return err
			}

			lines := bufio.NewReader(in)
			head, _ := lines.Peek(len(archive.Header)) // the import reports input that is short or unreadable
			if archive.HasHeader(head) {
				return &usageError{text: "the input is a backup, not an export", hint: "use `paceline backup restore FILE --recovery-key-file recovery.key`"}
			}

			m := importer{client: c, keyspace: args[0], overwrite: overwrite}
			if err := m.run(ctx, a, lines); err != nil {
				_, _ = fmt.Fprintf(a.Err, "%s; fix the error and run the same command again to import the rest\n", m.progress())
				return err
			}
			return a.said("%s", m.progress())
		})
	cmd.Flags().StringVarP(&file, "file", "f", "-", "file to import, or - for standard input")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "overwrite existing keys; by default they are skipped, so an import is safe to repeat")
	return a.live(cmd, keyspaceNames)
}

// importer writes values that were exported.
type importer struct {
	client                  *client.Client
	keyspace                string
	overwrite               bool
	written, there, expired atomic.Int64
}

func (m *importer) progress() string {
	return fmt.Sprintf("wrote %s to %s (%d already existed, %d expired)", amount(int(m.written.Load()), "key"), m.keyspace, m.there.Load(), m.expired.Load())
}

// run writes all lines, each key by the same writer, so that the last line of a key counts.
func (m *importer) run(ctx context.Context, a *app, in io.Reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	writers := make([]chan client.KeyValue, importWriters)
	for n := range writers {
		writers[n] = make(chan client.KeyValue, 16)
		wg.Go(func() {
			for v := range writers[n] {
				if err := m.write(ctx, v); err != nil {
					cancel(fmt.Errorf("cannot write key %q: %w", v.Key, err))
				}
			}
		})
	}
	told := time.Now()
	err := eachLine(in, func(v client.KeyValue) error {
		if terminal(a.Err) && time.Since(told) > tellEvery {
			told = time.Now()
			_, _ = fmt.Fprintf(a.Err, "\r\x1b[K%s", m.progress())
		}
		h := fnv.New32a()
		_, _ = h.Write([]byte(v.Key))
		select {
		case writers[h.Sum32()%importWriters] <- v:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
	for _, w := range writers {
		close(w)
	}
	wg.Wait()
	if terminal(a.Err) {
		_, _ = fmt.Fprint(a.Err, "\r\x1b[K")
	}
	if err == nil {
		err = context.Cause(ctx)
	}
	return err
}

// eachLine decodes the lines of an export, and fails if some are missing. Lines without marks are of an earlier version, or
// made by hand.
func eachLine(in io.Reader, take func(client.KeyValue) error) error {
	d := json.NewDecoder(in)
	begun, keys := false, 0
	for n := 1; ; n++ {
		var v exportLine
		switch err := d.Decode(&v); {
		case errors.Is(err, io.EOF) && !begun && n > 1:
			return nil
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return usagef("the input is truncated after %s; export the keyspace again", amount(keys, "key"))
		case err != nil:
			return usagef("line %d is not in the format of `paceline kv export`: %v", n, err)
		case v.Export == exportBegin:
			begun = true
			continue
		case v.Export == exportEnd && v.Keys != keys:
			return usagef("the input has %s, but the export had %d; export the keyspace again", amount(keys, "key"), v.Keys)
		case v.Export == exportEnd:
			begun, keys = false, 0
			continue
		case len(v.BinaryKey) > 0:
			v.Key = string(v.BinaryKey)
		case v.Key == "":
			return usagef("line %d has no key", n)
		}
		if err := take(v.KeyValue); err != nil {
			return err
		}
		keys++
	}
}

// write writes one value. What is not certain is written again: a key that exists then stays as it is.
func (m *importer) write(ctx context.Context, v client.KeyValue) error {
	value := []byte(v.Value)
	if v.Base64 != "" {
		var err error
		if value, err = base64.StdEncoding.DecodeString(v.Base64); err != nil {
			return fmt.Errorf("invalid base64 value: %w", err)
		}
	}
	var opts []client.Option
	if !m.overwrite {
		opts = append(opts, client.IfAbsent())
	}

	key := v.Key
	if !utf8.ValidString(key) {
		key = base64.RawURLEncoding.EncodeToString([]byte(key))
		opts = append(opts, client.WithFilter("keyEncoding", "base64url"))
	}

	for began := time.Now(); ; {
		ttl := time.Duration(0)
		if !v.ExpiresAt.IsZero() {
			if ttl = time.Until(v.ExpiresAt); ttl <= 0 {
				m.expired.Add(1)
				return nil
			}
		}
		_, err := m.client.PutKey(ctx, m.keyspace, key, value, ttl, opts...)
		switch client.CodeOf(err) {
		case "":
			m.written.Add(1)
			return nil
		case fsm.StaleRevision:
			m.there.Add(1)
			return nil
		case fsm.NoLeader, fsm.Unavailable, fsm.UnknownOutcome, client.CodeUnreachable, client.CodeTimeout:
			if time.Since(began) < importPatience && async.Sleep(ctx, importPause) {
				continue
			}
		}
		return err
	}
}
