package accesscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func auditView(out *output.Printer) output.View[fsm.AuditRecord] {
	return output.View[fsm.AuditRecord]{
		Name: func(r *fsm.AuditRecord) string { return cmp.Or(r.Request, fmt.Sprint(r.Index)) },
		Columns: []output.Column[fsm.AuditRecord]{
			{Title: "TIME", Cell: func(r *fsm.AuditRecord) string { return out.Stamp(r.Time) }},
			{Title: "ACTOR", Cell: func(r *fsm.AuditRecord) string { return output.Dash(r.Actor) }},
			{Title: "DID", Cell: auditedAct},
			{Title: "CHANGED", Cell: auditedRows},
			{Title: "FROM", Cell: func(r *fsm.AuditRecord) string { return output.Dash(r.Address) }},
			{Title: "VIA", Cell: func(r *fsm.AuditRecord) string { return output.Dash(r.Via) }},
			{Title: "INDEX", Wide: true, Cell: func(r *fsm.AuditRecord) string { return fmt.Sprint(r.Index) }},
			{Title: "REQUEST", Wide: true, Cell: func(r *fsm.AuditRecord) string { return output.Dash(r.Request) }},
		},
	}
}

// auditedAct returns the DID cell: the request's route or the command, and the reason for a refusal.
func auditedAct(r *fsm.AuditRecord) string {
	switch act := r.Route; {
	case r.More > 0:
		return format.Count(r.More, "more request") + " refused"
	case act == "":
		return r.Command
	case r.Refused != "":
		return act + ": " + strings.ReplaceAll(string(r.Refused), "_", " ")
	case r.Program != "" || r.User != "":
		return fmt.Sprintf("%s (%s)", act, auditedCommand(r))
	default:
		return act
	}
}

// auditedCommand returns the program of a console or a run, with the user and the variables that it has asked for.
func auditedCommand(r *fsm.AuditRecord) string {
	text := fmt.Sprintf("%.40s", r.Program)
	if r.User != "" {
		text += " as " + r.User
	}
	if r.Variables != "" {
		text += fmt.Sprintf(" with %.40s", r.Variables)
	}
	return strings.TrimSpace(text)
}

// auditedRows returns the CHANGED cell: the rows of the state that a request has written, shortened if there are more than three.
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
	return output.Dash(cmp.Or(strings.Join(rows, ", "), r.Name))
}

// AuditCommand makes `paceline audit`.
func AuditCommand(env *command.Env) *cobra.Command {
	return command.Noun("audit", "Inspect the audit log", env.Complete(auditList(env), command.GroupNames), auditVerify(env))
}

func auditList(env *command.Env) *cobra.Command {
	var q client.AuditQuery
	var since, until string
	var p command.PageFlags
	cmd := env.Verb("list [NAME]", "List audit records, newest first; NAME filters by group, template, node or other resource",
		"paceline audit list --since 1h --actor ci\npaceline audit list web\npaceline audit list --refused --since 7d", command.Args(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) (err error) {
			q.Name = strings.Join(args, "")
			if q.Since, err = command.ParseTime(env.Out.Now(), "since", since); err != nil {
				return err
			}
			if q.Until, err = command.ParseTime(env.Out.Now(), "until", until); err != nil {
				return err
			}

			var missing []string
			list, err := command.Pages(&p, func(ctx context.Context, opts ...client.Option) (*client.List[fsm.AuditRecord], error) {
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
				env.Out.Notef("no response from %s; sign-ins and refused requests recorded there are not shown", strings.Join(slices.Compact(missing), ", "))
			}
			return output.WriteList(env.Out, env.Out.Stdout, auditView(env.Out), list.Items, list.Next)
		})
	f := cmd.Flags()
	f.StringVar(&since, "since", "", "only show records after this time, such as 1h, 7d or 2026-05-01")
	f.StringVar(&until, "until", "", "only show records before this time")
	f.StringVar(&q.Actor, "actor", "", "only show records of this token or cluster component")
	f.StringVar(&q.Via, "via", "", "only show requests received by this node")
	f.BoolVar(&q.Refused, "refused", false, "only show refused requests")
	p.Add(cmd)
	return cmd
}

var errTrailsDiffer = errors.New("the audit logs differ between nodes: a file was modified or corrupted")

func auditVerify(env *command.Env) *cobra.Command {
	return env.Verb("verify", "Compare the audit logs of all nodes and report differences", "paceline audit verify", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			report, err := c.VerifyAudit(ctx)
			if err != nil {
				return err
			}
			if env.Out.ForPeople() {
				showReport(env.Out.Stdout, report)
			} else if err := env.Out.EncodeIndented(env.Out.Stdout, report); err != nil {
				return err
			}
			if !report.OK() {
				return errTrailsDiffer
			}
			return nil
		})
}

// showReport prints the result of `audit verify` for people.
func showReport(w io.Writer, r *client.AuditReport) {
	say := func(format string, args ...any) { _, _ = output.Printf(w, format+"\n", args...) }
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
			lines := strings.ReplaceAll(output.ListCell(v.Lines), "\n", "\n      ")
			say("  %s: %s", strings.Join(v.Nodes, ", "), output.Verbatim(lines))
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
