package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func nodeView(a *app) view[fsm.Node] { return nodeViewWith(a, false) }

// runsInternal says whether a node may run instances of internal services.
func runsInternal(n *fsm.Node) string {
	switch {
	case n.PrivateInstances == nil:
		return "-"
	case *n.PrivateInstances:
		return "allowed"
	}
	return "refused"
}

// nodeViewWith shows the listeners of a node also without -o wide, if listeners is set.
func nodeViewWith(a *app, listeners bool) view[fsm.Node] {
	return view[fsm.Node]{
		name: func(n *fsm.Node) string { return n.Name },
		columns: []column[fsm.Node]{
			{title: "NODE", cell: func(n *fsm.Node) string { return n.Name }},
			{title: "ZONE", cell: func(n *fsm.Node) string { return dash(n.Zone) }},
			{title: "STATE", cell: func(n *fsm.Node) string { return stateWithDrain(string(n.State), n.Drained()) }},
			{title: "API", cell: func(n *fsm.Node) string { return dash(n.API) }},
			{title: "CPU", cell: func(n *fsm.Node) string { return limit(n.Resources.CPU, "") }},
			{title: "MEMORY", cell: func(n *fsm.Node) string { return limit(float64(n.Resources.MemoryMiB), "MiB") }},
			{title: "DRIVERS", wide: true, cell: func(n *fsm.Node) string { return dash(strings.Join(n.Drivers, ",")) }},
			{title: "VERSION", wide: true, cell: func(n *fsm.Node) string { return dash(n.Version) }},
			{title: "LABELS", wide: true, cell: labelsOf},
			{title: "TRAFFIC", wide: !listeners, cell: func(n *fsm.Node) string { return dash(n.Traffic) }},
			{title: "HTTP", wide: !listeners, cell: func(n *fsm.Node) string { return dash(n.HTTP) }},
			{title: "HTTPS", wide: !listeners, cell: func(n *fsm.Node) string { return dash(n.HTTPS) }},
			{title: "INTERNAL", wide: !listeners, cell: runsInternal},
			{title: "SINCE", cell: func(n *fsm.Node) string { return a.age(n.Since) }},
			{title: "REASON", cell: nodeReason},
		},
	}
}

func nodeCommand(a *app) *cobra.Command {
	return noun("node", "Manage the cluster's nodes", nodeList(a), nodeGet(a), nodeDrain(a), nodeUndrain(a), nodeRemove(a), nodeLeave(a),
		nodeInvite(a), nodeInvitations(a), a.live(nodeUninvite(a), listedNames(invitationView(a), (*client.Client).ListInvitations)))
}

func nodeList(a *app) *cobra.Command {
	var pools map[string]string
	usage := usageCells{}
	v := withUsage(nodeView(a), usage)
	v.columns = slices.Insert(v.columns, 2, column[fsm.Node]{
		title: "POOL", when: func() bool { return len(pools) > 0 }, cell: func(n *fsm.Node) string { return dash(pools[n.Name]) },
	})

	list := func(c *client.Client, ctx context.Context, opts ...client.Option) (*client.List[fsm.Node], error) {
		nodes, err := c.ListNodes(ctx, opts...)
		if err == nil && a.human() {
			pools = poolsOfNodes(ctx, c)
			usage.readNodes(ctx, c)
		}
		return nodes, err
	}
	return watchable(labelled(listAll(a, "list", "List nodes", "paceline node list -o wide", v, list)))
}

func nodeGet(a *app) *cobra.Command {
	usage := usageCells{}
	cmd := a.verb("get NAME", "Show a node", "paceline node get n1 -o yaml", exactly(1),
		showing(a, withUsage(nodeViewWith(a, true), usage), func(ctx context.Context, c *client.Client, args []string) (*fsm.Node, error) {
			n, err := c.GetNode(ctx, args[0])
			if err == nil && a.human() {
				usage.readNodes(ctx, c)
			}
			return n, err
		}))
	cmd.Long = `Show a node and its listeners: TRAFFIC, HTTP and HTTPS are those of --traffic-addr, --http-addr and --https-addr.
INTERNAL says whether instances of internal services may run there. They are refused if instances listen on a public
address and the node lacks --allow-public-instances.

CPU and MEMORY are the node's capacity, and RESERVED is what the templates of its instances take of it. USED is measured,
and includes the machine's other programs.`
	return a.live(cmd, nodeNames)
}

func nodeRemove(a *app) *cobra.Command {
	var wait *time.Duration
	var force bool
	cmd := a.verb("remove NAME", "Remove a node that is permanently gone", "paceline node remove n3", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			opts := []client.Option{client.Capture(&meta)}
			if force {
				opts = append(opts, client.WithForce())
			}
			err := c.RemoveNode(ctx, args[0], opts...)

			// No node removes itself, so the later endpoints are asked in turn.
			endpoints := c.Endpoints()
			for len(endpoints) > 1 && client.CodeOf(err) == fsm.Conflict && meta.ServedBy == args[0] {
				endpoints = endpoints[1:]
				c, err = a.connect(endpoints...)
				if err != nil {
					return err
				}
				defer c.Close()

				err = c.RemoveNode(ctx, args[0], opts...)
			}
			if err != nil {
				return err
			}

			if err := awaitGone(ctx, a, *wait, "node "+args[0], meta.Index, readerOf(c.GetNode, args[0])); err != nil {
				return err
			}
			return a.said("node %s removed", args[0])
		})
	cmd.Aliases = []string{"delete"}
	cmd.Flags().BoolVar(&force, "force", false, "remove the node even if it is alive; its instances are lost and replaced on other nodes")
	wait = waitFlag(cmd, "the node is removed")
	return a.live(cmd, nodeNames)
}

func nodeLeave(a *app) *cobra.Command {
	cmd := a.verb("leave NAME", "Make a running node leave the cluster gracefully", "paceline node drain n3 --wait\npaceline node leave n3", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			n, err := c.GetNode(ctx, args[0])
			if err != nil {
				return err
			}

			// Any node passes the request on, except those of older versions. So the node itself is
			// asked if it is among the endpoints.
			asked := c
			own := slices.IndexFunc(c.Endpoints(), func(e string) bool { return hostOf(e) == n.API })
			if own >= 0 {
				asked, err = a.connect(slices.Concat(c.Endpoints()[own:], c.Endpoints()[:own])...)
				if err != nil {
					return err
				}
				defer asked.Close()
			}

			if err := asked.LeaveNode(ctx, args[0]); err != nil {
				return err
			}
			return a.said("node %s has left the cluster", args[0])
		})
	cmd.Long = `Make a running node leave the cluster. It stops its instances and exits with 0. Run this on any node,
or wherever you are logged in. Drain the node first: it cannot leave while keyspaces need its shards.
If it holds a volume, move that first with "paceline volume move".`
	return a.live(cmd, nodeNames)
}
