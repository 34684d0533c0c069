package logcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	defaultAccessTail = 100
	// maxAccessRecords bounds the records that are held to be printed oldest first.
	maxAccessRecords = 100_000
	// accessOverlap is how far a poll reaches back before the newest record seen, for nodes whose clocks lag.
	accessOverlap = 2 * time.Second
)

// accessLog prints the requests to a group's service.
type accessLog struct {
	out           *output.Printer
	hasAccessFlag bool
	query         client.AccessLogQuery

	// shown is the time of each node's newest record so far. Records before floor are left out of the tail.
	shown   map[string]time.Time
	floor   time.Time
	missing []string
}

func accessLogFlags(out *output.Printer, cmd *cobra.Command) *accessLog {
	l := &accessLog{out: out, shown: map[string]time.Time{}}
	cmd.Flags().BoolVar(&l.hasAccessFlag, "access", false, "show the HTTP requests to the group on all nodes, refused ones too, instead of its output")
	cmd.Flags().StringVar(&l.query.Status, "status", "", "with --access, only responses with a status such as 404, or of a class such as 5xx")
	cmd.Flags().StringVar(&l.query.Client, "client", "", "with --access, only requests from an IP address or CIDR range")
	cmd.Flags().StringVar(&l.query.Path, "path", "", "with --access, only requests whose path begins with this text")
	cmd.Flags().StringVar(&l.query.TraceID, "trace", "", "with --access, only this group's requests and turns in the trace with this ID")
	for _, flag := range []string{"status", "client", "path", "trace"} {
		_ = cmd.Flags().SetAnnotation(flag, exit.FieldsAnnotation, []string{flag})
		command.CompleteNothing(cmd, flag)
	}
	return l
}

// isWanted reports whether --access or one of its filters was given.
func (l *accessLog) isWanted() bool { return l.hasAccessFlag || l.query != (client.AccessLogQuery{}) }

// run prints the newest requests to a group, and with --follow polls for further ones.
func (l *accessLog) run(ctx context.Context, c *client.Client, group string, o client.LogOptions) error {
	switch {
	case !l.hasAccessFlag:
		return exit.Usagef("--status, --client, --path and --trace need --access")
	case o.Tail < 0 || o.Tail > maxAccessRecords:
		return exit.Usagef("--tail must be between 1 and %d with --access", maxAccessRecords)
	}
	g, err := c.GetGroup(ctx, group)
	if err != nil {
		return err
	}

	most := cmp.Or(o.Tail, defaultAccessTail)
	if o.Tail == 0 && !o.Since.IsZero() {
		most = maxAccessRecords
	}
	l.query.Since = o.Since
	if err := l.printNew(ctx, c, group, most); err != nil {
		return err
	}
	l.explainSilence(g)

	for o.Follow && async.Sleep(ctx, logs.Poll) {
		err := l.printNew(ctx, c, group, maxAccessRecords)
		switch {
		case err == nil || ctx.Err() != nil:
		case exit.CodeOf(err) == exit.Denied || client.CodeOf(err) == fsm.NotFound:
			return err
		default:
			l.out.NoteLines("-- cannot read the access log; retrying: %v", err)
		}
	}
	return nil
}

// explainSilence notes why a group has no records, or gets no new ones.
func (l *accessLog) explainSilence(g *fsm.Group) {
	switch {
	case g.Service != nil && g.Service.AccessLog != nil && !*g.Service.AccessLog:
		l.out.NoteLines("-- group %s keeps no access log; to turn it on: paceline group update %[1]s --access-log", g.Name)
	case !g.Service.LogsRequests():
		l.out.NoteLines("-- group %s has no HTTP service, so it gets no requests to log", g.Name)
	case len(l.shown) > 0:
	default:
		l.out.NoteLines("-- no requests found")
	}
}

// printNew prints the newest records that it has not printed yet, oldest first.
func (l *accessLog) printNew(ctx context.Context, c *client.Client, group string, most int) error {
	began := time.Now()
	records, isCut, err := l.fetch(ctx, c, group, most)
	if err != nil || len(records) == 0 {
		return err
	}

	if isCut {
		l.floor = records[len(records)-1].Time
	}
	if isCut && most == maxAccessRecords {
		l.out.NoteLines("-- showing only the newest %d requests; narrow them with --since, --status, --client or --path", most)
	}

	// The nodes responded at different times during the fetch, so the next poll must also cover its duration.
	since := records[0].Time.Add(-accessOverlap - time.Since(began))
	if since.After(l.query.Since) {
		l.query.Since = since
	}

	for _, r := range slices.Backward(records) {
		if r.Time.After(l.shown[r.Node]) && !r.Time.Before(l.floor) {
			l.shown[r.Node] = r.Time
			if err := l.print(&r); err != nil {
				return err
			}
		}
	}
	return nil
}

// fetch returns up to most records, newest first, and whether there are older ones. It notes each node that has stopped responding.
func (l *accessLog) fetch(ctx context.Context, c *client.Client, group string, most int) (records []client.AccessRecord, isCut bool, err error) {
	var cursor string
	var missing []string
	for isCut = true; isCut && len(records) < most; isCut = cursor != "" {
		q := l.query
		q.Limit = min(most-len(records), command.MaxPage)
		page, err := c.ListAccessLog(ctx, group, q, client.WithCursor(cursor))
		if err != nil {
			return nil, false, err
		}

		records = append(records, page.Items...)
		missing = append(missing, page.Missing...)
		cursor = page.Next
	}

	missing = slices.Compact(slices.Sorted(slices.Values(missing)))
	for _, node := range missing {
		if !slices.Contains(l.missing, node) {
			l.out.NoteLines("-- node %s does not respond, so its requests are missing", node)
		}
	}
	l.missing = missing
	return records, isCut, nil
}

func (l *accessLog) print(r *client.AccessRecord) error {
	if l.out.ForPrograms() {
		return l.out.EncodeStreamed(l.out.Stdout, r)
	}
	if r.Skipped > 0 {
		l.out.NoteLines("-- node %s could not record %s before the next one", r.Node, format.Count(int(r.Skipped), "request"))
	}

	_, err := output.Printf(l.out.Stdout, "%s %s %s %s %s %s%s %d %dB %.1fms %s %s%s\n",
		r.Time.UTC().Format("2006-01-02T15:04:05.000Z"), r.Node, r.Client, output.Dash(r.User), r.Method, r.Host, r.Path,
		r.Status, r.Bytes, r.DurationMs, output.Dash(output.ShortID(r.Instance)), strconv.Quote(r.UserAgent), detailsOf(r))
	return err
}

// detailsOf returns the end of a record's line, with the fields that only some records have.
func detailsOf(r *client.AccessRecord) (text string) {
	if r.Shard != nil {
		text += fmt.Sprintf(" shard=%d", *r.Shard)
	}
	if r.TraceID != "" {
		text += " trace=" + r.TraceID
	}
	if r.TurnID != "" {
		text += " turn=" + r.TurnID
	}
	if r.Reason != "" {
		text += " (" + r.Reason + ")"
	}
	return text
}
