package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// poolWait is the time of a bare --wait: machines take minutes to come and go.
const poolWait = "15m"

var poolFlagGroups = []FlagGroup{
	{"Machine", []string{"provider", "param", "cpu", "memory", "storage", "zone", "label", "price", "voters"}},
	{"Size", []string{"min", "max", "spare-cpu", "spare-memory", "rate", "remove-after", "join-timeout", "suspended"}},
	{"General", []string{"file", "wait", "if-revision", "idempotency-key"}},
}

func poolCommand(a *app) *cobra.Command {
	var wait time.Duration
	r := resource[fsm.NodePool]{app: a, kind: fsm.KindPool, view: poolSettingsView, names: []namer{poolNames}, flagGroups: poolFlagGroups}
	r.fields = func(cmd *cobra.Command) *fields {
		waitFlagInto(cmd, &wait, "the pool has its minimum of nodes, and none is joining or leaving")
		cmd.Flags().Lookup("wait").NoOptDefVal = poolWait
		return poolFields(cmd)
	}
	r.await = func(ctx context.Context, c *client.Client, p *fsm.NodePool, index uint64) error {
		return a.awaitPool(ctx, c, p.Name, wait, index)
	}

	create := r.create("paceline pool create workers --provider command --min 0 --max 20 --cpu 4 --memory 8192 --zone a --zone b --price 0.02\n" +
		"paceline pool create gpu --provider command --max 2 --cpu 8 --memory 32Gi --label gpu=yes --param type=gx1")
	create.Long = `Create a node pool. The leader adds machines for instances and shards that lack capacity and would fit them.
It drains and deletes a machine whose work has fitted elsewhere for --remove-after.

The provider "command" runs the executable that the leader's --pool-command names, so start every voter
with that flag. Only admins can change pools.`

	update := r.update("paceline pool update workers --max 40\npaceline pool update workers --min 3 --wait")
	list := labelled(listAll(a, "list", "List node pools", "paceline pool list", poolView, (*client.Client).ListPools))

	return noun("pool", "Manage node pools, which add and remove machines",
		create, update, watchable(list), poolGet(a), poolShow(a), poolWhy(a), poolSuspend(a), poolResume(a), poolDelete(a), poolUndelete(a), poolDiscard(a))
}

func poolFields(cmd *cobra.Command) *fields {
	f := &fields{}
	f.text(cmd, "provider", "provider", "what creates the machines: command")
	f.pairs(cmd, "param", "params", "value for the provider, such as a server type; not secret")
	f.number(cmd, "cpu", "resources.cpu", "CPU cores that each node has for instances")
	f.integer(cmd, "memory", "resources.memoryMiB", "memory that each node has for instances, in MiB or with a unit, such as 8Gi")
	f.integer(cmd, "storage", "resources.storageGiB", "disk space that each node has for instances, in GiB or with a unit")
	f.list(cmd, "zone", "zones", "zone to create machines in (repeatable)")
	f.pairs(cmd, "label", "labels", "label of each node")
	f.number(cmd, "price", "price", "cost of one machine per hour, for paceline cost")
	f.boolean(cmd, "voters", "voters", "let the pool's nodes become Raft voters")

	f.integer(cmd, "min", "min", "fewest nodes to keep")
	f.integer(cmd, "max", "max", "most machines, including those that are being created or deleted")
	f.number(cmd, "spare-cpu", "spare.cpu", "CPU cores to keep free, so that new instances need not wait for a machine")
	f.integer(cmd, "spare-memory", "spare.memoryMiB", "memory to keep free, in MiB or with a unit")
	f.integer(cmd, "rate", "rate", "most machines to request in a minute (default 5)")
	f.span(cmd, "remove-after", "removeAfter", "how long a node must be unneeded before it is removed (default 10m)")
	f.span(cmd, "join-timeout", "joinTimeout", "how long a machine may take to join before it is deleted (default 10m)")
	f.boolean(cmd, "suspended", "suspended", "neither add nor remove nodes")

	_ = cmd.RegisterFlagCompletionFunc("provider", cobra.FixedCompletions([]string{fsm.PoolProviderCommand}, cobra.ShellCompDirectiveNoFileComp))
	return f
}

func poolNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListPools(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(p *client.Pool) string { return p.Name })
}

// awaitPool waits until a pool is within its limits and at rest.
func (a *app) awaitPool(ctx context.Context, c *client.Client, name string, span time.Duration, index uint64) error {
	if span == 0 {
		return nil
	}

	isSettled := func(p *client.Pool) bool {
		n := p.Counts
		return n.Nodes >= p.Min && n.Nodes <= p.Max && n.Joining == 0 && n.Leaving == 0
	}
	return await(ctx, a, span, index, readerOf(c.GetPool, name), isSettled, poolProgress)
}

func poolGet(a *app) *cobra.Command {
	cmd := a.verb("get NAME", "Show a node pool's settings", "paceline pool get workers -o yaml", exactly(1),
		showing(a, poolSettingsView, func(ctx context.Context, c *client.Client, args []string) (*fsm.NodePool, error) {
			p, err := c.GetPool(ctx, args[0])
			if err != nil {
				return nil, err
			}
			return &p.NodePool, nil
		}))
	return a.live(cmd, poolNames)
}

func poolSuspend(a *app) *cobra.Command {
	return poolSwitch(a, "suspend", "Stop a node pool from adding and removing nodes", true)
}

func poolResume(a *app) *cobra.Command {
	return poolSwitch(a, "resume", "Let a suspended node pool add and remove nodes again", false)
}

func poolSwitch(a *app, verb, short string, suspended bool) *cobra.Command {
	var w writeFlags
	cmd := a.verb(verb+" NAME", short, "paceline pool "+verb+" workers", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			p, err := c.PatchPool(ctx, args[0], map[string]bool{"suspended": suspended}, w.options()...)
			switch {
			case err != nil:
				return err
			case !a.human():
				return showOne(a, a.Out, poolSettingsView, p)
			case suspended:
				return a.said("pool %s is suspended; its nodes keep running", args[0])
			}
			return a.said("pool %s is resumed", args[0])
		})
	w.add(cmd)
	return a.live(cmd, poolNames)
}

func poolDelete(a *app) *cobra.Command {
	var w writeFlags
	var wait *time.Duration
	cmd := a.verb("delete NAME", "Delete a node pool: drain its nodes and delete their machines", "paceline pool delete workers --wait", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			if err := c.DeletePool(ctx, args[0], append(w.options(), client.Capture(&meta))...); err != nil {
				return err
			}
			return a.awaitPoolDeleted(ctx, c, args[0], *wait, meta.Index)
		})
	cmd.Long = cmd.Short + `.

The pool exists until its last machine is gone. A node stays while it has a volume, a protected instance,
or an instance or a shard that no other node can take; "paceline pool why" names these.
Until then, "paceline pool undelete" cancels the deletion.`
	w.add(cmd)
	wait = waitFlag(cmd, "its last machine is deleted")
	cmd.Flags().Lookup("wait").NoOptDefVal = poolWait
	return a.live(cmd, poolNames)
}

// awaitPoolDeleted reports what has become of a deleted pool, at once if span is 0.
func (a *app) awaitPoolDeleted(ctx context.Context, c *client.Client, name string, span time.Duration, index uint64) error {
	var err error
	if span == 0 {
		_, err = c.GetPool(ctx, name, strong)
	} else {
		err = await(ctx, a, span, index, readerOf(c.GetPool, name), func(*client.Pool) bool { return false }, poolProgress)
	}

	switch {
	case client.CodeOf(err) == fsm.NotFound:
		return a.said("pool %s deleted", name)
	case span == 0:
		return a.said("pool %s is being deleted; see: paceline pool why %s", name, name)
	}
	return err
}

func poolUndelete(a *app) *cobra.Command {
	cmd := a.verb("undelete NAME", "Cancel the deletion of a node pool, and undrain its nodes", "paceline pool undelete workers", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.UndeletePool(ctx, args[0]); err != nil {
				return err
			}
			return a.said("pool %s is kept", args[0])
		})
	cmd.Long = cmd.Short + `.

Machines that are already being deleted still go; the pool replaces them if it needs them.
A pool whose last machine is gone no longer exists: create it again.`
	return a.live(cmd, poolNames)
}

func poolDiscard(a *app) *cobra.Command {
	var wait *time.Duration
	cmd := a.verb("discard POOL MACHINE", "Delete a machine whose node is down, with all data on it", "paceline pool discard workers workers-c4n8tq-7k2m9x", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			if err := c.DiscardPoolMachine(ctx, args[0], args[1], client.Capture(&meta)); err != nil {
				return err
			}
			if *wait == 0 {
				return a.said("machine %s is being deleted", args[1])
			}

			isGone := func(p *client.Pool) bool { return machineState(p, args[1]) == fsm.PoolMachineDeleted }
			progress := func(p *client.Pool) string { return fmt.Sprintf("machine %s is %s", args[1], machineState(p, args[1])) }
			err := await(ctx, a, *wait, meta.Index, readerOf(c.GetPool, args[0]), isGone, progress)
			if err != nil && client.CodeOf(err) != fsm.NotFound { // a deleted pool ends with its last machine
				return err
			}
			return a.said("machine %s deleted", args[1])
		})
	cmd.Long = cmd.Short + `.

A pool keeps such a machine while it may hold the only copy of some data, or while several nodes are down.
Discard it only if it will not come back: its shard replicas are lost. Abandon its volumes first.`
	wait = waitFlag(cmd, "the machine is deleted")
	cmd.Flags().Lookup("wait").NoOptDefVal = poolWait
	return a.live(cmd, poolNames, machineIDs)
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
