// Package keyspacecmd has the commands keyspace, shard, kv, durable and job.
package keyspacecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

var keyspaceView = output.NewView([]output.Column[fsm.Keyspace]{
	{Title: "NAME", Cell: func(k *fsm.Keyspace) string { return k.Name }},
	{Title: "OWNERS", Cell: func(k *fsm.Keyspace) string { return output.Dash(k.Owners) }},
	{Title: "STRATEGY", Cell: func(k *fsm.Keyspace) string { return k.Strategy }},
	{Title: "SHARDS", Cell: func(k *fsm.Keyspace) string { return strconv.Itoa(k.Shards) }},
	{Title: "REPLICAS", Cell: func(k *fsm.Keyspace) string {
		if k.HasOwners() {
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
	{Title: "PLACEMENT", Cell: func(k *fsm.Keyspace) string { return k.Placement }},
	{Title: "FROZEN", Cell: func(k *fsm.Keyspace) string { return strconv.FormatBool(k.Frozen) }},
	{Title: "DATABASE", Wide: true, Cell: func(k *fsm.Keyspace) string {
		if k.Database == nil {
			return "-"
		}
		return strconv.Itoa(*k.Database)
	}},
	{Title: "TRANSACTIONS", Wide: true, Cell: func(k *fsm.Keyspace) string {
		if !k.ServesRedis() {
			return "-"
		}
		return cmp.Or(k.Transactions, fsm.PerShard)
	}},
	{Title: "QUOTA", Wide: true, Cell: func(k *fsm.Keyspace) string { return limitText(k.Quota()) }},
	{Title: "EVICTION", Wide: true, Cell: func(k *fsm.Keyspace) string { return output.Dash(k.Eviction) }},
	{Title: "ALARMS", Wide: true, Cell: func(k *fsm.Keyspace) string {
		if k.AlarmsPaused {
			return "paused"
		}
		return "-"
	}},
	{Title: "RELEASE", Wide: true, Cell: func(k *fsm.Keyspace) string { return k.ReleaseTimeout.String() }},
	{Title: "REVISION", Wide: true, Cell: func(k *fsm.Keyspace) string { return strconv.FormatUint(k.Revision, 10) }},
})

// Command makes `paceline keyspace`.
func Command(env *command.Env) *cobra.Command {
	r := spec.Resource[fsm.Keyspace]{Env: env, Kind: "keyspace", View: keyspaceView, Names: []command.Namer{keyspaceNames}, Fields: keyspaceFields, Preset: setImpliedStrategy}
	r.FlagGroups = keyspaceFlagGroups
	update := r.Update("paceline keyspace update orders --frozen\npaceline keyspace update orders --release-timeout 2m\n" +
		"paceline keyspace update default --transactions atomic\npaceline keyspace update auction-data --alarms-paused=false")

	r.After = func(_ context.Context, _ *output.Printer, _ *client.Client, k *fsm.Keyspace) error { // set after Update, because an update keeps the layout
		env.Out.Warn(k.Warnings())
		return nil
	}
	create := r.Create("paceline keyspace create orders\n" +
		"paceline keyspace create cache --in-memory --replicas 1 --quota 512 --eviction allkeys-random\n" +
		"paceline keyspace create accounts --database 1\n" +
		"paceline keyspace create pages --shards 64 --transactions per-shard\n" +
		"paceline keyspace create carts --replication multi\n" +
		"paceline keyspace create files --owners workers\n" +
		"paceline keyspace create regions --owners workers --splits eu,us --shard-name asia=0,eu=1,us=2")
	return command.Noun("keyspace", "Manage sharded keyspaces", create, update,
		keyspaceGet(env), keyspaceList(env), keyspaceDelete(env), keyspaceStatus(env), keyspaceLookup(env), keyspaceReshard(env), keyspaceRecover(env), keyspaceSalvage(env))
}

func keyspaceFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	f.Text(cmd, "owners", "owners", "group whose instances own the shards and store the data (default: the nodes store it)")
	f.Integer(cmd, "replicas", "replicas", "number of replicas per shard, 1 to 5 (default 3, or the number of nodes if fewer)")
	f.Integer(cmd, "min-in-sync", "minInSync", "number of replicas that must have a write on disk (default: --replicas minus 1)")
	f.Bool(cmd, "in-memory", "inMemory", "keep data in memory only, like a cache; it is lost if all its replicas stop")
	f.Integer(cmd, "quota", "quotaMiB", "limit for the size of one copy of all keys and values, in MiB or with a unit; 0 for no quota (the default)")
	f.Text(cmd, "eviction", "eviction", "with --in-memory, keys to delete when memory runs short: noeviction (the default), volatile-ttl (those that expire soonest) or allkeys-random")
	f.Text(cmd, "replication", "replication", "replication mode: primary (one replica per shard accepts writes; the default) or multi (all do; the last write wins)")
	f.Text(cmd, "strategy", "strategy", "sharding strategy: hash (the default), range or directory")
	f.Integer(cmd, "shards", "shards", "number of shards, 1 to 16384 (default 1024; 1 for the keyspace default, and with --database)")
	f.Text(cmd, "transactions", "transactions", "Redis MULTI and MSET across shards: atomic (refuse them; the default for new keyspaces) or per-shard (run each shard's part separately)")
	f.Integer(cmd, "database", "database", "number by which Redis clients SELECT the keyspace, 1 to 255; 0 removes it (admins only)")
	cmd.Flags().StringSlice("splits", nil, "keys at which to split a range keyspace, in ascending order")
	f.Tie(cmd, "splits", "splits", func(c *cobra.Command) (any, error) { return c.Flags().GetStringSlice("splits") })
	shardNamesField(cmd, f)
	f.Bool(cmd, "numeric", "numeric", "compare range keys as integers")
	f.Text(cmd, "placement", "placement", "shard placement: balanced (equal shard counts; the default), ring (consistent hashing) or load (similar request rates; for owners that route by shard, and the default for durable keys)")
	f.Duration(cmd, "release-timeout", "releaseTimeout", "how long an owner may take to release a shard that is moving (default 30s); for durable keys, the time for requests in flight (default 200ms)")
	f.Bool(cmd, "frozen", "frozen", "only move a shard when its owner has terminated")
	f.Bool(cmd, "alarms-paused", "alarmsPaused", "in the keyspace GROUP-data, pause the alarms, messages and tasks of durable keys; --alarms-paused=false runs the overdue ones")
	command.CompleteWords(cmd, "eviction", fsm.NoEviction, fsm.EvictVolatileTTL, fsm.EvictAllKeysRandom)
	command.CompleteWords(cmd, "replication", fsm.Primary, fsm.Multi)
	command.CompleteWords(cmd, "transactions", fsm.Atomic, fsm.PerShard)
	command.CompleteWords(cmd, "strategy", fsm.ByHash, fsm.ByRange, fsm.ByDirectory)
	command.CompleteWords(cmd, "placement", fsm.Balanced, fsm.Ring, fsm.ByLoad)
	return f
}

// setImpliedStrategy sets the strategy range in a description that has splits and names no strategy.
func setImpliedStrategy(d spec.Document) {
	if _, has := d["splits"]; has && d["strategy"] == nil {
		d["strategy"] = fsm.ByRange
	}
}

func keyspaceGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get NAME", "Show a keyspace", "paceline keyspace get orders -o yaml", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			k, err := c.GetKeyspace(ctx, args[0])
			if err != nil {
				return err
			}
			return output.Show(env.Out, keyspaceViewOf(k), k)
		})
	return env.Complete(cmd, keyspaceNames)
}

// keyspaceViewOf returns keyspaceView, with the wide columns made visible for the optional settings that k has.
func keyspaceViewOf(k *fsm.Keyspace) output.View[fsm.Keyspace] {
	isSet := map[string]bool{
		"DATABASE": k.Database != nil, "TRANSACTIONS": k.ServesRedis(), "QUOTA": k.Quota() > 0, "EVICTION": k.Eviction != "", "ALARMS": k.AlarmsPaused,
	}

	v := keyspaceView
	v.Columns = slices.Clone(v.Columns)
	for n, c := range v.Columns {
		if isSet[c.Title] {
			v.Columns[n].Wide = false
		}
	}
	return v
}

func keyspaceList(env *command.Env) *cobra.Command {
	var usage map[string]client.KeyspaceMemory
	v := keyspaceView
	v.Columns = append(slices.Clone(v.Columns), output.Column[fsm.Keyspace]{
		Title: "MEMORY", When: func() bool { return len(usage) > 0 },
		Cell: func(k *fsm.Keyspace) string { return limitText(usage[k.Name].Bytes - usage[k.Name].DiskOnlyBytes) },
	}, output.Column[fsm.Keyspace]{
		Title: "DISK-ONLY", When: func() bool { return slices.ContainsFunc(slices.Collect(maps.Values(usage)), hasDiskOnly) },
		Cell: func(k *fsm.Keyspace) string { return limitText(usage[k.Name].DiskOnlyBytes) },
	})

	list := func(c *client.Client, ctx context.Context, opts ...client.Option) (*client.List[fsm.Keyspace], error) {
		keyspaces, err := c.ListKeyspaces(ctx, opts...)
		if err == nil && env.Out.ForPeople() {
			usage = usageOfKeyspaces(ctx, c)
		}
		return keyspaces, err
	}
	return command.WithWatch(command.ListAll(env, "list", "List keyspaces, with the memory that one copy of each takes", "paceline keyspace list", v, list))
}

func hasDiskOnly(k client.KeyspaceMemory) bool { return k.DiskOnlyBytes > 0 }

// usageOfKeyspaces returns the sizes of the keyspaces that have keys. It ignores errors, because a list is useful without them.
func usageOfKeyspaces(ctx context.Context, c *client.Client) map[string]client.KeyspaceMemory {
	usage := map[string]client.KeyspaceMemory{}
	for row, err := range client.Pages(ctx, c.ListKeyspaceUsage, client.WithLimit(command.MaxPage), client.Once()) {
		if err == nil && row.Bytes > 0 {
			usage[row.Keyspace] = row
		}
	}
	return usage
}

func keyspaceDelete(env *command.Env) *cobra.Command {
	var w command.WriteFlags
	var yes, force bool
	cmd := env.Verb("delete NAME", "Delete a keyspace and the data stored on nodes; data held by owner instances is not affected", "paceline keyspace delete orders --yes", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			k, err := c.GetKeyspace(ctx, args[0])
			if err != nil {
				return err
			}
			if k.IsStored() && !yes {
				return &exit.UsageError{Text: "this deletes all data in keyspace " + k.Name, Hint: "add --yes to confirm"}
			}

			options := w.Options()
			if force {
				options = append(options, client.WithForce())
			}
			if err := c.DeleteKeyspace(ctx, args[0], options...); err != nil {
				return err
			}
			return env.Out.Say("keyspace %s deleted", args[0])
		})
	w.Add(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm deleting the keyspace's data")
	cmd.Flags().BoolVar(&force, "force", false, "delete the data of durable keys although they exchange messages with another group")
	return env.Complete(cmd, keyspaceNames)
}

var shardOwnerView = output.NewView([]output.Column[client.ShardOwner]{
	{Title: "OWNER", Cell: func(o *client.ShardOwner) string { return o.Instance }},
	{Title: "NODE", Cell: func(o *client.ShardOwner) string { return output.Dash(o.Node) }},
	{Title: "ADDRESS", Cell: func(o *client.ShardOwner) string { return output.Dash(o.Address) }},
	{Title: "SHARDS", Cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Shards) }},
	{Title: "LEAVING", Cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Leaving) }},
	{Title: "INCOMING", Cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Coming) }},
	{Title: "PINNED", Cell: func(o *client.ShardOwner) string { return strconv.Itoa(o.Pinned) }},
})

var shardNodeView = output.NewView([]output.Column[client.ShardNode]{
	{Title: "NODE", Cell: func(n *client.ShardNode) string { return n.Node }},
	{Title: "LEADS", Cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Leads) }},
	{Title: "REPLICAS", Cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Replicas) }},
	{Title: "INCOMING", Cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Coming) }},
})

// multiNodeView shows the nodes of a keyspace in which every replica accepts writes.
var multiNodeView = output.View[client.ShardNode]{
	Name: shardNodeView.Name,
	Columns: []output.Column[client.ShardNode]{
		shardNodeView.Columns[0], shardNodeView.Columns[2], shardNodeView.Columns[3],
		{Title: "BEHIND", Cell: func(n *client.ShardNode) string { return strconv.Itoa(n.Behind) }},
	},
}

func keyspaceStatus(env *command.Env) *cobra.Command {
	var watch *bool
	cmd := env.Verb("status NAME", "Show shard placement and moves in progress", "paceline keyspace status orders\npaceline keyspace status orders --watch", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return command.Watch(ctx, env.Out, *watch, keyspaceStatusReader(c, args[0]), func(w io.Writer, st *client.KeyspaceStatus) error {
				return showKeyspaceStatus(env.Out, w, st)
			})
		})
	cmd.Long = `Show shard placement and moves in progress. If the nodes store the data, the columns count shards per node:
  LEADS     shards that the node leads and serves
  REPLICAS  shards for which it has every acknowledged write
  INCOMING  shards that it is still copying
  BEHIND    with --replication multi, shards for which it may be missing writes
MEMORY is what the keys of all keyspaces take on the node, and its limit (--store-memory).
DISK is the same for its disk, and is shown if the keyspace has large values of durable keys, which take no memory.`
	watch = command.WatchFlag(cmd)
	return env.Complete(cmd, keyspaceNames)
}

// keyspaceStatusReader returns a reader of a keyspace's status. During a reshard it blocks only briefly, because the number of
// copied keys changes without a change of the cluster's state.
func keyspaceStatusReader(c *client.Client, name string) func(context.Context, ...client.Option) (*client.KeyspaceStatus, error) {
	isResharding := false
	return func(ctx context.Context, opts ...client.Option) (*client.KeyspaceStatus, error) {
		if isResharding {
			opts = append(opts, client.WithFilter("wait", reshardPoll.String()))
		}

		st, err := c.KeyspaceStatus(ctx, name, opts...)
		isResharding = err == nil && st.Reshard != nil && !st.Reshard.HasEnded()
		return st, err
	}
}

func showKeyspaceStatus(out *output.Printer, w io.Writer, st *client.KeyspaceStatus) error {
	switch out.Format {
	case "json", "yaml", "jsonl":
		return out.EncodeTo(w, st)
	case "name": // only the owners, below
	default:
		if st.Replicas > 0 { // the nodes store the data
			_, _ = output.Printf(w, "%s: %s\n%s\n", st.Keyspace, describePlacement(st), st.Explanation)
			ShowReshard(out, w, st.Reshard)
			showNamedShards(w, st.Named)
			nodes := shardNodeView
			if st.Replication == fsm.Multi {
				nodes = multiNodeView
			}
			if st.Usage != nil {
				_, _ = fmt.Fprintln(w, UsageText(st.Usage))
				nodes.Columns = append(slices.Clip(nodes.Columns), memoryColumn)
				if st.Usage.DiskOnlyBytes > 0 {
					nodes.Columns = append(nodes.Columns, diskColumn)
				}
			}
			return output.WriteRows(out, w, nodes, st.Nodes)
		}
		_, _ = output.Printf(w, "%s: %s by %s; %d owned, %d moving, %d without an owner\n%s\n",
			st.Keyspace, format.Count(st.Shards, "shard"), st.Strategy, st.Owned, st.Releasing, st.Unowned, st.Explanation)
		ShowReshard(out, w, st.Reshard)
		showNamedShards(w, st.Named)
		if len(st.Owners) == 0 {
			return nil
		}
	}
	return output.WriteRows(out, w, shardOwnerView, st.Owners)
}

func showNamedShards(w io.Writer, shards []fsm.ShardView) {
	for _, s := range shards {
		place := ""
		if holder := cmp.Or(s.Owner, s.Node); holder != "" {
			place = ", on " + holder
		}
		_, _ = output.Printf(w, "shard %d (%s): %s%s\n", s.Shard, s.Name, s.State, place)
	}
}

// describePlacement summarizes the shards of a keyspace that the nodes store: how many are settled, moving or short of replicas.
func describePlacement(st *client.KeyspaceStatus) string {
	writable, leaderless := "", fmt.Sprintf(", %d without a leader", st.Leaderless)
	if st.Replication == fsm.Multi {
		writable, leaderless = ", all writable", ""
	}
	return fmt.Sprintf("%s by %s on %s each%s; %d settled, %d moving, %d under-replicated%s",
		format.Count(st.Shards, "shard"), st.Strategy, format.Count(st.Replicas, "node"), writable, st.Settled, st.Moving, st.Short, leaderless)
}

func keyspaceLookup(env *command.Env) *cobra.Command {
	cmd := env.Verb("lookup NAME KEY", "Look up a key's shard and owner", "paceline keyspace lookup orders alice", command.Exactly(2),
		command.Showing(env.Out, shardView, func(ctx context.Context, c *client.Client, args []string) (*fsm.ShardView, error) {
			return c.LookupKey(ctx, args[0], args[1])
		}))
	return env.Complete(cmd, keyspaceNames)
}

func keyspaceRecover(env *command.Env) *cobra.Command {
	var accept bool
	cmd := env.Verb("recover NAME", "Recover shards that lost their replicas, using the newest remaining data",
		"paceline keyspace recover orders\npaceline keyspace recover orders --accept-loss", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			r, err := c.RecoverKeyspace(ctx, args[0], accept)
			if err != nil {
				return err
			}
			return env.Out.Say("recovered %s of keyspace %s%s", format.Count(r.Shards, "shard"), args[0], EmptyShardsNote(r))
		})
	cmd.Flags().BoolVar(&accept, "accept-loss", false, "recover even if unreachable nodes may hold newer data; a shard without a surviving replica comes back EMPTY")
	return env.Complete(cmd, keyspaceNames)
}

var lostKeysAdvice = output.WithDocsCommand(". Restoring a backup deletes the surviving keys, so first read " +
	"docs/troubleshooting.md#restore-lost-keys")

// EmptyShardsNote returns the end of the sentence about a recovery, which reports the shards that came back empty.
func EmptyShardsNote(r *client.Recovered) string {
	switch {
	case r.Shards == 0 || r.Empty == nil || r.Lost == nil:
		return ""
	case *r.Empty == 0:
		return "; none came back empty"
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

var (
	memoryColumn = output.Column[client.ShardNode]{Title: "MEMORY", Cell: func(n *client.ShardNode) string { return useText(n.MemoryBytes, n.MemoryLimitBytes) }}
	diskColumn   = output.Column[client.ShardNode]{Title: "DISK", Cell: func(n *client.ShardNode) string { return useText(n.DiskBytes, n.DiskLimitBytes) }}
)

// useText is a size, with its share of a limit unless that is 0.
func useText(bytes, limit int64) string {
	if limit == 0 {
		return limitText(bytes)
	}
	return shareText(bytes, limit)
}

// limitText is a size, or a dash for none.
func limitText(bytes int64) string {
	if bytes == 0 {
		return "-"
	}
	return format.Bytes(bytes)
}

func shareText(bytes, limit int64) string {
	return fmt.Sprintf("%s of %s (%d%%)", format.Bytes(bytes), format.Bytes(limit), bytes*100/limit)
}

// UsageText is a line such as "20 keys, 1.0 MiB of 2.0 MiB (50%) quota; 3 writes refused".
func UsageText(u *client.KeyspaceUsage) string {
	memory := format.Bytes(u.Bytes)
	cause := "for lack of memory"
	if u.QuotaBytes > 0 {
		memory = shareText(u.Bytes, u.QuotaBytes) + " quota"
		cause = "at the quota or a node's memory limit" // one counter has both
	}
	if u.DiskOnlyBytes > 0 {
		memory += ", of which " + format.Bytes(u.DiskOnlyBytes) + " are on disk only"
		cause = "at a quota, or at the limit of a node's memory or disk"
	}

	parts := []string{format.Count(int(u.Keys), "key") + ", " + memory}
	if u.OverdueReceiptBytes > 0 {
		parts = append(parts, format.Bytes(u.OverdueReceiptBytes)+" more in overdue receipts")
	}
	if u.Eviction != fsm.NoEviction {
		parts = append(parts, fmt.Sprintf("%s evicted (%s)", format.Count(int(u.Evicted), "key"), u.Eviction))
	}
	if u.Refused > 0 {
		parts = append(parts, format.Count(int(u.Refused), "write")+" refused "+cause)
	}
	if len(u.Silent) > 0 {
		parts = append(parts, "not counted: shards led by "+strings.Join(u.Silent, ", "))
	}
	return strings.Join(parts, "; ")
}

var keyspaceNames = command.ListedNames((*client.Client).ListKeyspaces, func(k *fsm.Keyspace) string { return k.Name })

var keyspaceFlagGroups = []command.FlagGroup{
	{Title: "Sharding", Flags: []string{"shards", "strategy", "splits", "numeric", "shard-name", "transactions", "placement", "frozen"}},
	{Title: "Storage", Flags: []string{"replicas", "min-in-sync", "replication", "in-memory", "quota", "eviction", "database", "alarms-paused"}},
	{Title: "Owner", Flags: []string{"owners", "release-timeout"}},
	spec.GeneralFlags,
}

// NoteKeptDurableKeys says that the data of a deleted group stays, if it has any. The deletion has succeeded either way.
func NoteKeptDurableKeys(ctx context.Context, out *output.Printer, c *client.Client, group string) {
	k, err := c.GetKeyspace(ctx, fsm.DurableDataName(group))
	if err == nil && k.Durable == group {
		out.Notef("note: the durable keys of group %s are kept, and a new group of that name can adopt them; to delete them: paceline keyspace delete %s", group, k.Name)
	}
}
