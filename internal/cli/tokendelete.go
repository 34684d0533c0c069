package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// revocation is the result of `paceline token delete`: what the token has set up, and what goes on without it.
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

func tokenDelete(a *app) *cobra.Command {
	cmd := a.verb("delete TOKEN", "Revoke a token and close its open sessions and streams", "paceline token delete ci", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			token, err := findListed(ctx, c, "token", args[0], tokenView(a), (*client.Client).ListTokens)
			if err != nil { // this must not prevent the revocation, which reports a real fault itself
				token = &fsm.Token{Name: args[0], Role: fsm.RoleAdmin}
			}
			if err := c.DeleteToken(ctx, args[0]); err != nil {
				return err
			}

			done := revocation{Done: client.Done{Message: "token " + args[0] + " revoked"}}
			if err := done.findRemains(ctx, c, token); err != nil {
				done.Incomplete = true
				_, _ = printf(a.Err, "warning: could not check which tokens, crons and runs it leaves behind: %s\n", err.Error())
			}
			a.printRemains(&done)

			if a.forPrograms() {
				return a.encodeLine(a.Out, done)
			}
			return a.said("%s", done.Message)
		})
	cmd.Long = cmd.Short + ".\n\nThe tokens that it has created, the crons whose commands it has written, and its unfinished runs go on. They are listed."
	return a.live(cmd, listedNames(tokenView(a), (*client.Client).ListTokens))
}

// findRemains searches after the revocation, when the token can add nothing more.
func (r *revocation) findRemains(ctx context.Context, c *client.Client, token *fsm.Token) error {
	actor := "token " + token.Name

	tokens, err := lister[fsm.Token]((*client.Client).ListTokens).all(ctx, c, strong)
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

	groups, err := lister[client.GroupItem]((*client.Client).ListGroups).all(ctx, c)
	if err != nil {
		return err
	}
	groups = slices.DeleteFunc(groups, func(g client.GroupItem) bool { return !token.Covers(g.Name) }) //archtest:ok it only narrows a search

	runs, err := groupLister[fsm.Run]((*client.Client).Runs).across(ctx, c, groups)
	for _, run := range runs {
		isOfItsCron := slices.Contains(r.Crons, run.Group+"/"+run.Cron)
		if !run.State.Terminal() && (run.Actor == actor || isOfItsCron) {
			r.Runs = append(r.Runs, fmt.Sprintf("%s/%d", run.Group, run.ID))
		}
	}
	return err
}

func (r *revocation) findCrons(ctx context.Context, c *client.Client, token *fsm.Token) error {
	crons, err := lister[client.CronItem]((*client.Client).ListCrons).all(ctx, c)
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

func (a *app) printRemains(r *revocation) {
	note := func(names []string, what, remedy string) {
		if len(names) > 0 {
			_, _ = printf(a.Err, "note: %s: %s%s\n", what, strings.Join(names, ", "), remedy)
		}
	}

	note(r.Tokens, "tokens created with this token remain valid", "")
	note(r.Crons, "crons written with this token remain", "; to remove one: paceline cron delete GROUP/NAME")
	note(r.UnattributedCrons, "crons with no recorded author may also be its own", "; `paceline audit list` shows who wrote them")
	note(r.Runs, "runs of this token and of its crons continue", "; to end one: paceline runs stop GROUP/ID")
}
