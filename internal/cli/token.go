package cli

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func tokenView(a *app) view[fsm.Token] {
	return view[fsm.Token]{
		name: func(t *fsm.Token) string { return t.Name },
		columns: []column[fsm.Token]{
			{title: "TOKEN", cell: func(t *fsm.Token) string { return t.Name }},
			{title: "ROLE", cell: func(t *fsm.Token) string { return t.Role }},
			{title: "GROUPS", cell: func(t *fsm.Token) string {
				if len(t.Groups) == 0 {
					return "all"
				}
				return strings.Join(t.Groups, ",")
			}},
			{title: "DATA", cell: func(t *fsm.Token) string { return dash(strings.Join(t.Data, ",")) }},
			{title: "EXPIRES", cell: func(t *fsm.Token) string {
				if t.ExpiresAt.IsZero() {
					return "never"
				}
				if t.Expired(a.Now()) {
					return "expired"
				}
				return t.ExpiresAt.Local().Format(time.DateTime)
			}},
			{title: "BY", cell: func(t *fsm.Token) string { return dash(t.CreatedBy) }},
			{title: "AGE", cell: func(t *fsm.Token) string { return a.age(t.CreatedAt) }},
		},
	}
}

func tokenCommand(a *app) *cobra.Command {
	return noun("token", "Who may use the cluster", tokenCreate(a), tokenList(a), tokenDelete(a))
}

func tokenCreate(a *app) *cobra.Command {
	var req client.TokenRequest
	var ttl string
	cmd := a.verb("create NAME", "Make a token for a person or a program",
		"paceline token create anna --role admin\n"+
			"paceline token create ci --role deployer --groups 'shop-*' --ttl 90d\n"+
			"paceline token create reports --role viewer --data orders:r", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			req.Name = args[0]
			span, err := days(ttl)
			if err != nil {
				return err
			}
			req.TTL = fsm.Duration(span)
			made, err := c.CreateToken(ctx, req)
			if err != nil {
				return err
			}
			if a.output != "table" {
				return a.encodeLine(a.Out, made)
			}
			_, _ = fmt.Fprintln(a.Err, "this is shown once; PACELINE_TOKEN, `paceline login` and the Authorization header take it:")
			_, err = fmt.Fprintln(a.Out, made.Token)
			return err
		})
	f := cmd.Flags()
	f.StringVar(&req.Role, "role", fsm.RoleViewer, "viewer reads, operator also scales and drains, deployer also changes what runs, admin may everything")
	f.StringSliceVar(&req.Groups, "groups", nil, "names or patterns of the groups, templates and keyspaces that it may change (default: all)")
	f.StringSliceVar(&req.Data, "data", nil, "keyspaces whose data it may read (orders:r) or also change (orders:rw)")
	f.StringVar(&ttl, "ttl", "", "how long it is good for, such as 8h or 90d (default: until it is deleted)")
	return cmd
}

// days reads a duration that may also be a number of days.
func days(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	var n float64
	if number, is := strings.CutSuffix(text, "d"); is {
		if _, err := fmt.Sscanf(number, "%g", &n); err == nil && n > 0 && n < 36500 {
			return time.Duration(n * 24 * float64(time.Hour)), nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, usagef("--ttl %q must be a time such as 8h or 90d", text)
	}
	return d, nil
}

func tokenList(a *app) *cobra.Command {
	return listAll(a, "list", "List the tokens, without their secrets", "paceline token list",
		tokenView(a), (*client.Client).ListTokens)
}

func tokenDelete(a *app) *cobra.Command {
	return a.verb("delete TOKEN", "Revoke a token; what was begun with it ends", "paceline token delete ci", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteToken(ctx, args[0]); err != nil {
				return err
			}
			list, err := c.ListTokens(ctx)
			if err != nil {
				return err
			}
			var others []string
			for _, t := range list.Items {
				if t.CreatedBy == "token "+args[0] {
					others = append(others, t.Name)
				}
			}
			if len(others) > 0 {
				_, _ = fmt.Fprintf(a.Err, "note: it has made others, which are still good: %s\n", strings.Join(others, ", "))
			}
			return a.said("token %s was revoked", args[0])
		})
}

func clusterAuthority(a *app) *cobra.Command {
	return a.verb("authority", "Print the certificate by which browsers and other programs know the nodes",
		"paceline cluster authority > paceline-ca.pem\ncurl --cacert paceline-ca.pem https://10.0.0.1:7700/readyz", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			answer, err := c.Raw(ctx, http.MethodGet, "/v1/cluster/authority", nil)
			if err != nil {
				return err
			}
			_, err = a.Out.Write(answer.Body)
			return err
		})
}

func clusterResetAccess(a *app) *cobra.Command {
	yes := false
	cmd := a.verb("reset-access", "After a theft: revoke all tokens and invitations, and replace the cluster's keys",
		"paceline node remove n4 --force\npaceline cluster reset-access --yes", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			if !yes {
				return &usageError{text: "this revokes all tokens and invitations, your own included", hint: "say --yes if that is what you want"}
			}
			if err := c.ResetAccess(ctx); err != nil {
				return err
			}
			return a.said("all tokens and invitations are revoked; on a node, `paceline token create NAME` makes new ones.\n" +
				"curl, Prometheus and other programs also need the new certificate: `paceline cluster authority`")
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "revoke everything that lets somebody in")
	return cmd
}
