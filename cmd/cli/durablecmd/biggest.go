package durablecmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// biggestKeys reads all keys with a prefix, and returns the n biggest, in descending order.
func biggestKeys(ctx context.Context, cmd *cobra.Command, c *client.Client, group, prefix string, n int) (*client.List[client.DurableKey], error) {
	if other := command.FirstGiven(cmd, "limit", "cursor", "all", "failing", "paused", "empty"); other != "" {
		return nil, exit.Usagef("--biggest cannot be combined with --%s", other)
	}
	if n < 1 {
		return nil, exit.Usagef("--biggest must be at least 1")
	}

	r := ranking{n: n, list: func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableKey], error) {
		return c.ListDurableKeys(ctx, group, prefix, opts...)
	}}
	if err := r.read(ctx); err != nil {
		return nil, err
	}

	err := r.read(ctx, client.WithFilter("empty", "true"))
	return &client.List[client.DurableKey]{Items: r.biggest}, err
}

// ranking keeps the n biggest keys of some lists.
type ranking struct {
	n       int
	list    func(context.Context, ...client.Option) (*client.List[client.DurableKey], error)
	biggest []client.DurableKey
}

// read ranks the keys of all pages of a list.
func (r *ranking) read(ctx context.Context, opts ...client.Option) error {
	size := func(k client.DurableKey) int { return k.Bytes + k.ReceiptBytes + k.MessageBytes }
	for cursor, hasMore := "", true; hasMore; {
		page, err := r.list(ctx, append(opts, client.WithCursor(cursor), client.WithLimit(command.MaxPage))...)
		if err != nil {
			return err
		}

		keys := append(r.biggest, page.Items...)
		slices.SortStableFunc(keys, func(a, b client.DurableKey) int { return cmp.Compare(size(b), size(a)) })
		r.biggest = keys[:min(r.n, len(keys))]
		cursor, hasMore = page.Next, page.Next != ""
	}
	return nil
}
