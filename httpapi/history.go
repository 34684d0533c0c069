package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/loadcsv"
	"github.com/pacelinehq/paceline/scaling/history"
)

// History is the past load and cost of groups, as this node has it on its disk.
type History interface {
	// Series returns the steps from the first to the last that has a value; none if nothing is recorded.
	Series(ctx context.Context, g *fsm.Group, q history.Query) (*history.Series, error)
	// Usage sums the hours that begin in [from, to), the present one included.
	Usage(ctx context.Context, g *fsm.Group, from, to time.Time) (history.Usage, error)
	// Decisions returns those before the oldest one of the state, newest first.
	Decisions(ctx context.Context, g *fsm.Group, oldest *fsm.Decision, q history.DecisionQuery) ([]*fsm.Decision, error)
	// Import adds a series to the history of all nodes.
	Import(ctx context.Context, g *fsm.Group, s *history.Series) (history.Imported, error)
}

const (
	mediaCSV = "text/csv"
	// maxCSVFiles bounds the imports and exports at one time. Each may take 100 MB.
	maxCSVFiles   = 4
	importTimeout = 2 * time.Minute
)

func seriesRoutes() []*route {
	const tag, path = "why", "/v1/groups/{group}/history"
	return []*route{
		{id: "export-history", method: http.MethodGet, path: path, tag: tag, summary: "Export a group's load and size history as CSV",
			access: Viewer, produces: mediaCSV, handle: withCSVFile(exportHistory),
			query: []param{
				sinceParam, {name: "metrics", kind: "string", doc: "Only these metrics, separated by commas."},
				{name: "step", kind: "string", enum: []string{"1m", "10s"}, doc: "The resolution: 1m (the default) is kept for 15 days, 10s for one day."},
			}},
		{id: "import-history", method: http.MethodPost, path: path, tag: tag, summary: "Import load history from CSV; measured minutes are not overwritten",
			access: Operator, write: true, noted: true, timeout: importTimeout, media: mediaCSV, answer: client.HistoryImport{}, handle: withCSVFile(importHistory),
			query: csvParams()},
	}
}

func csvParams() []param {
	return []param{
		{name: "column", kind: "string", repeated: true, doc: "Read only this column, as METRIC=COLUMN. COLUMN is a header, a unique part of one, or a position from 1."},
		{name: "timeColumn", kind: "string", doc: "The column that has the times, if several do."},
		{name: "where", kind: "string", doc: "Read only the rows with this text in a column, as COLUMN=TEXT."},
		{name: "timeZone", kind: "string", doc: "The zone of times that have none, such as Europe/Berlin; UTC by default."},
		{name: "dst", kind: "string", enum: loadcsv.DSTRules, doc: "What to do with a local time that occurs twice; skip also drops one that never occurs."},
		{name: "dateOrder", kind: "string", enum: loadcsv.DateOrders, doc: "The order of dates such as 03/04/2026."},
		{name: "decimal", kind: "string", enum: loadcsv.Decimals, doc: "The decimal mark of numbers such as 1,234."},
		{name: "duplicates", kind: "string", enum: loadcsv.DuplicateRules, doc: "How to merge rows with the same time. With sum, mean or max, series whose times differ are combined too."},
		{name: "interval", kind: "string", doc: "Average the rows over steps of this length, from 1s to 1h."},
		{name: "counts", kind: "boolean", doc: "The values are counts per step, and are converted to rates per second."},
	}
}

func (c *call) csvOptions() loadcsv.Options {
	q := c.query
	return loadcsv.Options{
		Query: true, Columns: q["column"], TimeColumn: q.Get("timeColumn"), Where: q.Get("where"),
		TimeZone: q.Get("timeZone"), DST: q.Get("dst"), DateOrder: q.Get("dateOrder"), Decimal: q.Get("decimal"),
		Duplicates: q.Get("duplicates"), Interval: q.Get("interval"), Counts: c.flag("counts"),
	}
}

// withCSVFile lets a handler run if this node has a history, and room for another file.
func withCSVFile(handle func(*call) error) func(*call) error {
	return func(c *call) error {
		if c.s.cfg.History == nil {
			return unavailable(c.s.cfg.Node + " does not store history")
		}
		defer c.s.csvFiles.Add(-1)
		if c.s.csvFiles.Add(1) > maxCSVFiles {
			return fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "is busy with %d imports and exports", maxCSVFiles).WithHint("try again shortly")
		}
		return handle(c)
	}
}

func exportHistory(c *call) error {
	g, err := c.historyGroup(c.consistent())
	if err != nil {
		return err
	}
	q := history.Query{From: c.since(), Metrics: strings.FieldsFunc(c.query.Get("metrics"), func(r rune) bool { return r == ',' })}
	if c.query.Get("step") == "10s" {
		q.Step = history.FineStep
	}
	series, err := c.s.cfg.History.Series(c.ctx, g, q)
	if err != nil {
		return err
	}
	const hint = "history is recorded only while the group has a policy; one in shadow mode is enough"
	if series.Len() == 0 {
		return fsm.Errorf(fsm.NotFound, "group", g.Name, "has no history for this period").WithHint(hint)
	}
	for _, name := range q.Metrics {
		if series.Metric(name) == nil {
			return fsm.Errorf(fsm.NotFound, "group", g.Name, "has no history of metric %.64q for this period", name).WithHint("omit the metric to see all of them")
		}
	}
	var out bytes.Buffer
	if err := series.WriteCSV(&out); err != nil {
		return err
	}
	c.send(http.StatusOK, []string{mediaCSV}, out.Bytes())
	return nil
}

func (c *call) historyGroup(s *fsm.State, err error) (*fsm.Group, error) {
	if err != nil {
		return nil, err
	}
	return c.group(s)
}

func importHistory(c *call) error {
	state, err := c.fresh(c.s.cfg.Cluster.StrongState)
	g, err := c.historyGroup(state, err)
	if err != nil {
		return err
	}
	// No command carries the import, so the log cannot refuse a token that was revoked.
	if err := c.s.Confirm(c.ctx, c.caller, 0); err != nil {
		return err
	}
	if err := c.checkMedia(mediaCSV); err != nil {
		return err
	}
	conn := http.NewResponseController(c.gin.Writer)
	_ = conn.SetReadDeadline(time.Now().Add(importTimeout)) // a recorder in a test has none
	_ = conn.SetWriteDeadline(time.Now().Add(importTimeout + answerTimeout))

	options := c.csvOptions()
	for _, p := range state.Policies.Prefix(g.Name + "/") {
		options.Use(p)
	}
	t, err := loadcsv.Read(c.gin.Request.Body, options)
	if err != nil {
		return loadcsv.Invalid(err)
	}

	done, err := c.s.cfg.History.Import(c.ctx, g, history.NewSeries(t.Start, t.Step, t.Names, t.Columns))
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, client.HistoryImport{
		From: done.From, To: done.To, Missing: done.Missing, Metrics: t.Metrics(), Unused: t.Unused(options.Metrics), Notes: t.Notes,
	})
}
