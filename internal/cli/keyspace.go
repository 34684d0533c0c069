package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

var keyspaceView = view[fsm.Keyspace]{
	name: func(k *fsm.Keyspace) string { return k.Name },
	columns: []column[fsm.Keyspace]{
		{title: "NAME", cell: func(k *fsm.Keyspace) string { return k.Name }},
		{title: "OWNERS", cell: func(k *fsm.Keyspace) string { return dash(k.Owners) }},
		{title: "STRATEGY", cell: func(k *fsm.Keyspace) string { return k.Strategy }},
		{title: "SHARDS", cell: func(k *fsm.Keyspace) string { return strconv.Itoa(k.Shards) }},
		{title: "REPLICAS", cell: func(k *fsm.Keyspace) string {
			if k.Owners != "" {
				return "-"
			}
			if k.InMemory {
				return fmt.Sprintf("%d in memory", k.Replicas)
			}
			if k.Multi() {
				return fmt.Sprintf("%d, all writable", k.Replicas)
			}
			return fmt.Sprintf("%d, at least %d in sync", k.Replicas, k.MinInSync)
		}},
		{title: "PLACEMENT", cell: func(k *fsm.Keyspace) string { return k.Placement }},
		{title: "FROZEN", cell: func(k *fsm.Keyspace) string { return strconv.FormatBool(k.Frozen) }},
		{title: "DATABASE", wide: true, cell: func(k *fsm.Keyspace) string {
			if k.Database == nil {
				return "-"
			}
			return strconv.Itoa(*k.Database)
		}},
		{title: "QUOTA", wide: true, cell: func(k *fsm.Keyspace) string { return limitText(k.Quota()) }},
		{title: "EVICTION", wide: true, cell: func(k *fsm.Keyspace) string { return dash(k.Eviction) }},
		{title: "RELEASE", wide: true, cell: func(k *fsm.Keyspace) string { return k.ReleaseTimeout.String() }},
		{title: "REVISION", wide: true, cell: func(k *fsm.Keyspace) string { return strconv.FormatUint(k.Revision, 10) }},
	},
}

func keyspaceCommand(a *app) *cobra.Command {
	r := resource[fsm.Keyspace]{app: a, kind: "keyspace", view: keyspaceView, names: []namer{keyspaceNames}, fields: keyspaceFields, preset: impliedRange}
	r.flagGroups = keyspaceFlagGroups
	update := r.update("paceline keyspace update orders --frozen\npaceline keyspace update orders --release-timeout 2m")

	r.after = func(_ context.Context, _ *client.Client, k *fsm.Keyspace) error { // an update keeps the layout
		a.printWarnings(k.Warnings())
		return nil
	}
	create := r.create("paceline keyspace create orders\n" +
		"paceline keyspace create cache --in-memory --replicas 1 --quota 512 --eviction allkeys-random\n" +
		"paceline keyspace create accounts --shards 1 --database 1\n" +
		"paceline keyspace create carts --replication multi\n" +
		"paceline keyspace create files --owners workers\n" +
		"paceline keyspace create regions --owners workers --splits h,p")
	return noun("keyspace", "Manage sharded keyspaces", create, update,
		keyspaceGet(a), keyspaceList(a), keyspaceDelete(a), keyspaceStatus(a), keyspaceLookup(a), keyspaceReshard(a), keyspaceRecover(a))
}

func keyspaceFields(cmd *cobra.Command) *fields {
	f := &fields{}
	f.text(cmd, "owners", "owners", "group whose instances own the shards and store the data (default: the nodes store it)")
	f.integer(cmd, "replicas", "replicas", "number of replicas per shard, 1 to 5 (default 3, or the number of nodes if fewer)")
	f.integer(cmd, "min-in-sync", "minInSync", "number of replicas that must have a write on disk (default: --replicas minus 1)")
	f.boolean(cmd, "in-memory", "inMemory", "keep data in memory only, like a cache; it is lost if all its replicas stop")
	f.integer(cmd, "quota", "quotaMiB", "memory for one copy of all keys and values, in MiB or with a unit; 0 for no quota (the default)")
	f.text(cmd, "eviction", "eviction", "with --in-memory, keys to delete when memory runs short: noeviction (the default), volatile-ttl (those that expire soonest) or allkeys-random")
	f.text(cmd, "replication", "replication", "replication mode: primary (one replica per shard accepts writes; the default) or multi (all do; the last write wins)")
	f.text(cmd, "strategy", "strategy", "sharding strategy: hash (the default), range or directory")
	f.integer(cmd, "shards", "shards", "number of shards, 1 to 16384; 1 makes every Redis transaction atomic (default 1024)")
	f.integer(cmd, "database", "database", "number by which Redis clients SELECT the keyspace, 1 to 255; 0 removes it (admins only)")
	cmd.Flags().StringSlice("splits", nil, "keys at which to split a range keyspace, in ascending order")
	f.tie(cmd, "splits", "splits", func(c *cobra.Command) (any, error) { return c.Flags().GetStringSlice("splits") })
	f.boolean(cmd, "numeric", "numeric", "compare range keys as integers")
	f.text(cmd, "placement", "placement", "shard placement: balanced (equal shard counts; the default) or ring (consistent hashing)")
	f.span(cmd, "release-timeout", "releaseTimeout", "how long an owner may take to release a shard that is moving (default 30s)")
	f.boolean(cmd, "frozen", "frozen", "only move a shard when its owner has terminated")
	for flag, words := range map[string][]string{"eviction": {fsm.NoEviction, fsm.EvictVolatileTTL, fsm.EvictAllKeysRandom}, "replication": {fsm.Primary, fsm.Multi}, "strategy": {fsm.ByHash, fsm.ByRange, fsm.ByDirectory}, "placement": {fsm.Balanced, fsm.Ring}} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	}
	return f
}

// impliedRange makes a description with splits one of a range keyspace.
func impliedRange(d document) {
	if _, has := d["splits"]; has && d["strategy"] == nil {
		d["strategy"] = fsm.ByRange
	}
}

func keyspaceGet(a *app) *cobra.Command {
	cmd := a.verb("get NAME", "Show a keyspace", "paceline keyspace get orders -o yaml", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			k, err := c.GetKeyspace(ctx, args[0])
			if err != nil {
				return err
			}
			return showOne(a, a.Out, keyspaceViewOf(k), k)
		})
	return a.live(cmd, keyspaceNames)
}

// keyspaceViewOf also shows the optional settings that a keyspace has.
func keyspaceViewOf(k *fsm.Keyspace) view[fsm.Keyspace] {
	isSet := map[string]bool{"DATABASE": k.Database != nil, "QUOTA": k.Quota() > 0, "EVICTION": k.Eviction != ""}

	v := keyspaceView
	v.columns = slices.Clone(v.columns)
	for n, c := range v.columns {
		if isSet[c.title] {
			v.columns[n].wide = false
		}
	}
	return v
}

func keyspaceList(a *app) *cobra.Command {
	return watchable(listAll(a, "list", "List keyspaces", "paceline keyspace list",
		keyspaceView, (*client.Client).ListKeyspaces))
}

func keyspaceDelete(a *app) *cobra.Command {
	var w writeFlags
	var yes bool
	cmd := a.verb("delete NAME", "Delete a keyspace and the data stored on nodes; data held by owner instances is not affected", "paceline keyspace delete orders --yes", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if k, err := c.GetKeyspace(ctx, args[0]); err != nil {
				return err
			} else if k.Owners == "" && !yes {
				return &usageError{text: "this deletes all data in keyspace " + k.Name, hint: "add --yes to confirm"}
			}
			if err := c.DeleteKeyspace(ctx, args[0], w.options()...); err != nil {
				return err
			}
			return a.said("keyspace %s deleted", args[0])
		})
	w.add(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm deleting the keyspace's data")
	return a.live(cmd, keyspaceNames)
}

var shardOwnerView = view[client.ShardOwner]{
	name: func(o *client.ShardOwner) string { return o.Instance },
	columns: []column[client.ShardOwner]{
		{title: "OWNER", cell: func(o *client.ShardOwner) string { return o.Instance }},
		{title: "NODE", cell: func(o *client.ShardOwner) string { return dash(o.Node) }},
		{title: "ADDRESS", cell: func(o *client.ShardOwner) string { return dash(o.Address) }},
		{title: "SHARDS", cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Shards) }},
		{title: "LEAVING", cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Leaving) }},
		{title: "INCOMING", cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Coming) }},
		{title: "PINNED", cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Pinned) }},
	},
}

var shardNodeView = view[client.ShardNode]{
	name: func(n *client.ShardNode) string { return n.Node },
	columns: []column[client.ShardNode]{
		{title: "NODE", cell: func(n *client.ShardNode) string { return n.Node }},
		{title: "LEADS", cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Leads) }},
		{title: "REPLICAS", cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Replicas) }},
		{title: "INCOMING", cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Coming) }},
	},
}

// multiNodeView shows nodes that all take writes.
var multiNodeView = view[client.ShardNode]{
	name: shardNodeView.name,
	columns: []column[client.ShardNode]{
		shardNodeView.columns[0], shardNodeView.columns[2], shardNodeView.columns[3],
		{title: "BEHIND", cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Behind) }},
	},
}

func keyspaceStatus(a *app) *cobra.Command {
	var again *bool
	cmd := a.verb("status NAME", "Show shard placement and moves in progress", "paceline keyspace status orders\npaceline keyspace status orders --watch", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return watch(ctx, a, *again, keyspaceStatusReader(c, args[0]), a.showKeyspaceStatus)
		})
	cmd.Long = `Show shard placement and moves in progress. If the nodes store the data, the columns count shards per node:
  LEADS     shards that the node leads and serves
  REPLICAS  shards for which it has every acknowledged write
  INCOMING  shards that it is still copying
  BEHIND    with --replication multi, shards for which it may be missing writes
MEMORY is what the keys of all keyspaces take on the node, and its limit (--store-memory).`
	again = watchFlag(cmd)
	return a.live(cmd, keyspaceNames)
}

// keyspaceStatusReader blocks only briefly while keys are being copied, because their number is not in the state.
func keyspaceStatusReader(c *client.Client, name string) func(context.Context, ...client.Option) (*client.KeyspaceStatus, error) {
	isResharding := false
	return func(ctx context.Context, opts ...client.Option) (*client.KeyspaceStatus, error) {
		if isResharding {
			opts = append(opts, client.WithFilter("wait", reshardLookEach.String()))
		}

		st, err := c.KeyspaceStatus(ctx, name, opts...)
		isResharding = err == nil && st.Reshard != nil && !st.Reshard.HasEnded()
		return st, err
	}
}

func (a *app) showKeyspaceStatus(w io.Writer, st *client.KeyspaceStatus) error {
	switch a.output {
	case "json", "yaml", "jsonl":
		return a.encodeLine(w, st)
	case "name":
	default:
		if st.Replicas > 0 {
			_, _ = printf(w, "%s: %s\n%s\n", st.Keyspace, placed(st), st.Explanation)
			a.showReshard(w, st.Reshard)
			nodes := shardNodeView
			if st.Replication == fsm.Multi {
				nodes = multiNodeView
			}
			if st.Usage != nil {
				_, _ = fmt.Fprintln(w, usageText(st.Usage))
				nodes.columns = append(slices.Clip(nodes.columns), memoryColumn)
			}
			return showRows(a, w, nodes, st.Nodes)
		}
		_, _ = printf(w, "%s: %s by %s; %d owned, %d moving, %d without an owner\n%s\n",
			st.Keyspace, format.Count(st.Shards, "shard"), st.Strategy, st.Owned, st.Releasing, st.Unowned, st.Explanation)
		a.showReshard(w, st.Reshard)
		if len(st.Owners) == 0 {
			return nil
		}
	}
	return showRows(a, w, shardOwnerView, st.Owners)
}

// placed counts the shards of a keyspace whose data the nodes keep.
func placed(st *client.KeyspaceStatus) string {
	all, lost := "", fmt.Sprintf(", %d without a leader", st.Leaderless)
	if st.Replication == fsm.Multi {
		all, lost = ", all writable", ""
	}
	return fmt.Sprintf("%s by %s on %s each%s; %d settled, %d moving, %d under-replicated%s",
		format.Count(st.Shards, "shard"), st.Strategy, format.Count(st.Replicas, "node"), all, st.Settled, st.Moving, st.Short, lost)
}

var shardView = view[fsm.ShardView]{
	name: func(s *fsm.ShardView) string { return strconv.Itoa(s.Shard) },
	columns: []column[fsm.ShardView]{
		{title: "SHARD", cell: func(s *fsm.ShardView) string { return strconv.Itoa(s.Shard) }},
		{title: "KEYS", cell: keysOf},
		{title: "STATE", cell: func(s *fsm.ShardView) string { return s.State }},
		{title: "OWNER", cell: func(s *fsm.ShardView) string { return dash(cmp.Or(s.Owner, s.Node)) }},
		{title: "ADDRESS", cell: func(s *fsm.ShardView) string { return dash(s.Address) }},
		{title: "NEXT", cell: func(s *fsm.ShardView) string { return dash(s.Next) }},
		{title: "PIN", cell: func(s *fsm.ShardView) string { return dash(s.Pin) }},
		{title: "NODE", wide: true, cell: func(s *fsm.ShardView) string { return dash(s.Node) }},
		{title: "EPOCH", wide: true, cell: func(s *fsm.ShardView) string { return strconv.FormatUint(s.Epoch, 10) }},
	},
}

// keysOf says which keys a shard has: "slots 0-15", or "h … p" for those from h to before p.
func keysOf(s *fsm.ShardView) string {
	if s.FirstSlot != nil && s.LastSlot != nil {
		return fmt.Sprintf("slots %d-%d", *s.FirstSlot, *s.LastSlot)
	}
	if s.From == "" && s.To == "" {
		return "all"
	}
	return strings.TrimSpace(s.From + " … " + s.To)
}

func keyspaceLookup(a *app) *cobra.Command {
	cmd := a.verb("lookup NAME KEY", "Look up a key's shard and owner", "paceline keyspace lookup orders alice", exactly(2),
		showing(a, shardView, func(ctx context.Context, c *client.Client, args []string) (*fsm.ShardView, error) {
			return c.LookupKey(ctx, args[0], args[1])
		}))
	return a.live(cmd, keyspaceNames)
}

func keyspaceRecover(a *app) *cobra.Command {
	var accept bool
	cmd := a.verb("recover NAME", "Recover shards that lost their replicas, using the newest remaining data",
		"paceline keyspace recover orders\npaceline keyspace recover orders --accept-loss", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			r, err := c.RecoverKeyspace(ctx, args[0], accept)
			if err != nil {
				return err
			}
			return a.said("recovered %s of keyspace %s%s", format.Count(r.Shards, "shard"), args[0], emptyShardsNote(r))
		})
	cmd.Flags().BoolVar(&accept, "accept-loss", false, "recover even if unreachable nodes may hold newer data; a shard without a surviving replica comes back EMPTY")
	return a.live(cmd, keyspaceNames)
}

const lostKeysAdvice = ". Restoring a backup deletes the surviving keys, so save them first with `paceline kv export`; " +
	"follow docs/troubleshooting.md#restore-lost-keys"

// emptyShardsNote says what a recovery has lost.
func emptyShardsNote(r *client.Recovered) string {
	switch {
	case r.Shards == 0:
		return ""
	case r.Empty == nil:
		return "; any shard without a surviving replica came back EMPTY" + lostKeysAdvice
	case *r.Empty == 0:
		return "; none came back empty"
	case r.Lost == nil:
		return fmt.Sprintf("; %d came back EMPTY, without data on any reachable node%s", *r.Empty, lostKeysAdvice)
	}

	note := ""
	if unused := *r.Empty - *r.Lost; unused > 0 {
		note = fmt.Sprintf("; %d had no keys on their surviving replicas", unused)
	}
	if *r.Lost == 0 {
		return note + "; a replica of every shard has survived"
	}
	return note + fmt.Sprintf("; %d came back EMPTY and may have lost data, because no up-to-date replica has survived%s", *r.Lost, lostKeysAdvice)
}

func shardCommand(a *app) *cobra.Command {
	var p pageFlags
	var again *bool
	var owner, top string
	var pinned bool
	list := a.verb("list KEYSPACE", "List a keyspace's shards and their owners", "paceline shard list orders\npaceline shard list orders --watch\npaceline shard list orders --top requests   # the busiest", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if top != "" {
				return a.topShards(ctx, c, args[0], top, p.limit)
			}
			read := pages(&p, func(ctx context.Context, opts ...client.Option) (*client.List[fsm.ShardView], error) {
				if owner != "" {
					opts = append(opts, client.WithFilter("owner", owner))
				}
				if pinned {
					opts = append(opts, client.WithFilter("pinned", "true"))
				}
				return c.ListShards(ctx, args[0], opts...)
			})
			return listing(ctx, a, *again, shardView, read)
		})
	list.Long = `List a keyspace's shards and their owners.

If the nodes store the data, a shard is settled (on its assigned nodes), moving (to other nodes),
short (under-replicated) or leaderless (no node can currently serve it).
If instances own the shards, a shard is owned, releasing (its owner must give it up) or unowned.

With --top, IDLE is the time since the last request; a dash if the present leader has had none.`
	list.Flags().StringVar(&owner, "owner", "", "only show shards owned by this instance")
	list.Flags().BoolVar(&pinned, "pinned", false, "only show pinned shards")
	list.Flags().StringVar(&top, "top", "", "show the top shards by requests (per second, over the last 10s), keys or bytes; only for data stored on nodes")
	p.add(list)
	again = watchFlag(list)
	return noun("shard", "Inspect and pin the shards of a keyspace", a.live(list, keyspaceNames), shardGet(a), shardPin(a), shardUnpin(a))
}

func shardGet(a *app) *cobra.Command {
	cmd := a.verb("get KEYSPACE SHARD", "Show a shard and its owner", "paceline shard get orders 17", exactly(2),
		showing(a, shardView, func(ctx context.Context, c *client.Client, args []string) (*fsm.ShardView, error) {
			n, err := shardNumber(args[0], args[1])
			if err != nil {
				return nil, err
			}
			return c.GetShard(ctx, args[0], n)
		}))
	return a.live(cmd, keyspaceNames, shardNumbers)
}

// topShards shows the greatest shards of a keyspace.
func (a *app) topShards(ctx context.Context, c *client.Client, keyspace, by string, limit int) error {
	if !slices.Contains([]string{"requests", "keys", "bytes"}, by) {
		return usagef("--top must be requests, keys or bytes, not %q", by)
	}
	load, err := c.KeyspaceLoad(ctx, keyspace, by, limit)
	if err != nil {
		return err
	}
	if a.forPrograms() {
		return a.encodeLine(a.Out, load)
	}
	v := view[client.ShardLoad]{
		name: func(l *client.ShardLoad) string { return strconv.Itoa(l.Shard) },
		columns: []column[client.ShardLoad]{
			{title: "SHARD", cell: func(l *client.ShardLoad) string { return strconv.Itoa(l.Shard) }},
			{title: "NODE", cell: func(l *client.ShardLoad) string { return l.Node }},
			{title: "KEYS", cell: func(l *client.ShardLoad) string { return strconv.Itoa(l.Keys) }},
			{title: "BYTES", cell: func(l *client.ShardLoad) string { return strconv.Itoa(l.Bytes) }},
			{title: "REQUESTS/S", cell: func(l *client.ShardLoad) string { return strconv.FormatFloat(l.Requests, 'f', 1, 64) }},
			{title: "IDLE", cell: func(l *client.ShardLoad) string { return a.age(l.Used) }},
		},
	}
	if err := showTable(a, a.Out, v, load.Shards); err != nil {
		return err
	}
	if len(load.Silent) > 0 {
		return a.said("no response from %s; shards there are not included", strings.Join(load.Silent, ", "))
	}
	return a.said("total: %s, %s, %.1f requests/s", format.Count(load.Keys, "key"), format.Count(load.Bytes, "byte"), load.Requests)
}
