package durablecmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/cli/command"
	"github.com/pacelinehq/paceline/internal/cli/exit"
)

// biggestKeys reads all keys with a prefix, and returns the n biggest, in descending order.
func biggestKeys(ctx context.Context, cmd *cobra.Command, c *client.Client, group, prefix string, n int) (*client.List[client.DurableKey], error) {
	if other := command.FirstGiven(cmd, "limit", "cursor", "all", "failing", "paused"); other != "" {
		return nil, exit.Usagef("--biggest cannot be combined with --%s", other)
	}
	if n < 1 {
		return nil, exit.Usagef("--biggest must be at least 1")
	}

	biggest := &client.List[client.DurableKey]{}
	for cursor, hasMore := "", true; hasMore; {
		page, err := c.ListDurableKeys(ctx, group, prefix, client.WithCursor(cursor), client.WithLimit(command.MaxPage))
		if err != nil {
			return nil, err
		}

		keys := append(biggest.Items, page.Items...)
		slices.SortStableFunc(keys, func(a, b client.DurableKey) int { return cmp.Compare(b.Bytes, a.Bytes) })
		biggest.Items = keys[:min(n, len(keys))]
		cursor, hasMore = page.Next, page.Next != ""
	}
	return biggest, nil
}
