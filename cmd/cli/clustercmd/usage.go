package clustercmd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// UsageCells has the columns RESERVED, USED and DESCRIPTORS of nodes or instances, by name. A table goes without them if the usage
// cannot be read.
type UsageCells map[string]struct{ reserved, used, descriptors string }

// WithUsage adds the columns to a view, before SINCE. They are shown once something is measured.
func WithUsage[T any](v output.View[T], cells UsageCells) output.View[T] {
	isMeasured := func() bool {
		for _, c := range cells {
			if c.used != "" {
				return true
			}
		}
		return false
	}

	at := slices.IndexFunc(v.Columns, func(c output.Column[T]) bool { return c.Title == "SINCE" })
	v.Columns = slices.Insert(v.Columns, at,
		output.Column[T]{Title: "RESERVED", When: isMeasured, Cell: func(row *T) string { return output.Dash(cells[v.Name(row)].reserved) }},
		output.Column[T]{Title: "USED", When: isMeasured, Cell: func(row *T) string { return output.Dash(cells[v.Name(row)].used) }},
		output.Column[T]{Title: "DESCRIPTORS", Wide: true, IsOptional: true, Cell: func(row *T) string { return cells[v.Name(row)].descriptors }},
	)
	return v
}

// readNodes fills the cells of all nodes. It ignores errors.
func (cells UsageCells) readNodes(ctx context.Context, c *client.Client) {
	for n, err := range client.Pages(ctx, c.ListNodeUsage, client.WithLimit(command.MaxPage)) {
		if err != nil {
			return
		}

		row := cells[n.Node]
		row.reserved, row.used = reservedText(n.Reserved), ""
		if m := n.Measured; m != nil {
			row.used = usedText(m.CPU, m.MemoryBytes)
		}
		cells[n.Node] = row
	}
}

// ReadInstances fills the cells of the page of instances that the options select. It ignores errors.
func (cells UsageCells) ReadInstances(ctx context.Context, c *client.Client, opts ...client.Option) {
	// In a watch, opts make a read block and capture its index. The last two options undo that for this read.
	page, err := c.ListInstanceUsage(ctx, append(slices.Clone(opts), client.WithIndex(0, time.Second), client.Capture(&client.Meta{}))...)
	if err != nil {
		return
	}

	for _, i := range page.Items {
		row := cells[i.Instance]
		row.reserved, row.used, row.descriptors = reservedText(i.Reserved), "", ""
		if m := i.Measured; m != nil {
			row.used = usedText(m.CPU, m.MemoryBytes)
			row.descriptors = descriptorsText(m)
		}
		cells[i.Instance] = row
	}
}

func reservedText(r fsm.Resources) string {
	var parts []string
	if r.CPU > 0 {
		parts = append(parts, coresText(r.CPU))
	}
	if r.MemoryMiB > 0 {
		parts = append(parts, format.Bytes(r.MemoryMiB<<20))
	}
	return strings.Join(parts, ", ")
}

func usedText(cores float64, bytes int64) string {
	return coresText(cores) + ", " + format.Bytes(bytes)
}

func descriptorsText(m *client.ProcessUsage) string {
	if m.OpenFilesLimit == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d", m.OpenFiles, m.OpenFilesLimit)
}

func coresText(cores float64) string { return output.Decimal(math.Round(cores*100)/100) + " CPU" }
