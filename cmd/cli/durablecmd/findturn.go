package durablecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// turnsOf lists the turns of a key that the user has named. Its error for a misspelt group names the group, and not its keyspace.
func turnsOf(ctx context.Context, c *client.Client, at place) (*client.DurableTurns, error) {
	list, err := c.ListDurableTurns(ctx, at.group, at.key)
	if client.CodeOf(err) != fsm.NotFound {
		return list, err
	}

	groups, listErr := durableGroupNames(ctx, c, nil)
	if listErr != nil || slices.Contains(groups, at.group) {
		return nil, err
	}
	return nil, fsm.Errorf(fsm.NotFound, "", "", "no group named %q has durable keys%s", at.group, spell.DidYouMean(spell.Nearest(at.group, groups)))
}

// findTurn returns the last of a key's turns whose ID has a prefix.
func findTurn(ctx context.Context, c *client.Client, at place, turns []client.DurableTurn, prefix string) (*client.DurableTurn, error) {
	var found *client.DurableTurn
	for n, t := range turns {
		if !strings.HasPrefix(t.ID, prefix) {
			continue
		}
		if found != nil && found.ID != t.ID {
			return nil, exit.Usagef("the IDs of several turns begin with %q", prefix).WithHint("`paceline durable turns` shows whole IDs with -o wide")
		}
		found = &turns[n]
	}

	if found == nil {
		return nil, errNoSuchTurn(ctx, c, at, prefix)
	}
	return found, nil
}

// errNoSuchTurn names the key that has a failed turn with such an ID, because a key's list also shows the failures of others.
func errNoSuchTurn(ctx context.Context, c *client.Client, at place, prefix string) error {
	missing := fsm.Errorf(fsm.NotFound, "", "", "the key's history has no turn whose ID begins with %q", prefix)
	failures, err := c.ListDurableTurns(ctx, at.group, "")
	if err != nil {
		return missing
	}

	for _, t := range failures.Turns {
		if strings.HasPrefix(t.ID, prefix) {
			return missing.WithHint("the key %s has one", output.EscapeField(placeOf(&t).seenFrom(at.group)))
		}
	}
	return missing
}
