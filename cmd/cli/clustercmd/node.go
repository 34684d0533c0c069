package clustercmd

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// instancesCell returns the INSTANCES cell: whether a node starts instances at its address.
func instancesCell(n *fsm.Node) string {
	switch {
	case n.PrivateInstances == nil:
		return "-"
	case *n.PrivateInstances:
		return "allowed"
	}
	return "refused"
}

// nodeView shows nodes. With showsListeners, the columns of their listeners appear without -o wide.
func nodeView(out *output.Printer, showsListeners bool) output.View[fsm.Node] {
	return output.NewView([]output.Column[fsm.Node]{
		{Title: "NODE", Cell: func(n *fsm.Node) string { return n.Name }},
		{Title: "ZONE", Cell: func(n *fsm.Node) string { return output.Dash(n.Zone) }},
		{Title: "STATE", Cell: func(n *fsm.Node) string { return StateWithDrain(string(n.State), n.Drained()) }},
		{Title: "API", Cell: func(n *fsm.Node) string { return output.Dash(n.API) }},
		{Title: "CPU", Cell: func(n *fsm.Node) string { return output.Limit(n.Resources.CPU, "") }},
		{Title: "MEMORY", Cell: func(n *fsm.Node) string { return output.Limit(float64(n.Resources.MemoryMiB), "MiB") }},
		{Title: "DRIVERS", Wide: true, Cell: func(n *fsm.Node) string { return output.Dash(strings.Join(n.Drivers, ",")) }},
		{Title: "VERSION", Wide: true, Cell: func(n *fsm.Node) string { return output.Dash(n.Version) }},
		{Title: "LABELS", Wide: true, Cell: func(n *fsm.Node) string { return output.Dash(output.Pairs(n.Labels)) }},
		{Title: "TRAFFIC", Wide: !showsListeners, Cell: func(n *fsm.Node) string { return output.Dash(n.Traffic) }},
		{Title: "HTTP", Wide: !showsListeners, Cell: func(n *fsm.Node) string { return output.Dash(n.HTTP) }},
		{Title: "HTTPS", Wide: !showsListeners, Cell: func(n *fsm.Node) string { return output.Dash(n.HTTPS) }},
		{Title: "INSTANCES", Wide: !showsListeners, Cell: instancesCell},
		{Title: "SINCE", Cell: func(n *fsm.Node) string { return out.Age(n.Since) }},
		{Title: "REASON", Cell: nodeReason},
	})
}

// NodeCommand makes `paceline node`.
func NodeCommand(env *command.Env) *cobra.Command {
	return command.Noun("node", "Manage the cluster's nodes", nodeList(env), nodeGet(env), nodeDrain(env), nodeUndrain(env), nodeRemove(env), nodeLeave(env),
		nodeAcknowledge(env),
		nodeInvite(env), nodeInvitations(env), env.Complete(nodeUninvite(env), command.ListedNames((*client.Client).ListInvitations, invitationView(env.Out).Name)))
}

func nodeList(env *command.Env) *cobra.Command {
	var pools map[string]string
	usage := UsageCells{}
	v := WithUsage(nodeView(env.Out, false), usage)
	v.Columns = slices.Insert(v.Columns, 2, output.Column[fsm.Node]{
		Title: "POOL", When: func() bool { return len(pools) > 0 }, Cell: func(n *fsm.Node) string { return output.Dash(pools[n.Name]) },
	})

	list := func(c *client.Client, ctx context.Context, opts ...client.Option) (*client.List[fsm.Node], error) {
		nodes, err := c.ListNodes(ctx, opts...)
		if err == nil && env.Out.ForPeople() {
			pools = poolsOfNodes(ctx, c)
			usage.readNodes(ctx, c)
		}
		return nodes, err
	}
	return command.WithWatch(command.WithLabels(command.ListAll(env, "list", "List nodes", "paceline node list -o wide", v, list)))
}

func nodeGet(env *command.Env) *cobra.Command {
	usage := UsageCells{}
	cmd := env.Verb("get NAME", "Show a node", "paceline node get n1 -o yaml", command.Exactly(1),
		command.Showing(env.Out, WithUsage(nodeView(env.Out, true), usage), func(ctx context.Context, c *client.Client, args []string) (*fsm.Node, error) {
			n, err := c.GetNode(ctx, args[0])
			if err == nil && env.Out.ForPeople() {
				usage.readNodes(ctx, c)
			}
			return n, err
		}))
	cmd.Long = `Show a node and its ports: TRAFFIC, HTTP and HTTPS are those of --traffic-addr, --http-addr and --https-addr.
INSTANCES says whether instances may start there. They are refused if they would listen on a public
address and the node lacks --allow-public-instances.

CPU and MEMORY are the node's capacity, and RESERVED is what the templates of its instances take of it. USED is measured,
and includes the machine's other programs.`
	return env.Complete(cmd, command.NodeNames)
}

func nodeRemove(env *command.Env) *cobra.Command {
	var wait *time.Duration
	var force bool
	cmd := env.Verb("remove NAME", "Remove a node that is permanently gone", "paceline node remove n3", command.Exactly(1),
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
				c, err = env.Cluster.ConnectTo(endpoints...)
				if err != nil {
					return err
				}
				defer c.Close()

				err = c.RemoveNode(ctx, args[0], opts...)
			}
			if err != nil {
				return err
			}

			if err := await.Gone(ctx, env.Out, *wait, "node "+args[0], meta.Index, command.ReaderOf(c.GetNode, args[0])); err != nil {
				return err
			}
			return env.Out.Say("node %s removed", args[0])
		})
	cmd.Aliases = []string{"delete"}
	cmd.Flags().BoolVar(&force, "force", false, "remove the node even if it is alive or a keyspace needs its shards, which can lose keys; its instances are replaced on other nodes")
	wait = await.Flag(cmd, "the node is removed")
	return env.Complete(cmd, command.NodeNames)
}

func nodeLeave(env *command.Env) *cobra.Command {
	cmd := env.Verb("leave NAME", "Make a running node leave the cluster gracefully", "paceline node drain n3 --wait\npaceline node leave n3", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.LeaveNode(ctx, args[0]); err != nil {
				return err
			}
			return env.Out.Say("node %s has left the cluster", args[0])
		})
	cmd.Long = `Make a running node leave the cluster. It stops its instances and exits with 0. Run this on any node,
or wherever you are logged in. Drain the node first: it cannot leave while keyspaces need its shards,
or while it has the last copy of an artifact that a template uses.
If it holds a volume, move that first with "paceline volume move".`
	return env.Complete(cmd, command.NodeNames)
}

func nodeAcknowledge(env *command.Env) *cobra.Command {
	cmd := env.Verb("acknowledge NAME", "Acknowledge a node's lost changes, or that it is a new cluster", "paceline node acknowledge n2", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			done, err := c.AcknowledgeLoss(ctx, args[0])
			if err != nil {
				return err
			}
			return env.Out.Say("%s", done.Message)
		})
	cmd.Long = `End the findings changes_lost and changes_in_doubt of a node. After a voter's disk was reverted, a node
may have had changes that the cluster lacks, and "paceline status" lists them. First repeat those that you need,
above all revocations: this command restores nothing. The saved files stay in log.set-aside in the node's data directory.

A node that has founded an empty cluster does not serve while another cluster keeps connecting to it, because
it has probably lost its data directory. If the new cluster is intended, run this command on that node.`
	return env.Complete(cmd, command.NodeNames)
}

// nodeReason returns why a node is in its state, and its conditions. It omits the conditions of a node that is down, which are out
// of date.
func nodeReason(n *fsm.Node) string {
	if n.State == fsm.NodeStateDown {
		return n.Reason
	}

	var parts []string
	if n.Reason != "" {
		parts = append(parts, n.Reason)
	}
	for _, c := range n.Conditions {
		parts = append(parts, fmt.Sprintf("%s: %s", c.Type, c.Message))
	}
	return strings.Join(parts, "; ")
}

// poolsOfNodes returns the pool of each node that has one. It is empty if that cannot be read.
func poolsOfNodes(ctx context.Context, c *client.Client) map[string]string {
	pools := map[string]string{}
	for p, err := range client.Pages(ctx, c.ListPools) {
		if err != nil {
			break
		}
		for _, m := range p.Machines {
			pools[m.ID] = p.Name
		}
	}
	return pools
}

func invitationView(out *output.Printer) output.View[fsm.Invitation] {
	return output.NewView([]output.Column[fsm.Invitation]{
		{Title: "INVITATION", Cell: func(i *fsm.Invitation) string { return i.ID }},
		{Title: "USED", Cell: func(i *fsm.Invitation) string {
			if i.Uses == 0 {
				return strconv.Itoa(len(i.UsedBy))
			}
			return fmt.Sprintf("%d of %d", len(i.UsedBy), i.Uses)
		}},
		{Title: "BY", Cell: func(i *fsm.Invitation) string {
			var names []string
			for _, u := range i.UsedBy {
				names = append(names, u.Node)
			}
			return output.Dash(strings.Join(names, ","))
		}},
		{Title: "EXPIRES", Cell: func(i *fsm.Invitation) string {
			if i.ExpiresAt.IsZero() {
				return "never"
			}
			return i.ExpiresAt.Local().Format(time.DateTime)
		}},
		{Title: "AGE", Cell: func(i *fsm.Invitation) string { return out.Age(i.CreatedAt) }},
	})
}

func nodeInvite(env *command.Env) *cobra.Command {
	var req client.InvitationRequest
	var ttl time.Duration
	cmd := env.Verb("invite", "Create an invitation for another machine to join the cluster", "paceline node invite\npaceline node invite --uses 5 --ttl 24h", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			req.TTL = fsm.Duration(ttl)
			made, err := c.CreateInvitation(ctx, req)
			if err != nil {
				return err
			}
			if env.Out.Format != "table" {
				return env.Out.Encode(made)
			}
			_, err = fmt.Fprint(env.Out.Stdout, invitationText(made))
			return err
		})
	cmd.Flags().IntVar(&req.Uses, "uses", 1, "number of machines that may join with the invitation")
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the invitation is valid, at most 720h")
	return cmd
}

// invitationText says how to use an invitation.
func invitationText(made *client.NewInvitation) string {
	where := "on the other machine"
	advice := "the node takes its host name; add --name to choose another, and --zone if your nodes have zones"
	_, at, _ := strings.Cut(made.Join, "@")
	addr, err := netip.ParseAddrPort(at)
	if err == nil && addr.Addr().IsLoopback() {
		where = "on the node's own machine"
		advice = "give the new node its own --name, --data-dir and --port-base; other machines can join once the cluster's nodes run with --advertise"
	}

	return fmt.Sprintf("run this %s before %s:\n\n    %s\n\n%s\nto revoke the invitation: `paceline node uninvite %s`\n",
		where, made.ExpiresAt.Local().Format(time.DateTime), output.EscapeLines(made.Command), advice, made.ID)
}

func nodeInvitations(env *command.Env) *cobra.Command {
	return command.ListAll(env, "invitations", "List open invitations and the nodes that used them", "paceline node invitations",
		invitationView(env.Out), (*client.Client).ListInvitations)
}

func nodeUninvite(env *command.Env) *cobra.Command {
	return env.Verb("uninvite INVITATION", "Revoke an invitation; nodes that already joined are not affected",
		"paceline node uninvite key-file   # stop new nodes from joining with the original key file", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteInvitation(ctx, args[0]); err != nil {
				return err
			}
			return env.Out.Say("invitation %s revoked", args[0])
		})
}
