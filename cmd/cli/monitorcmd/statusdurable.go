package monitorcmd

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// durableCountsTimeout is how long status waits for the counts of durable keys, which a frozen node delays.
const durableCountsTimeout = 500 * time.Millisecond

// durableCounts returns the counts of the groups that store receipts, waiting messages, tasks or index entries. It ignores a failed read.
func durableCounts(ctx context.Context, c *client.Client, st *client.Status) []client.DurableCounts {
	mayBeData := func(k client.KeyspaceSummary) bool { return strings.HasSuffix(k.Name, fsm.DurableDataName("")) }
	if !slices.ContainsFunc(st.Keyspaces, mayBeData) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, durableCountsTimeout)
	defer cancel()
	counts, err := c.CountDurableKeys(ctx)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(counts.Items, func(g client.DurableCounts) bool { return g.ReceiptBytes+g.MessageBytes+g.Tasks+g.IndexEntries == 0 })
}

var durableCountsView = output.View[client.DurableCounts]{
	Name: func(g *client.DurableCounts) string { return g.Group },
	Columns: []output.Column[client.DurableCounts]{
		{Title: "DURABLE GROUP", Cell: func(g *client.DurableCounts) string { return g.Group }},
		{Title: "KEYS", Cell: func(g *client.DurableCounts) string { return counted(g, strconv.Itoa(g.Keys)) }},
		{Title: "RECEIPTS", Cell: func(g *client.DurableCounts) string {
			return counted(g, format.CountAndBytes(g.Receipts, g.ReceiptBytes))
		}},
		{Title: "WAITING MESSAGES", Cell: func(g *client.DurableCounts) string {
			return counted(g, format.CountAndBytes(g.Messages, g.MessageBytes))
		}},
		{Title: "TASKS", IsOptional: true, Cell: func(g *client.DurableCounts) string {
			if g.Tasks == 0 {
				return ""
			}
			return counted(g, strconv.Itoa(g.Tasks))
		}},
		{Title: "INDEX ENTRIES", IsOptional: true, Cell: func(g *client.DurableCounts) string {
			if g.IndexEntries == 0 {
				return ""
			}
			return counted(g, format.CountAndBytes(g.IndexEntries, g.IndexBytes))
		}},
	},
}

// counted marks a figure as a lower bound if some of the group's shards are missing from it.
func counted(g *client.DurableCounts, figure string) string {
	if g.Partial {
		return "at least " + cmp.Or(figure, "0")
	}
	return cmp.Or(figure, "0")
}
