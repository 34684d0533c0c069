package cli

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func invitationView(a *app) view[fsm.Invitation] {
	return view[fsm.Invitation]{
		name: func(i *fsm.Invitation) string { return i.ID },
		columns: []column[fsm.Invitation]{
			{title: "INVITATION", cell: func(i *fsm.Invitation) string { return i.ID }},
			{title: "USED", cell: func(i *fsm.Invitation) string {
				if i.Uses == 0 {
					return strconv.Itoa(len(i.UsedBy))
				}
				return fmt.Sprintf("%d of %d", len(i.UsedBy), i.Uses)
			}},
			{title: "BY", cell: func(i *fsm.Invitation) string {
				var names []string
				for _, u := range i.UsedBy {
					names = append(names, u.Node)
				}
				return dash(strings.Join(names, ","))
			}},
			{title: "EXPIRES", cell: func(i *fsm.Invitation) string {
				if i.ExpiresAt.IsZero() {
					return "never"
				}
				return i.ExpiresAt.Local().Format(time.DateTime)
			}},
			{title: "AGE", cell: func(i *fsm.Invitation) string { return a.age(i.CreatedAt) }},
		},
	}
}

func nodeInvite(a *app) *cobra.Command {
	var req client.InvitationRequest
	var ttl time.Duration
	cmd := a.verb("invite", "Create an invitation for another machine to join the cluster", "paceline node invite\npaceline node invite --uses 5 --ttl 24h", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			req.TTL = fsm.Duration(ttl)
			made, err := c.CreateInvitation(ctx, req)
			if err != nil {
				return err
			}
			if a.output != "table" {
				return a.encodeLine(a.Out, made)
			}
			_, err = fmt.Fprint(a.Out, invitationText(made))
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

	command := made.Command
	if command == "" { // a node of an older version
		command = "paceline agent --advertise auto --join " + made.Join
		advice = "add the flags that your nodes usually have, such as --data-dir and --allow-artifacts"
	}

	return fmt.Sprintf("run this %s before %s:\n\n    %s\n\n%s\nto revoke the invitation: `paceline node uninvite %s`\n",
		where, made.ExpiresAt.Local().Format(time.DateTime), clean(command), advice, made.ID)
}

func nodeInvitations(a *app) *cobra.Command {
	return listAll(a, "invitations", "List open invitations and the nodes that used them", "paceline node invitations",
		invitationView(a), (*client.Client).ListInvitations)
}

func nodeUninvite(a *app) *cobra.Command {
	return a.verb("uninvite INVITATION", "Revoke an invitation; nodes that already joined are not affected",
		"paceline node uninvite key-file   # stop new nodes from joining with the original key file", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteInvitation(ctx, args[0]); err != nil {
				return err
			}
			return a.said("invitation %s revoked", args[0])
		})
}
