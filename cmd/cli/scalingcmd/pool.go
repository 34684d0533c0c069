package scalingcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// poolWait is the time of a bare --wait: machines take minutes to come and go.
const poolWait = "15m"

var poolFlagGroups = []command.FlagGroup{
	{Title: "Machine", Flags: []string{"provider", "param", "cpu", "memory", "storage", "zone", "label", "price", "voters"}},
	{Title: "Size", Flags: []string{"min", "max", "spare-cpu", "spare-memory", "rate", "remove-after", "join-timeout", "suspended"}},
	{Title: "General", Flags: []string{"file", "wait", "if-revision", "idempotency-key"}},
}

// PoolCommand makes `paceline pool`.
func PoolCommand(env *command.Env) *cobra.Command {
	var wait time.Duration
	r := spec.Resource[fsm.NodePool]{Env: env, Kind: fsm.KindPool, View: poolSettingsView, Names: []command.Namer{poolNames}, FlagGroups: poolFlagGroups}
	r.Fields = func(cmd *cobra.Command) *spec.Fields {
		await.FlagVar(cmd, &wait, "the pool has its minimum of nodes, and none is joining or leaving")
		cmd.Flags().Lookup("wait").NoOptDefVal = poolWait
		return poolFields(cmd)
	}
	r.Await = func(ctx context.Context, c *client.Client, p *fsm.NodePool, index uint64) error {
		return awaitPool(ctx, env.Out, c, p.Name, wait, index)
	}

	create := r.Create("paceline pool create workers --provider command --min 0 --max 20 --cpu 4 --memory 8192 --zone a --zone b --price 0.02\n" +
		"paceline pool create gpu --provider command --max 2 --cpu 8 --memory 32Gi --label gpu=yes --param type=gx1")
	create.Long = `Create a node pool. The leader adds machines for instances and shards that lack capacity and would fit them.
It drains and deletes a machine whose work has fitted elsewhere for --remove-after.

The provider "command" runs the executable that the leader's --pool-command names, so start every voter
with that flag. Only admins can change pools.`

	update := r.Update("paceline pool update workers --max 40\npaceline pool update workers --min 3 --wait")
	list := command.WithLabels(command.ListAll(env, "list", "List node pools", "paceline pool list", poolView, (*client.Client).ListPools))

	return command.Noun("pool", "Manage node pools, which add and remove machines",
		create, update, command.WithWatch(list), poolGet(env), poolDelete(env), poolUndelete(env), poolDiscard(env),
		poolReadVerb(env, "show", "Show a node pool with its machines; -o wide adds recently deleted ones", describePool),
		poolReadVerb(env, "why", "Explain a node pool's size: its last decisions, and what it waits for", explainPool),
		suspensionVerb(env, "suspend", "Stop a node pool from adding and removing nodes", true),
		suspensionVerb(env, "resume", "Let a suspended node pool add and remove nodes again", false))
}

func poolFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	f.Text(cmd, "provider", "provider", "what creates the machines: command")
	f.Pairs(cmd, "param", "params", "value for the provider, such as a server type; not secret")
	f.Number(cmd, "cpu", "resources.cpu", "CPU cores that each node has for instances")
	f.Integer(cmd, "memory", "resources.memoryMiB", "memory that each node has for instances, in MiB or with a unit, such as 8Gi")
	f.Integer(cmd, "storage", "resources.storageGiB", "disk space that each node has for instances, in GiB or with a unit")
	f.List(cmd, "zone", "zones", "zone to create machines in (repeatable)")
	f.Pairs(cmd, "label", "labels", "label of each node")
	f.Number(cmd, "price", "price", "cost of one machine per hour, for paceline cost")
	f.Bool(cmd, "voters", "voters", "let the pool's nodes become Raft voters")

	f.Integer(cmd, "min", "min", "fewest nodes to keep")
	f.Integer(cmd, "max", "max", "most machines, including those that are being created or deleted")
	f.Number(cmd, "spare-cpu", "spare.cpu", "CPU cores to keep free, so that new instances need not wait for a machine")
	f.Integer(cmd, "spare-memory", "spare.memoryMiB", "memory to keep free, in MiB or with a unit")
	f.Integer(cmd, "rate", "rate", "most machines to request, and most to drain, in a minute (default 5)")
	f.Duration(cmd, "remove-after", "removeAfter", "how long a node must be unneeded before it is removed (default 10m)")
	f.Duration(cmd, "join-timeout", "joinTimeout", "how long a machine may take to join before it is deleted (default 10m)")
	f.Bool(cmd, "suspended", "suspended", "neither add nor remove nodes")

	command.CompleteWords(cmd, "provider", fsm.PoolProviderCommand)
	return f
}

var poolNames = command.ListedNames((*client.Client).ListPools, func(p *client.Pool) string { return p.Name })

// awaitPool waits until a pool's size is within its limits, and no node is joining or leaving.
func awaitPool(ctx context.Context, out *output.Printer, c *client.Client, name string, span time.Duration, index uint64) error {
	if span == 0 {
		return nil
	}

	isSettled := func(p *client.Pool) bool {
		n := p.Counts
		return n.Nodes >= p.Min && n.Nodes <= p.Max && n.Joining == 0 && n.Leaving == 0
	}
	return await.Until(ctx, out, span, index, command.ReaderOf(c.GetPool, name), isSettled, poolProgress)
}

func poolGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get NAME", "Show a node pool's settings", "paceline pool get workers -o yaml", command.Exactly(1),
		command.Showing(env.Out, poolSettingsView, func(ctx context.Context, c *client.Client, args []string) (*fsm.NodePool, error) {
			p, err := c.GetPool(ctx, args[0])
			if err != nil {
				return nil, err
			}
			return &p.NodePool, nil
		}))
	return env.Complete(cmd, poolNames)
}

// suspensionVerb makes `pool suspend` or `pool resume`.
func suspensionVerb(env *command.Env, verb, short string, suspended bool) *cobra.Command {
	var w command.WriteFlags
	cmd := env.Verb(verb+" NAME", short, "paceline pool "+verb+" workers", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			p, err := c.PatchPool(ctx, args[0], map[string]bool{"suspended": suspended}, w.Options()...)
			switch {
			case err != nil:
				return err
			case !env.Out.ForPeople():
				return output.Show(env.Out, poolSettingsView, p)
			case suspended:
				return env.Out.Say("pool %s is suspended; its nodes keep running", args[0])
			}
			return env.Out.Say("pool %s is resumed", args[0])
		})
	w.Add(cmd)
	return env.Complete(cmd, poolNames)
}

func poolDelete(env *command.Env) *cobra.Command {
	var w command.WriteFlags
	var wait *time.Duration
	cmd := env.Verb("delete NAME", "Delete a node pool: drain its nodes and delete their machines", "paceline pool delete workers --wait", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			if err := c.DeletePool(ctx, args[0], append(w.Options(), client.Capture(&meta))...); err != nil {
				return err
			}
			return awaitPoolDeleted(ctx, env.Out, c, args[0], *wait, meta.Index)
		})
	cmd.Long = cmd.Short + `.

The pool exists until its last machine is gone. A node stays while it has a volume, a protected instance,
or an instance or a shard that no other node can take; "paceline pool why" names these.
Until then, "paceline pool undelete" cancels the deletion.`
	w.Add(cmd)
	wait = await.Flag(cmd, "its last machine is deleted")
	cmd.Flags().Lookup("wait").NoOptDefVal = poolWait
	return env.Complete(cmd, poolNames)
}

// awaitPoolDeleted waits up to span until a pool is gone. If span is 0, it only reports whether the pool is gone already.
func awaitPoolDeleted(ctx context.Context, out *output.Printer, c *client.Client, name string, span time.Duration, index uint64) error {
	var err error
	if span == 0 {
		_, err = c.GetPool(ctx, name, command.Strong)
	} else {
		err = await.Until(ctx, out, span, index, command.ReaderOf(c.GetPool, name), func(*client.Pool) bool { return false }, poolProgress)
	}

	switch {
	case client.CodeOf(err) == fsm.NotFound:
		return out.Say("pool %s deleted", name)
	case span == 0:
		return out.Say("pool %s is being deleted; see: paceline pool why %s", name, name)
	}
	return err
}

func poolUndelete(env *command.Env) *cobra.Command {
	cmd := env.Verb("undelete NAME", "Cancel the deletion of a node pool, and undrain its nodes", "paceline pool undelete workers", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.UndeletePool(ctx, args[0]); err != nil {
				return err
			}
			return env.Out.Say("pool %s is kept", args[0])
		})
	cmd.Long = cmd.Short + `.

Machines that are already being deleted still go; the pool replaces them if it needs them.
A pool whose last machine is gone no longer exists: create it again.`
	return env.Complete(cmd, poolNames)
}

func poolDiscard(env *command.Env) *cobra.Command {
	var wait *time.Duration
	cmd := env.Verb("discard POOL MACHINE", "Delete a machine whose node is down, with all data on it", "paceline pool discard workers workers-c4n8tq-7k2m9x", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			if err := c.DiscardPoolMachine(ctx, args[0], args[1], client.Capture(&meta)); err != nil {
				return err
			}
			if *wait == 0 {
				return env.Out.Say("machine %s is being deleted", args[1])
			}

			isGone := func(p *client.Pool) bool { return machineState(p, args[1]) == fsm.PoolMachineDeleted }
			progress := func(p *client.Pool) string { return fmt.Sprintf("machine %s is %s", args[1], machineState(p, args[1])) }
			err := await.Until(ctx, env.Out, *wait, meta.Index, command.ReaderOf(c.GetPool, args[0]), isGone, progress)
			if command.IgnoreNotFound(err) != nil { // a deleted pool ends with its last machine
				return err
			}
			return env.Out.Say("machine %s deleted", args[1])
		})
	cmd.Long = cmd.Short + `.

A pool keeps such a machine while it may hold the only copy of some data, or while several nodes are down.
Discard it only if it will not come back: its shard replicas are lost. Abandon its volumes first.`
	wait = await.Flag(cmd, "the machine is deleted")
	cmd.Flags().Lookup("wait").NoOptDefVal = poolWait
	return env.Complete(cmd, poolNames, machineIDs)
}

// machineState returns the state of a pool's machine. One that is no longer recorded was deleted.
func machineState(p *client.Pool, id string) fsm.PoolMachineState {
	for _, m := range p.Machines {
		if m.ID == id {
			return m.State
		}
	}
	return fsm.PoolMachineDeleted
}

func machineIDs(ctx context.Context, c *client.Client, args []string) (ids []string, err error) {
	p, err := c.GetPool(ctx, args[0])
	if err != nil {
		return nil, err
	}

	for _, m := range p.Machines {
		if m.State != fsm.PoolMachineDeleted {
			ids = append(ids, m.ID)
		}
	}
	return ids, nil
}
