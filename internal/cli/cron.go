package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func cronCommand(a *app) *cobra.Command {
	create := cronWriter(a, "create", "create GROUP NAME --at EXPRESSION -- COMMAND [ARG...]", "Run a command of a group on a schedule",
		"paceline cron create web nightly --at '0 3 * * *' --time-zone Europe/Berlin -- bin/manage nightly\n"+
			"paceline cron create web mail --at '*/5 * * * *' --timeout 4m -- bin/manage send-mail")
	create.Long = create.Short + `.

Each start is a run, as with "paceline run", of the group's last good version. No scheduled time starts twice, and
a failed run is not repeated. While a run is still running, the next start is skipped. After an outage the newest
missed start is made up, unless it is older than --deadline. Failed runs and missed starts are problems in
"paceline status".`

	update := cronWriter(a, "update", "update GROUP NAME [-- COMMAND [ARG...]]", "Update, pause or resume a cron; fields that you do not specify are unchanged",
		"paceline cron update web nightly --at '30 2 * * *'\npaceline cron update web nightly -- bin/manage nightly --all\n"+
			"paceline cron update web nightly --paused\npaceline cron update web nightly --paused=false")

	cmd := noun("cron", "Manage scheduled runs", create, cronList(a), cronGet(a), update, cronDelete(a), cronRun(a), cronReset(a))
	cmd.Long = cmd.Short + ".\n\nName a cron as GROUP NAME or as GROUP/NAME."
	return cmd
}

func cronFields(cmd *cobra.Command) *fields {
	f := &fields{}
	f.text(cmd, "at", "at", "cron `expression`: minute, hour, day of month, month and day of week, such as '0 3 * * *'; or a name such as @daily")
	f.text(cmd, "time-zone", "timeZone", "time zone of --at, such as Europe/Berlin (default UTC)")
	f.span(cmd, "timeout", "timeout", "stop a run after this long (default 1h)")
	f.number(cmd, "cpu", "resources.cpu", "CPU cores of each run, such as 0.5 or 500m (default: those of an instance)")
	f.integer(cmd, "memory", "resources.memoryMiB", "memory of each run, in MiB or with a unit (default: that of an instance)")
	f.span(cmd, "deadline", "deadline", "how late a run may start; after that the start is missed (default 1h)")
	f.boolean(cmd, "overlap", "overlap", "start a run even if an earlier one is still running")
	f.boolean(cmd, "paused", "paused", "start no scheduled runs")
	return f
}

// cronArgs accepts GROUP and NAME, and a command after --.
func cronArgs(cmd *cobra.Command, args []string) error {
	names := len(args)
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		names -= cmd.Flags().NArg() - dash // args may have one more than was typed; see splitName
	}

	if names != 2 {
		return &usageError{
			text: "expected a group and a name for the cron; the command comes after --",
			hint: "quote the expression: " + cmd.CommandPath() + " web nightly --at '0 3 * * *' -- bin/manage nightly",
		}
	}
	return nil
}

// cronWriter makes create or update. Unlike those of other resources, they accept a command as arguments.
func cronWriter(a *app, verb, use, short, example string) *cobra.Command {
	r := resource[fsm.Cron]{app: a, kind: fsm.KindCron, view: cronView(), after: a.tellNextStart}
	var file string
	var w writeFlags
	var f *fields
	var cmd *cobra.Command

	cmd = a.verb(use, short, example, cronArgs, func(ctx context.Context, c *client.Client, args []string) error {
		d, from, err := a.readDocument(file, fsm.KindCron)
		if err != nil {
			return err
		}
		if err := f.fill(cmd, d); err != nil {
			return err
		}
		if len(args) > 2 {
			d["command"] = args[2:]
		}
		if err := from.checkBlanks(ctx, c, pathOf(fsm.KindCron, args[:2]...), d); err != nil {
			return err
		}

		opts := w.options()
		switch {
		case verb == "update" && len(d) == 0:
			return &usageError{text: "no changes specified", hint: "see: " + cmd.CommandPath() + " --help"}
		case verb == "create" && d["command"] == nil:
			return &usageError{text: "missing command", hint: "put it after --: paceline cron create web nightly --at '0 3 * * *' -- bin/manage nightly"}
		case verb == "create":
			opts = append(opts, client.IfAbsent())
		}
		return from.locate(cmd, r.write(ctx, c, verb, args[:2], d, opts, 0))
	})

	f = cronFields(cmd)
	cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file, or - for standard input; flags override its fields")
	if verb == "create" {
		w.addKey(cmd)
		return a.live(cmd, groupNames)
	}
	w.add(cmd)
	return a.live(cmd, groupNames, cronNames)
}

// tellNextStart prints when a cron that was written runs next, so that a mistake in its expression shows at once.
func (a *app) tellNextStart(ctx context.Context, c *client.Client, cron *fsm.Cron) error {
	item, err := cronItem(ctx, c, cron, strong)
	if err == nil && !item.NextStartAt.IsZero() {
		_, _ = printf(a.Err, "next start: %s\n", a.nextStart(item))
	}
	return err
}

// cronItem returns a cron as a listing has it.
func cronItem(ctx context.Context, c *client.Client, cron *fsm.Cron, opts ...client.Option) (*client.CronItem, error) {
	list, err := c.GroupCrons(ctx, cron.Group, opts...)
	if err != nil {
		return nil, err
	}

	for k := range list.Items {
		if list.Items[k].Name == cron.Name {
			return &list.Items[k], nil
		}
	}
	return &client.CronItem{Cron: *cron}, nil // it was deleted meanwhile
}

func cronNames(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.GroupCrons(ctx, args[0])
	return namesOf(l, err, func(c *client.CronItem) string { return c.Name })
}

func cronList(a *app) *cobra.Command {
	cmd := listVerb(a, "list [GROUP]", "List crons with their next starts and last results", "paceline cron list\npaceline cron list web -o wide",
		checked(cobra.MaximumNArgs(1)), cronListView(a),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.CronItem], error) {
			if len(args) == 0 {
				return c.ListCrons(ctx, opts...)
			}

			group, name, _ := strings.Cut(args[0], "/")
			list, err := c.GroupCrons(ctx, group, opts...)
			if err == nil && name != "" {
				list.Items = slices.DeleteFunc(list.Items, func(item client.CronItem) bool { return item.Name != name })
			}
			return list, err
		})
	return a.live(watchable(cmd), groupNames)
}

func cronGet(a *app) *cobra.Command {
	cmd := a.verb("get GROUP NAME", "Show a cron with its last results", "paceline cron get web nightly\npaceline cron get web nightly -o yaml", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			cron, err := c.GetCron(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			if !a.human() {
				return showOne(a, a.Out, cronView(), cron)
			}

			item, err := cronItem(ctx, c, cron)
			if err != nil {
				return err
			}
			return a.describeCron(item)
		})
	return a.live(cmd, groupNames, cronNames)
}

func cronDelete(a *app) *cobra.Command {
	var w writeFlags
	cmd := a.verb("delete GROUP NAME", "Delete a cron; a run that has begun continues", "paceline cron delete web nightly", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteCron(ctx, args[0], args[1], w.options()...); err != nil {
				return err
			}
			return a.said("cron %s/%s deleted", args[0], args[1])
		})
	w.add(cmd)
	return a.live(cmd, groupNames, cronNames)
}

func cronRun(a *app) *cobra.Command {
	var detach bool
	cmd := a.verb("run GROUP NAME", "Run a cron's command now", "paceline cron run web nightly\npaceline cron run web nightly --detach", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			r, err := c.RunCron(context.WithoutCancel(ctx), args[0], args[1]) // an interrupt needs the run's id to stop it
			if err != nil {
				return err
			}
			if detach {
				return showOne(a, a.Out, runView(a), r)
			}
			return a.runToEnd(ctx, &runReader{app: a, c: c, run: r})
		})
	cmd.Long = cmd.Short + `, print its output, and exit with its status, as "paceline run" does.

It works while the cron is paused, and does not change the schedule. It is refused while another run of the cron
is running, unless the cron allows overlap. A success ends the cron's problem in "paceline status".`
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the command to finish")
	return a.live(cmd, groupNames, cronNames)
}

func cronReset(a *app) *cobra.Command {
	cmd := a.verb("reset GROUP NAME", "Set back a schedule that is ahead of the nodes' clocks", "paceline cron reset web nightly", exactly(2),
		showing(a, cronView(), func(ctx context.Context, c *client.Client, args []string) (*fsm.Cron, error) {
			return c.ResetCron(ctx, args[0], args[1])
		}))
	cmd.Long = cmd.Short + `.

After the nodes' clocks were wrong and have been set back, a cron waits until they reach the time that it has seen,
and "paceline status" reports it. This command ends the wait. A time that was started while the clocks were ahead
then starts again.`
	return a.live(cmd, groupNames, cronNames)
}
