package keyspacecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const shardPinHelp = `Pin a shard of a keyspace with owners to a healthy instance, whose ID may be shortened. SHARD is a number or a name.

The present owner releases the shard as in any other move. The pin ends when the instance drains or terminates, when
a reshard switches, and when a snapshot is restored. To keep the instance at a scale-in, use paceline instance protect.`

func shardPin(env *command.Env) *cobra.Command {
	var cmd *cobra.Command
	var wait *time.Duration
	cmd = env.Verb("pin KEYSPACE SHARD INSTANCE", "Pin a shard to an instance", "paceline shard pin orders 17 Q2XK4M --wait", command.Exactly(3),
		func(ctx context.Context, c *client.Client, args []string) error {
			n, layout, err := findShard(ctx, c, args[0], args[1])
			if err != nil {
				return err
			}
			instance, err := command.WholeID(ctx, c, args[2])
			if err != nil {
				return err
			}

			var meta client.Meta
			opts := append(generationCondition(cmd, layout), client.Capture(&meta))
			shard, err := c.PinShard(ctx, args[0], n, client.PinRequest{Instance: instance}, opts...)
			if err == nil && *wait > 0 {
				shard, err = awaitHandover(ctx, env.Out, c, shard, *wait, meta.Index)
			}
			if err != nil {
				return err
			}
			return output.Show(env.Out, shardView, shard)
		})
	cmd.Long = shardPinHelp

	addGenerationFlag(cmd)
	wait = await.Flag(cmd, "the instance owns the shard")
	return env.Complete(cmd, keyspaceNames, shardNumbers, command.InstanceIDs)
}

// awaitHandover returns a shard once the instance that it was pinned to owns it.
func awaitHandover(ctx context.Context, out *output.Printer, c *client.Client, pinned *fsm.ShardView, limit time.Duration, index uint64) (*fsm.ShardView, error) {
	var last *fsm.ShardView
	read := func(ctx context.Context, opts ...client.Option) (*fsm.ShardView, error) {
		return c.GetShard(ctx, pinned.Keyspace, pinned.Shard, opts...)
	}
	isOver := func(s *fsm.ShardView) bool {
		last = s
		return s.Owner == pinned.Pin || s.Pin != pinned.Pin
	}
	progress := func(s *fsm.ShardView) string {
		return fmt.Sprintf("shard %d has not been handed over to instance %s yet", s.Shard, pinned.Pin)
	}
	if err := await.Until(ctx, out, limit, index, read, isOver, progress); err != nil {
		return nil, err
	}

	if last.Pin != pinned.Pin {
		return nil, fsm.Errorf(fsm.Conflict, "shard", strconv.Itoa(last.Shard), "is no longer pinned to instance %s", pinned.Pin).
			WithHint("the instance is stopping, the keyspace was resharded, or the pin was changed; see `paceline events`")
	}
	return last, nil
}

func shardUnpin(env *command.Env) *cobra.Command {
	var cmd *cobra.Command
	cmd = env.Verb("unpin KEYSPACE SHARD", "Remove a shard's pin, so that it is placed like any other", "paceline shard unpin orders 17", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			n, layout, err := findShard(ctx, c, args[0], args[1])
			if err != nil {
				return err
			}

			if err := c.UnpinShard(ctx, args[0], n, generationCondition(cmd, layout)...); err != nil {
				return err
			}
			return env.Out.Say("shard %d of keyspace %s is unpinned", n, args[0])
		})

	addGenerationFlag(cmd)
	return env.Complete(cmd, keyspaceNames, shardNumbers)
}

// findShard returns the number of a shard that is typed as a number or a name. For a name, it also returns the
// condition that the keyspace has not been resharded since.
func findShard(ctx context.Context, c *client.Client, keyspace, typed string) (n int, layout []client.Option, err error) {
	if n, err := strconv.Atoi(typed); err == nil {
		return n, nil, nil
	}

	k, err := c.GetKeyspace(ctx, keyspace, client.WithConsistency(client.Strong))
	if err != nil {
		return 0, nil, err
	}
	n, isName := k.ShardNames[typed]
	if !isName {
		return 0, nil, &exit.UsageError{
			Text: fmt.Sprintf("the shard must be a number or a shard's name, not %q", typed),
			Hint: "to find a key's shard: paceline keyspace lookup " + keyspace + " KEY",
		}
	}
	return n, []client.Option{client.IfGeneration(k.Generation)}, nil
}

// shardNamesField adds the flag --shard-name.
func shardNamesField(cmd *cobra.Command, f *spec.Fields) {
	const flag = "shard-name"
	cmd.Flags().StringSlice(flag, nil, "names of the shards of a range or directory keyspace, as NAME=SHARD; in an update, NAME= removes a name")
	f.Tie(cmd, flag, "shardNames", func(c *cobra.Command) (any, error) {
		pairs, err := c.Flags().GetStringSlice(flag)
		names := map[string]any{}
		for _, pair := range pairs {
			name, number, isPair := strings.Cut(pair, "=")
			if _, isRepeated := names[name]; isRepeated {
				return nil, fmt.Errorf("--%s has the name %q twice", flag, name)
			}

			n, err := strconv.Atoi(number)
			switch {
			case err == nil:
				names[name] = n
			case isPair && number == "" && c.Name() == "update":
				names[name] = nil // a merge patch removes it
			default:
				return nil, fmt.Errorf("--%s must be NAME=SHARD, such as eu=1, not %q", flag, pair)
			}
		}
		return names, err
	})
}

func addGenerationFlag(cmd *cobra.Command) {
	cmd.Flags().Uint64("if-generation", 0, "fail unless the keyspace has this generation, which is 0 until a reshard renumbers its shards")
}

// generationCondition returns the condition of --if-generation, or a default without that flag.
func generationCondition(cmd *cobra.Command, otherwise []client.Option) []client.Option {
	if !cmd.Flags().Changed("if-generation") {
		return otherwise
	}

	generation, _ := cmd.Flags().GetUint64("if-generation")
	return []client.Option{client.IfGeneration(generation)}
}

func shardNumbers(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.ListShards(ctx, args[0], client.WithLimit(command.CompletionLimit))
	return command.NamesOf(l, err, shardView.Name)
}

var shardView = output.NewView([]output.Column[fsm.ShardView]{
	{Title: "SHARD", Cell: func(s *fsm.ShardView) string { return strconv.Itoa(s.Shard) }},
	{Title: "KEYS", Cell: keysOf},
	{Title: "STATE", Cell: func(s *fsm.ShardView) string { return s.State }},
	{Title: "OWNER", Cell: func(s *fsm.ShardView) string { return output.Dash(cmp.Or(s.Owner, s.Node)) }},
	{Title: "ADDRESS", Cell: func(s *fsm.ShardView) string { return output.Dash(s.Address) }},
	{Title: "NEXT", Cell: func(s *fsm.ShardView) string { return output.Dash(s.Next) }},
	{Title: "PIN", Cell: func(s *fsm.ShardView) string { return output.Dash(s.Pin) }},
	{Title: "NAME", Cell: func(s *fsm.ShardView) string { return output.Dash(s.Name) }},
	{Title: "NODE", Wide: true, Cell: func(s *fsm.ShardView) string { return output.Dash(s.Node) }},
	{Title: "EPOCH", Wide: true, Cell: func(s *fsm.ShardView) string { return strconv.FormatUint(s.Epoch, 10) }},
})

// keysOf describes a shard's keys: "slots 0-15", or "h … p" for the keys from h up to but not including p.
func keysOf(s *fsm.ShardView) string {
	if s.FirstSlot != nil && s.LastSlot != nil {
		return fmt.Sprintf("slots %d-%d", *s.FirstSlot, *s.LastSlot)
	}
	if s.From == "" && s.To == "" {
		return "all"
	}
	return strings.TrimSpace(s.From + " … " + s.To)
}

// ShardCommand makes `paceline shard`.
func ShardCommand(env *command.Env) *cobra.Command {
	var p command.PageFlags
	var watch *bool
	var owner, top string
	var pinned bool
	list := env.Verb("list KEYSPACE", "List a keyspace's shards and their owners", "paceline shard list orders\npaceline shard list orders --watch\npaceline shard list orders --top requests   # the busiest", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if top != "" {
				return topShards(ctx, env.Out, c, args[0], top, p.Limit)
			}
			read := command.Pages(&p, func(ctx context.Context, opts ...client.Option) (*client.List[fsm.ShardView], error) {
				opts = append(opts, client.WithFilter("owner", owner))
				if pinned {
					opts = append(opts, client.WithFilter("pinned", "true"))
				}
				return c.ListShards(ctx, args[0], opts...)
			})
			return command.WatchList(ctx, env.Out, *watch, shardView, read)
		})
	list.Long = `List a keyspace's shards and their owners.

If the nodes store the data, a shard is settled (on its assigned nodes), moving (to other nodes),
short (under-replicated) or leaderless (no node can currently serve it).
If instances own the shards, a shard is owned, releasing (its owner must give it up) or unowned.

With --top, IDLE is the time since the last request; a dash if the present leader has had none.
If instances own the shards, only requests are known: the proxies count them if the group routes by the keyspace.`
	list.Flags().StringVar(&owner, "owner", "", "only show shards owned by this instance")
	list.Flags().BoolVar(&pinned, "pinned", false, "only show pinned shards")
	list.Flags().StringVar(&top, "top", "", "show the top shards by requests (per second, over the last 10s), keys or bytes")
	p.Add(list)
	watch = command.WatchFlag(list)
	return command.Noun("shard", "Inspect and pin the shards of a keyspace", env.Complete(list, keyspaceNames), shardGet(env), shardPin(env), shardUnpin(env))
}

func shardGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get KEYSPACE SHARD", "Show a shard and its owner", "paceline shard get orders 17", command.Exactly(2),
		command.Showing(env.Out, shardView, func(ctx context.Context, c *client.Client, args []string) (*fsm.ShardView, error) {
			n, _, err := findShard(ctx, c, args[0], args[1])
			if err != nil {
				return nil, err
			}
			return c.GetShard(ctx, args[0], n)
		}))
	return env.Complete(cmd, keyspaceNames, shardNumbers)
}

// topShards shows the shards of a keyspace with the most requests, keys or bytes.
func topShards(ctx context.Context, out *output.Printer, c *client.Client, keyspace, by string, limit int) error {
	if !slices.Contains([]string{"requests", "keys", "bytes"}, by) {
		return exit.Usagef("--top must be requests, keys or bytes, not %q", by)
	}
	load, err := c.KeyspaceLoad(ctx, keyspace, by, limit)
	if err != nil {
		return err
	}
	if out.ForPrograms() {
		return out.Encode(load)
	}
	k, err := c.GetKeyspace(ctx, keyspace)
	if err != nil {
		return err
	}
	if k.HasOwners() {
		return topOwnedShards(out, load)
	}

	v := output.NewView([]output.Column[client.ShardLoad]{
		{Title: "SHARD", Cell: numberAndName},
		{Title: "NODE", Cell: func(l *client.ShardLoad) string { return l.Node }},
		{Title: "KEYS", Cell: func(l *client.ShardLoad) string { return strconv.Itoa(l.Keys) }},
		{Title: "BYTES", Cell: func(l *client.ShardLoad) string { return strconv.Itoa(l.Bytes) }},
		{Title: "REQUESTS/S", Cell: func(l *client.ShardLoad) string { return strconv.FormatFloat(l.Requests, 'f', 1, 64) }},
		{Title: "IDLE", Cell: func(l *client.ShardLoad) string { return out.Age(l.Used) }},
	})
	if err := output.WriteTable(out, out.Stdout, v, load.Shards); err != nil {
		return err
	}
	if len(load.Silent) > 0 {
		return out.Say("no response from %s; shards there are not included", strings.Join(load.Silent, ", "))
	}
	return out.Say("total: %s, %s, %.1f requests/s", format.Count(load.Keys, "key"), format.Count(load.Bytes, "byte"), load.Requests)
}

// topOwnedShards shows the busiest shards of a keyspace with owners.
func topOwnedShards(out *output.Printer, load *client.KeyspaceLoad) error {
	v := output.NewView([]output.Column[client.ShardLoad]{
		{Title: "SHARD", Cell: numberAndName},
		{Title: "OWNER", Cell: func(l *client.ShardLoad) string { return output.Dash(l.Owner) }},
		{Title: "NODE", Cell: func(l *client.ShardLoad) string { return output.Dash(l.Node) }},
		{Title: "REQUESTS/S", Cell: func(l *client.ShardLoad) string { return strconv.FormatFloat(l.Requests, 'f', 1, 64) }},
		{Title: "SHARE", Cell: func(l *client.ShardLoad) string { return fmt.Sprintf("%.0f%%", 100*l.Requests/load.Requests) }},
	})
	if err := output.WriteTable(out, out.Stdout, v, load.Shards); err != nil {
		return err
	}

	if len(load.Silent) > 0 {
		return out.Say("total: %.1f requests/s; no counts from %s, so requests received there are not included", load.Requests, strings.Join(load.Silent, ", "))
	}
	return out.Say("total: %.1f requests/s", load.Requests)
}

func numberAndName(l *client.ShardLoad) string {
	if l.Name == "" {
		return strconv.Itoa(l.Shard)
	}
	return fmt.Sprintf("%d (%s)", l.Shard, l.Name)
}
