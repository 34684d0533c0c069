package durablecmd

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// indexFlags are those of `durable index`.
type indexFlags struct {
	selected           client.IndexRange
	isReverse, isCount bool
	sum                string
	pages              command.PageFlags
}

func durableIndex(env *command.Env) *cobra.Command {
	var f indexFlags
	var cmd *cobra.Command
	cmd = env.Verb("index GROUP [INDEX]", "List, count or add up the entries of an index, or list a group's indexes",
		"paceline durable index bookings\n"+
			`paceline durable index bookings by-user --prefix '["ann"]' --reverse`+"\n"+
			`paceline durable index bookings by-day --from '["2027-01"]' --before '["2027-02"]' --sum price`, command.Args(cobra.RangeArgs(1, 2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) == 1 {
				return f.listIndexes(ctx, env.Out, cmd, c, args[0])
			}

			f.selected.Index = args[1]
			if f.isCount || cmd.Flags().Changed("sum") {
				return f.count(ctx, env.Out, cmd, c, args[0])
			}
			return command.WatchList(ctx, env.Out, false, indexEntryView(env.Out, false),
				command.Pages(&f.pages, func(ctx context.Context, opts ...client.Option) (*client.List[client.IndexEntry], error) {
					return c.ListIndexEntries(ctx, args[0], f.selected, f.isReverse, opts...)
				}))
		})
	cmd.Long = cmd.Short + `.

It reads an index as a turn does, and fails unless it can read every shard. An index exists while it has entries.
The table shortens long bodies; -o wide and -o json show them in full. -o name prints the key of each entry.`

	cmd.Flags().StringVar(&f.selected.Prefix, "prefix", "", "only entries whose at begins with this JSON `list`")
	cmd.Flags().StringVar(&f.selected.From, "from", "", "only entries from this JSON `list` on, which begins with the prefix")
	cmd.Flags().StringVar(&f.selected.Before, "before", "", "only entries before this JSON `list`, which begins with the prefix")
	cmd.Flags().BoolVar(&f.isReverse, "reverse", false, "begin with the last entry")
	cmd.Flags().BoolVar(&f.isCount, "count", false, "only print the number of entries")
	cmd.Flags().StringVar(&f.sum, "sum", "", "only print the sum of this `field` of the entries' bodies")
	f.pages.Add(cmd)
	return env.Complete(cmd, durableGroupNames, durableIndexNames)
}

func (f *indexFlags) listIndexes(ctx context.Context, out *output.Printer, cmd *cobra.Command, c *client.Client, group string) error {
	if flag := command.FirstGiven(cmd, "prefix", "from", "before", "reverse", "count", "sum"); flag != "" {
		return exit.Usagef("missing argument: INDEX, which --%s requires", flag)
	}

	view := output.NewView([]output.Column[client.DurableIndex]{
		{Title: "INDEX", Cell: func(i *client.DurableIndex) string { return i.Name }},
		{Title: "ENTRIES", Cell: func(i *client.DurableIndex) string { return strconv.Itoa(i.Entries) }},
	})
	return command.WatchList(ctx, out, false, view, command.Pages(&f.pages, func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableIndex], error) {
		return c.ListDurableIndexes(ctx, group, opts...)
	}))
}

func (f *indexFlags) count(ctx context.Context, out *output.Printer, cmd *cobra.Command, c *client.Client, group string) error {
	if flag := command.FirstGiven(cmd, "limit", "cursor", "all"); flag != "" {
		return exit.Usagef("--count and --sum have no pages, so they cannot be combined with --%s", flag)
	}
	if cmd.Flags().Changed("sum") && f.sum == "" {
		return exit.Usagef("--sum needs the name of a field")
	}

	counted, err := c.CountIndexEntries(ctx, group, f.selected, f.sum)
	if err != nil {
		return err
	}

	number := cmp.Or(counted.Sum, strconv.Itoa(counted.Count))
	return out.Report(out.Stdout, counted, number, number+"\n")
}

// indexEntryView shows the entries of one index with their keys, or those of one key with their indexes.
func indexEntryView(out *output.Printer, isOfKey bool) output.View[client.IndexEntry] {
	keyOf := func(e *client.IndexEntry) string { return output.ExactKey(e.Key, e.KeyBase64) }
	shown := func(text string) string { return abbreviateJSON(text, out.Format == "wide") }
	first := output.Column[client.IndexEntry]{Title: "KEY", Cell: func(e *client.IndexEntry) string { return output.Abbreviate(keyOf(e)) }}
	if isOfKey {
		first = output.Column[client.IndexEntry]{Title: "INDEX", Cell: func(e *client.IndexEntry) string { return e.Index }}
	}

	return output.View[client.IndexEntry]{
		Name: keyOf,
		Columns: []output.Column[client.IndexEntry]{
			first,
			{Title: "AT", Cell: func(e *client.IndexEntry) string { return shown(e.At) }},
			{Title: "BODY", IsOptional: true, Cell: func(e *client.IndexEntry) string { return shown(e.JSON) }},
		},
	}
}

// durableIndexNames completes the first indexes of a group.
func durableIndexNames(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	indexes, err := c.ListDurableIndexes(ctx, args[0])
	return command.NamesOf(indexes, err, func(i *client.DurableIndex) string { return i.Name })
}
