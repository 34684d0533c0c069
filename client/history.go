package client

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// HistoryImport is the outcome of an import into a group's history.
type HistoryImport struct {
	// From and To delimit the part of the file that is within the retention period.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Missing lists the nodes that do not have the data yet. They fetch it later.
	Missing []string `json:"missing,omitempty"`
	// Metrics are the metrics that the file has.
	Metrics []string `json:"metrics,omitempty"`
	// Unused are those of Metrics that no policy of the group uses.
	Unused []string `json:"unused,omitempty"`
	// Notes say what was assumed, changed or left out when the file was read, such as its time zone.
	Notes []string `json:"notes,omitempty"`
}

// Decision returns one decision of a group, with its record.
func (c *Client) Decision(ctx context.Context, group string, id uint64, opts ...Option) (*fsm.Decision, error) {
	return c.get[fsm.Decision](ctx, path("groups", group, "decisions", strconv.FormatUint(id, 10)), opts)
}

// ExportHistory returns a group's past load and size as CSV. It takes [WithSince]
// and the filters "step" and "metrics". The caller closes the result.
func (c *Client) ExportHistory(ctx context.Context, group string, opts ...Option) (io.ReadCloser, error) {
	return c.open(ctx, newRequest(http.MethodGet, path("groups", group, "history"), opts))
}

// ImportHistory adds a CSV file to a group's history on all nodes. It replaces no minute that was measured.
func (c *Client) ImportHistory(ctx context.Context, group string, csv []byte, opts ...Option) (*HistoryImport, error) {
	opts = append(opts, c.slow, WithHeader("Content-Type", "text/csv"), withBody(csv))
	return c.exchange[HistoryImport](ctx, http.MethodPost, path("groups", group, "history"), nil, opts)
}
