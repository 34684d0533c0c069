package composecmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/groupcmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// row is a line of ps: a container, or a service that has none.
type row struct {
	Service  string `json:"service"`
	Group    string `json:"group"`
	Instance string `json:"instance,omitempty"`
	// State is that of the instance. Without one it is stopped, completed, created or waiting, or the state of a task's run.
	State  string    `json:"state"`
	Health string    `json:"health,omitempty"`
	Node   string    `json:"node,omitempty"`
	Since  time.Time `json:"since,omitzero"`
	Ports  string    `json:"ports,omitempty"`
	Reason string    `json:"reason,omitempty"`
}

func rowView(out *output.Printer, rows []row) output.View[row] {
	hasReasons := func() bool { return slices.ContainsFunc(rows, func(r row) bool { return r.Reason != "" }) }
	return output.NewView([]output.Column[row]{
		{Title: "SERVICE", Cell: func(r *row) string { return r.Service }},
		{Title: "GROUP", Wide: true, Cell: func(r *row) string { return r.Group }},
		{Title: "INSTANCE", Cell: func(r *row) string { return output.Dash(output.ShortID(r.Instance)) }},
		{Title: "STATE", Cell: func(r *row) string { return r.State }},
		{Title: "HEALTH", Cell: func(r *row) string { return output.Dash(r.Health) }},
		{Title: "NODE", Cell: func(r *row) string { return output.Dash(r.Node) }},
		{Title: "SINCE", Cell: func(r *row) string { return out.Age(r.Since) }},
		{Title: "PORTS", Cell: func(r *row) string { return output.Dash(r.Ports) }},
		{Title: "REASON", When: hasReasons, Cell: func(r *row) string { return output.Dash(r.Reason) }},
	})
}

func (v *verbs) ps() *cobra.Command {
	var onlyIDs, onlyServices bool
	var format string
	cmd := v.memberVerb("ps", "List the containers of a project, and the services that have none", "paceline compose ps\npaceline compose ps -q web",
		func(ctx context.Context, p *project, named []string) error {
			switch format {
			case "table":
			case "json":
				p.out.Format = "jsonl" // Docker Compose prints one object on each line
			default:
				return exit.Usagef("--format must be table or json").WithHint("for single fields, pass the JSON to jq")
			}

			members := p.members
			if len(named) > 0 {
				members = p.choose(named)
			}
			var rows []row
			for _, m := range members {
				own, err := p.rowsOf(ctx, m)
				if err != nil {
					return err
				}
				rows = append(rows, own...)
				if m.isOrphan {
					p.out.Notef("note: service %s is not in the files; to delete it: paceline compose down %[1]s", m.service)
				}
			}

			view := rowView(p.out, rows)
			switch {
			case onlyIDs:
				rows = slices.DeleteFunc(rows, func(r row) bool { return r.Instance == "" })
				p.out.Format, view.Name = "name", func(r *row) string { return r.Instance }
			case onlyServices:
				rows = slices.CompactFunc(rows, func(a, b row) bool { return a.Service == b.Service })
				p.out.Format = "name"
			}
			return output.WriteList(p.out, p.out.Stdout, view, rows, "")
		})

	flags := cmd.Flags()
	flags.BoolP("all", "a", false, "has no effect: stopped and completed services are always listed")
	flags.BoolVarP(&onlyIDs, "quiet", "q", false, "only print the IDs of the instances")
	flags.BoolVar(&onlyServices, "services", false, "only print the names of the services")
	flags.StringVar(&format, "format", "table", "table, or json for one object on each line")
	command.CompleteWords(cmd, "format", "table", "json")
	return cmd
}

// rowsOf returns a row for each living instance of a member, or one row that says why it has none.
func (p *project) rowsOf(ctx context.Context, m *member) (rows []row, err error) {
	st, err := p.client.GroupStatus(ctx, m.Name, command.Strong)
	if err != nil {
		return nil, command.IgnoreNotFound(err)
	}

	service := row{Service: m.service, Group: m.Name, Ports: groupcmd.Routes(m.Service)}
	for _, i := range st.Instances {
		if !i.State.Terminal() {
			r := service
			r.Instance, r.State, r.Health, r.Node, r.Since = i.ID, string(i.State), string(i.Health), i.Node, i.Since
			rows = append(rows, r)
		}
	}
	if len(rows) > 0 {
		return rows, nil
	}

	task, err := p.lastTaskRun(ctx, m)
	return []row{withoutInstance(service, m, st, task)}, err
}

// withoutInstance completes the row of a service that has no living instance. task is its last run, if it is a task.
func withoutInstance(r row, m *member, st *client.GroupStatus, task *fsm.Run) row {
	switch {
	case task != nil && task.IsDone():
		r.State, r.Node, r.Since = "completed", task.Node, task.EndedAt
	case task != nil:
		r.State, r.Node, r.Since, r.Reason = string(task.State), task.Node, task.CreatedAt, output.OneLine(task.Reason)
	case compose.IsStopped(m.Group):
		r.State, r.Since = "stopped", m.LastScaledAt
	case st.Completed > 0 && st.Completed >= st.Desired:
		r.State, r.Since = "completed", m.Completed.At
	case !compose.HasSize(m.Group):
		r.State, r.Since = "created", m.CreatedAt
	default:
		r.State, r.Reason = "waiting", output.OneLine(st.Explanation)
	}
	return r
}
