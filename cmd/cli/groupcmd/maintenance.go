package groupcmd

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/groupflags"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

func groupMaintenance(env *command.Env) *cobra.Command {
	var off bool
	var retryAfter time.Duration
	var cmd *cobra.Command

	cmd = env.Verb("maintenance NAME", "Respond to a group's requests with 503 and a maintenance page",
		"paceline group maintenance web\npaceline group maintenance web --page down.html --retry-after 15m\npaceline group maintenance web --off", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if !off {
				return startMaintenance(ctx, env.Out, c, cmd, args[0], retryAfter)
			}

			if cmd.Flags().Changed("page") || cmd.Flags().Changed("retry-after") {
				return exit.Usagef("--off cannot be used with --page or --retry-after")
			}
			if err := c.EndMaintenance(ctx, args[0]); err != nil {
				return err
			}
			return env.Out.Say("group %s is not in maintenance; its requests reach its instances", args[0])
		})
	cmd.Long = `Make every node respond to the group's requests with 503 and Retry-After, until --off. Browsers get an HTML page,
other clients a problem document. Running the command again replaces the page and the Retry-After.

Instances keep running, and requests in progress finish. Autoscaling is suspended, and a deploy does not end the
maintenance. A version that is deployed meanwhile gets no requests, so only its health checks judge it.`

	cmd.Flags().String("page", "", "HTML `FILE` that browsers get, or - for standard input (default: the service's error page, or a built-in one)")
	cmd.Flags().DurationVar(&retryAfter, "retry-after", time.Minute, "how long clients are asked to wait, from 1s to 24h")
	cmd.Flags().BoolVar(&off, "off", false, "end the maintenance")
	return env.Complete(cmd, command.GroupNames)
}

func startMaintenance(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, group string, retryAfter time.Duration) (err error) {
	if retryAfter == 0 { // the API would read 0 as the default
		return exit.Usagef("--retry-after must be between 1s and 24h")
	}

	req := client.MaintenanceRequest{RetryAfter: fsm.Duration(retryAfter)}
	if cmd.Flags().Changed("page") {
		req.Page, err = groupflags.ReadPage(cmd, "page", fsm.MaxMaintenancePage)
		if err != nil {
			return err
		}
	}

	m, err := c.StartMaintenance(ctx, group, req)
	if err != nil {
		return err
	}
	if !out.ForPeople() {
		return output.Show(out, output.View[fsm.Maintenance]{Name: func(m *fsm.Maintenance) string { return m.Group }}, m)
	}

	return out.Say("group %s is in maintenance: requests get 503 with Retry-After %s, and browsers %s\nto end it: paceline group maintenance %[1]s --off",
		group, m.RetryAfterOrDefault(), maintenancePage(ctx, c, m))
}

// maintenancePage names the page that browsers get. The maintenance has begun, so a failed read is not an error.
func maintenancePage(ctx context.Context, c *client.Client, m *fsm.Maintenance) string {
	if m.Page != "" {
		return "your page"
	}

	g, err := c.GetGroup(ctx, m.Group, command.Strong)
	switch {
	case err != nil:
		return "the service's error page, or the built-in one"
	case g.Service != nil && g.Service.ErrorPage != "":
		return "the service's error page"
	}
	return "the built-in page"
}

// maintenanceMark returns the suffix for a cell of a group's table: " (maintenance)" in the column ROUTES during maintenance.
func maintenanceMark(title string, since time.Time) string {
	if title != "ROUTES" || since.IsZero() {
		return ""
	}
	return " (maintenance)"
}

// showGroup shows a group. A table also marks maintenance; JSON and YAML do not, because they must stay valid input for apply.
func showGroup(ctx context.Context, out *output.Printer, c *client.Client, g *fsm.Group) error {
	v := groupView(out)
	if !out.ForPeople() || g.Service == nil {
		return output.Show(out, v, g)
	}

	m, err := c.GetMaintenance(ctx, g.Name)
	if client.CodeOf(err) == fsm.NotFound {
		return output.Show(out, v, g)
	}
	if err != nil {
		return err
	}

	for k, plain := range slices.Clone(v.Columns) {
		v.Columns[k].Cell = func(g *fsm.Group) string { return plain.Cell(g) + maintenanceMark(plain.Title, m.Since) }
	}
	return output.Show(out, v, g)
}

// printMaintenance prints the line of a group's status about its maintenance, if it has one.
func printMaintenance(out *output.Printer, w io.Writer, st *client.GroupStatus) {
	if !st.MaintenanceSince.IsZero() {
		_, _ = output.Printf(w, "traffic    in maintenance for %s; to end it: paceline group maintenance %s --off\n", out.Age(st.MaintenanceSince), st.Group)
	}
}

// NoteMaintenance notes that a new version gets no requests while its group is in maintenance.
func NoteMaintenance(out *output.Printer, st *client.GroupStatus) {
	if !st.MaintenanceSince.IsZero() {
		out.Notef("note: group %s is in maintenance, so the new version gets no requests to be judged by; "+
			"to end it: paceline group maintenance %[1]s --off", st.Group)
	}
}
