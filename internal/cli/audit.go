package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func auditView(a *app) view[fsm.AuditRecord] {
	return view[fsm.AuditRecord]{
		name: func(r *fsm.AuditRecord) string { return cmp.Or(r.Request, fmt.Sprint(r.Index)) },
		columns: []column[fsm.AuditRecord]{
			{title: "TIME", cell: func(r *fsm.AuditRecord) string { return a.stamp(r.Time) }},
			{title: "ACTOR", cell: func(r *fsm.AuditRecord) string { return dash(r.Actor) }},
			{title: "DID", cell: auditedAct},
			{title: "CHANGED", cell: auditedRows},
			{title: "FROM", cell: func(r *fsm.AuditRecord) string { return dash(r.Address) }},
			{title: "VIA", cell: func(r *fsm.AuditRecord) string { return dash(r.Via) }},
			{title: "INDEX", wide: true, cell: func(r *fsm.AuditRecord) string { return fmt.Sprint(r.Index) }},
			{title: "REQUEST", wide: true, cell: func(r *fsm.AuditRecord) string { return dash(r.Request) }},
		},
	}
}

// auditedAct says what was asked for, and whether it was refused.
func auditedAct(r *fsm.AuditRecord) string {
	switch act := r.Route; {
	case r.More > 0:
		return format.Count(r.More, "more request") + " refused"
	case act == "":
		return r.Command
	case r.Refused != "":
		return act + ": " + strings.ReplaceAll(string(r.Refused), "_", " ")
	case r.Program != "":
		return fmt.Sprintf("%s (%.40s)", act, r.Program)
	default:
		return act
	}
}

func auditedRows(r *fsm.AuditRecord) string {
	var rows []string
	for _, row := range r.Rows {
		name := row.Table + "/" + row.Key
		switch {
		case row.Before == 0 && row.After != 0:
			name += " (new)"
		case row.Before != 0 && row.After == 0:
			name += " (removed)"
		}
		rows = append(rows, name)
	}
	if len(rows) > 3 {
		rows = append(rows[:2], fmt.Sprintf("and %d more", len(r.Rows)-2))
	}
	return dash(cmp.Or(strings.Join(rows, ", "), r.Name))
}

func auditCommand(a *app) *cobra.Command {
	return noun("audit", "Inspect the audit log", a.live(auditList(a), groupNames), auditVerify(a))
}

func auditList(a *app) *cobra.Command {
	var q client.AuditQuery
	var since, until string
	var p pageFlags
	cmd := a.verb("list [NAME]", "List audit records, newest first; NAME filters by group, template, node or other resource",
		"paceline audit list --since 1h --actor ci\npaceline audit list web\npaceline audit list --refused --since 7d", checked(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) (err error) {
			q.Name = strings.Join(args, "")
			if q.Since, err = a.ago("since", since); err != nil {
				return err
			}
			if q.Until, err = a.ago("until", until); err != nil {
				return err
			}

			var missing []string
			list, err := pages(&p, func(ctx context.Context, opts ...client.Option) (*client.List[fsm.AuditRecord], error) {
				page, err := c.ListAudit(ctx, q, opts...)
				if err != nil {
					return nil, err
				}
				missing = append(missing, page.Missing...)
				return &client.List[fsm.AuditRecord]{Items: page.Items, Next: page.Next}, nil
			})(ctx)
			if err != nil {
				return err
			}

			if len(missing) > 0 {
				slices.Sort(missing)
				_, _ = printf(a.Err, "no response from %s; sign-ins and refused requests recorded there are not shown\n", strings.Join(slices.Compact(missing), ", "))
			}
			return showList(a, a.Out, auditView(a), list.Items, list.Next)
		})
	f := cmd.Flags()
	f.StringVar(&since, "since", "", "only show records after this time, such as 1h, 7d or 2026-05-01")
	f.StringVar(&until, "until", "", "only show records before this time")
	f.StringVar(&q.Actor, "actor", "", "only show records of this token or cluster component")
	f.StringVar(&q.Via, "via", "", "only show requests received by this node")
	f.BoolVar(&q.Refused, "refused", false, "only show refused requests")
	p.add(cmd)
	return cmd
}

// ago reads a time, or a span before now.
func (a *app) ago(flag, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t, nil
		}
	}
	span, err := days(text)
	if err != nil || span < 0 {
		return time.Time{}, usagef("--%s must be a duration (1h, 7d) or a time (2026-05-01, 2026-05-01T12:00:00Z), not %q", flag, text)
	}
	return a.Now().Add(-span), nil
}

var errTrailsDiffer = errors.New("the audit logs differ between nodes: a file was modified or corrupted")

func auditVerify(a *app) *cobra.Command {
	return a.verb("verify", "Compare the audit logs of all nodes and report differences", "paceline audit verify", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			report, err := c.VerifyAudit(ctx)
			if err != nil {
				return err
			}
			if a.human() {
				showReport(a.Out, report)
			} else if err := a.encode(a.Out, report); err != nil {
				return err
			}
			if !report.OK() {
				return errTrailsDiffer
			}
			return nil
		})
}

func showReport(w io.Writer, r *client.AuditReport) {
	say := func(format string, args ...any) { _, _ = printf(w, format+"\n", args...) }
	for _, n := range r.Nodes {
		note := ""
		if n.Lacks > 0 {
			note = fmt.Sprintf("; still fetching missing indexes (%d left)", n.Lacks)
		}
		say("%s: %s since index %d%s", n.Node, format.Count(n.Records, "record"), n.Begin, note)
		for _, d := range n.Damaged {
			say("  %s", d)
		}
	}
	if len(r.Missing) > 0 {
		say("no response from %s", strings.Join(r.Missing, ", "))
	}
	for _, d := range r.Differences {
		say("index %d differs", d.Index)
		for _, v := range d.Versions {
			lines := strings.ReplaceAll(listCell(v.Lines), "\n", "\n      ")
			say("  %s: %s", strings.Join(v.Nodes, ", "), verbatim(lines))
		}
	}
	if !r.OK() {
		say("back up the audit directory of these nodes before restarting them: a restart rewrites the newest records")
	}
	if r.OK() && len(r.Nodes) > 1 {
		say("audit logs match on %d nodes up to index %d", len(r.Nodes), r.To)
	} else if r.OK() {
		say("no other node to compare with")
	}
}
