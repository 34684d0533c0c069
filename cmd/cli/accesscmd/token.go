// Package accesscmd has the commands token, login, logout and audit.
package accesscmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
)

func tokenView(out *output.Printer) output.View[fsm.Token] {
	return output.NewView([]output.Column[fsm.Token]{
		{Title: "TOKEN", Cell: func(t *fsm.Token) string { return t.Name }},
		{Title: "ROLE", Cell: func(t *fsm.Token) string { return t.Role }},
		{Title: "GROUPS", Cell: func(t *fsm.Token) string {
			if len(t.Groups) == 0 {
				return "all"
			}
			return strings.Join(t.Groups, ",")
		}},
		{Title: "DATA", Cell: func(t *fsm.Token) string { return output.Dash(strings.Join(t.Data, ",")) }},
		{Title: "EXPIRES", Cell: func(t *fsm.Token) string {
			if t.ExpiresAt.IsZero() {
				return "never"
			}
			if t.Expired(out.Now()) {
				return "expired"
			}
			return t.ExpiresAt.Local().Format(time.DateTime)
		}},
		{Title: "BY", Cell: func(t *fsm.Token) string { return output.Dash(t.CreatedBy) }},
		{Title: "AGE", Cell: func(t *fsm.Token) string { return out.Age(t.CreatedAt) }},
	})
}

// TokenCommand makes `paceline token`.
func TokenCommand(env *command.Env) *cobra.Command {
	get := command.GetListed(env, "token", "get TOKEN", "Show a token, without its secret", "paceline token get ci", tokenView(env.Out), (*client.Client).ListTokens)
	return command.Noun("token", "Manage API tokens", tokenCreate(env), tokenList(env), get, tokenDelete(env))
}

func tokenCreate(env *command.Env) *cobra.Command {
	var req client.TokenRequest
	var ttl string
	cmd := env.Verb("create NAME", "Create an API token for a person or program",
		"paceline token create anna --role admin\n"+
			"paceline token create ci --role deployer --groups 'shop-*' --ttl 90d\n"+
			"paceline token create reports --role viewer --data orders:r", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			req.Name = args[0]
			span, err := parseTTL(ttl)
			if err != nil {
				return err
			}
			req.TTL = fsm.Duration(span)
			made, err := c.CreateToken(ctx, req)
			if err != nil {
				return err
			}
			if env.Out.Format != "table" {
				return env.Out.Encode(made)
			}
			env.Out.Notef("this token is shown only once; use it with PACELINE_TOKEN, `paceline login` or the Authorization header:")
			_, err = fmt.Fprintln(env.Out.Stdout, made.Token)
			return err
		})
	f := cmd.Flags()
	f.StringVar(&req.Role, "role", fsm.RoleViewer, "viewer (read-only), operator (also scale and drain), deployer (also change what runs) or admin (full access)")
	f.StringSliceVar(&req.Groups, "groups", nil, "names or patterns of the groups, templates and keyspaces that the token may modify (default: all)")
	f.StringSliceVar(&req.Data, "data", nil, "keyspaces whose data the token may read (orders:r) or read and write (orders:rw)")
	f.StringVar(&ttl, "ttl", "", "how long the token is valid, such as 8h or 90d (default: until deleted)")
	return cmd
}

// parseTTL reads the --ttl of a token; 0 if there is none.
func parseTTL(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := units.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, exit.Usagef("--ttl must be a duration such as 8h or 90d, not %q", text)
	}
	return d, nil
}

func tokenList(env *command.Env) *cobra.Command {
	return command.ListAll(env, "list", "List tokens, without their secrets", "paceline token list",
		tokenView(env.Out), (*client.Client).ListTokens)
}

// revocation is the result of `paceline token delete`. It lists the tokens, crons and runs that the token has created and that
// outlast it.
type revocation struct {
	client.Done
	Tokens []string `json:"tokens,omitempty"`
	Crons  []string `json:"crons,omitempty"`
	// UnattributedCrons have no recorded author, and the token could have written them.
	UnattributedCrons []string `json:"unattributedCrons,omitempty"`
	Runs              []string `json:"runs,omitempty"`
	// Incomplete says that the search for all these has failed.
	Incomplete bool `json:"incomplete,omitempty"`
}

func tokenDelete(env *command.Env) *cobra.Command {
	cmd := env.Verb("delete TOKEN", "Revoke a token and close its open sessions and streams", "paceline token delete ci", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			token, err := command.FindListed(ctx, c, "token", args[0], tokenView(env.Out), (*client.Client).ListTokens)
			if err != nil { // revoke the token anyway, and assume the widest role in the search for its remains
				token = &fsm.Token{Name: args[0], Role: fsm.RoleAdmin}
			}
			if err := c.DeleteToken(ctx, args[0]); err != nil {
				return err
			}

			done := revocation{Message: "token " + args[0] + " revoked"}
			if err := done.findRemains(ctx, c, token); err != nil {
				done.Incomplete = true
				env.Out.Notef("warning: could not check which tokens, crons and runs it leaves behind: %s", err.Error())
			}
			printRemains(env.Out, &done)

			if env.Out.ForPrograms() {
				return env.Out.Encode(done)
			}
			return env.Out.Say("%s", done.Message)
		})
	cmd.Long = cmd.Short + ".\n\nThe tokens that it has created, the crons whose commands it has written, and its unfinished runs go on. They are listed."
	return env.Complete(cmd, command.ListedNames((*client.Client).ListTokens, tokenView(env.Out).Name))
}

// findRemains lists the tokens, crons and runs that a token has created. It runs after the revocation, when the token can create no
// more.
func (r *revocation) findRemains(ctx context.Context, c *client.Client, token *fsm.Token) error {
	actor := "token " + token.Name

	tokens, err := command.AllPages(ctx, c.ListTokens, command.Strong)
	if err != nil {
		return err
	}
	for _, t := range tokens {
		if t.CreatedBy == actor {
			r.Tokens = append(r.Tokens, t.Name)
		}
	}

	if token.Role != fsm.RoleDeployer && token.Role != fsm.RoleAdmin { // it could run no command
		return nil
	}
	if err := r.findCrons(ctx, c, token); err != nil {
		return err
	}

	groups, err := command.AllPages(ctx, c.ListGroups)
	if err != nil {
		return err
	}
	groups = slices.DeleteFunc(groups, func(g client.GroupItem) bool { return !token.Covers(g.Name) }) //archtest:ok it only narrows a search

	runs, err := command.GroupLister[fsm.Run]((*client.Client).Runs).Across(ctx, c, groups)
	for _, run := range runs {
		isOfItsCron := slices.Contains(r.Crons, run.Group+"/"+run.Cron)
		if !run.State.Terminal() && (run.Actor == actor || isOfItsCron) {
			r.Runs = append(r.Runs, fmt.Sprintf("%s/%d", run.Group, run.ID))
		}
	}
	return err
}

// findCrons lists the crons that a token has written, or may have written.
func (r *revocation) findCrons(ctx context.Context, c *client.Client, token *fsm.Token) error {
	crons, err := command.AllPages(ctx, c.ListCrons)
	for _, cron := range crons {
		switch author := cron.Status.Author; {
		case author == token.Name:
			r.Crons = append(r.Crons, cron.Key())
		case author == "" && len(token.Groups) == 0: // below feature level 12, only limited tokens are recorded
			r.UnattributedCrons = append(r.UnattributedCrons, cron.Key())
		}
	}
	return err
}

func printRemains(out *output.Printer, r *revocation) {
	note := func(names []string, what, remedy string) {
		if len(names) > 0 {
			out.Notef("note: %s: %s%s", what, strings.Join(names, ", "), remedy)
		}
	}

	note(r.Tokens, "tokens created with this token remain valid", "")
	note(r.Crons, "crons written with this token remain", "; to remove one: paceline cron delete GROUP/NAME")
	note(r.UnattributedCrons, "crons with no recorded author may also be its own", "; `paceline audit list` shows who wrote them")
	note(r.Runs, "runs of this token and of its crons continue", "; to end one: paceline runs stop GROUP/ID")
}
