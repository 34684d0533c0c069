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
	"github.com/pacelinehq/paceline/internal/input/units"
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
	get := getListed(a, "token", "get TOKEN", "Show a token, without its secret", "paceline token get ci", tokenView(a), (*client.Client).ListTokens)
	return noun("token", "Manage API tokens", tokenCreate(a), tokenList(a), get, tokenDelete(a))
}

func tokenCreate(a *app) *cobra.Command {
	var req client.TokenRequest
	var ttl string
	cmd := a.verb("create NAME", "Create an API token for a person or program",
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
			_, _ = fmt.Fprintln(a.Err, "this token is shown only once; use it with PACELINE_TOKEN, `paceline login` or the Authorization header:")
			_, err = fmt.Fprintln(a.Out, made.Token)
			return err
		})
	f := cmd.Flags()
	f.StringVar(&req.Role, "role", fsm.RoleViewer, "viewer (read-only), operator (also scale and drain), deployer (also change what runs) or admin (full access)")
	f.StringSliceVar(&req.Groups, "groups", nil, "names or patterns of the groups, templates and keyspaces that the token may modify (default: all)")
	f.StringSliceVar(&req.Data, "data", nil, "keyspaces whose data the token may read (orders:r) or read and write (orders:rw)")
	f.StringVar(&ttl, "ttl", "", "how long the token is valid, such as 8h or 90d (default: until deleted)")
	return cmd
}

// days reads the --ttl of a token; 0 if there is none.
func days(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := units.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, usagef("--ttl must be a duration such as 8h or 90d, not %q", text)
	}
	return d, nil
}

func tokenList(a *app) *cobra.Command {
	return listAll(a, "list", "List tokens, without their secrets", "paceline token list",
		tokenView(a), (*client.Client).ListTokens)
}

func clusterAuthority(a *app) *cobra.Command {
	return a.verb("authority", "Print the cluster's CA certificate, for browsers and other clients",
		"paceline cluster authority > paceline-ca.pem\ncurl --cacert paceline-ca.pem https://10.0.0.1:7700/readyz", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			answer, err := c.Raw(ctx, http.MethodGet, "/v1/cluster/authority", nil)
			if err != nil {
				return err
			}
			if a.forPrograms() {
				return a.encodeLine(a.Out, map[string]string{"certificate": string(answer.Body)})
			}
			_, err = a.dataOut().Write(answer.Body)
			return err
		})
}
