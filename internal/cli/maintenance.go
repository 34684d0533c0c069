package cli

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func groupMaintenance(a *app) *cobra.Command {
	var off bool
	var retryAfter time.Duration
	var cmd *cobra.Command

	cmd = a.verb("maintenance NAME", "Respond to a group's requests with 503 and a maintenance page",
		"paceline group maintenance web\npaceline group maintenance web --page down.html --retry-after 15m\npaceline group maintenance web --off", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if !off {
				return a.startMaintenance(ctx, c, cmd, args[0], retryAfter)
			}

			if cmd.Flags().Changed("page") || cmd.Flags().Changed("retry-after") {
				return usagef("--off cannot be used with --page or --retry-after")
			}
			if err := c.EndMaintenance(ctx, args[0]); err != nil {
				return err
			}
			return a.said("group %s is not in maintenance; its requests reach its instances", args[0])
		})
	cmd.Long = `Make every node respond to the group's requests with 503 and Retry-After, until --off. Browsers get an HTML page,
other clients a problem document. Running the command again replaces the page and the Retry-After.

Instances keep running, and requests in progress finish. Autoscaling is suspended, and a deploy does not end the
maintenance. A version that is deployed meanwhile gets no requests, so only its health checks judge it.`

	cmd.Flags().String("page", "", "HTML `FILE` that browsers get, or - for standard input (default: the service's error page, or a built-in one)")
	cmd.Flags().DurationVar(&retryAfter, "retry-after", time.Minute, "how long clients are asked to wait, from 1s to 24h")
	cmd.Flags().BoolVar(&off, "off", false, "end the maintenance")
	return a.live(cmd, groupNames)
}

func (a *app) startMaintenance(ctx context.Context, c *client.Client, cmd *cobra.Command, group string, retryAfter time.Duration) (err error) {
	if retryAfter == 0 { // which the API would take for the default
		return usagef("--retry-after must be between 1s and 24h")
	}

	req := client.MaintenanceRequest{RetryAfter: fsm.Duration(retryAfter)}
	if cmd.Flags().Changed("page") {
		req.Page, err = readPage(cmd, "page", fsm.MaxMaintenancePage)
		if err != nil {
			return err
		}
	}

	m, err := c.StartMaintenance(ctx, group, req)
	if err != nil {
		return err
	}
	if !a.human() {
		return showOne(a, a.Out, view[fsm.Maintenance]{name: func(m *fsm.Maintenance) string { return m.Group }}, m)
	}

	return a.said("group %s is in maintenance: requests get 503 with Retry-After %s, and browsers %s\nto end it: paceline group maintenance %[1]s --off",
		group, m.RetryAfterOrDefault(), maintenancePage(ctx, c, m))
}

// maintenancePage names the page that browsers get. The maintenance has begun, so a failed read is not an error.
func maintenancePage(ctx context.Context, c *client.Client, m *fsm.Maintenance) string {
	if m.Page != "" {
		return "your page"
	}

	g, err := c.GetGroup(ctx, m.Group, strong)
	switch {
	case err != nil:
		return "the service's error page, or the built-in one"
	case g.Service != nil && g.Service.ErrorPage != "":
		return "the service's error page"
	}
	return "the built-in page"
}

// maintenanceMark is what the cell of a group's column adds during maintenance.
func maintenanceMark(title string, since time.Time) string {
	if title != "ROUTES" || since.IsZero() {
		return ""
	}
	return " (maintenance)"
}

// showGroup shows a group, and in a table also that it is in maintenance. Documents hold only what can be applied.
func (a *app) showGroup(ctx context.Context, c *client.Client, g *fsm.Group) error {
	v := groupView(a)
	if !a.human() || g.Service == nil {
		return showOne(a, a.Out, v, g)
	}

	m, err := c.GetMaintenance(ctx, g.Name)
	switch client.CodeOf(err) {
	case fsm.NotFound, fsm.NotOffered: // also of a node that predates maintenance
		return showOne(a, a.Out, v, g)
	}
	if err != nil {
		return err
	}

	for k, plain := range slices.Clone(v.columns) {
		v.columns[k].cell = func(g *fsm.Group) string { return plain.cell(g) + maintenanceMark(plain.title, m.Since) }
	}
	return showOne(a, a.Out, v, g)
}

// printMaintenance prints the line of a group's status about its maintenance, if it has one.
func (a *app) printMaintenance(w io.Writer, st *client.GroupStatus) {
	if !st.MaintenanceSince.IsZero() {
		_, _ = printf(w, "traffic    in maintenance for %s; to end it: paceline group maintenance %s --off\n", a.age(st.MaintenanceSince), st.Group)
	}
}

// noteMaintenance says what maintenance means for a deploy.
func (a *app) noteMaintenance(st *client.GroupStatus) {
	if !st.MaintenanceSince.IsZero() {
		_, _ = printf(a.Err, "note: group %s is in maintenance, so the new version gets no requests to be judged by; "+
			"to end it: paceline group maintenance %[1]s --off\n", st.Group)
	}
}
