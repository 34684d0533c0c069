package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// tellEvery is the time between two reports of progress.
const tellEvery = time.Second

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
			out := bufio.NewWriter(a.dataOut())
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
		return fmt.Errorf("skipped %s: keys that are not valid UTF-8 can only be read with a Redis client", format.Count(x.skipped, "key"))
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

		item := client.ExportedKey{KeyValue: v}
		if v.KeyBase64 != "" {
			item.Key = ""
			item.BinaryKey = []byte(exactKey(&v))
		}
		if strings.ContainsRune(item.Key, utf8.RuneError) { // a client of Redis has made it, and an older node cannot list it
			if _, _, err := x.client.GetKey(ctx, x.keyspace, v.Key); client.CodeOf(err) == fsm.NotFound {
				x.skipped++
				continue
			}
		}
		if err := x.write(item); err != nil {
			return err
		}
	}
	return nil
}
