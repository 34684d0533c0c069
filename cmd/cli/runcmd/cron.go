package runcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// CronCommand makes `paceline cron`.
func CronCommand(env *command.Env) *cobra.Command {
	create := cronWriteVerb(env, "create", "create GROUP NAME --at EXPRESSION -- COMMAND [ARG...]", "Run a command of a group on a schedule",
		"paceline cron create web nightly --at '0 3 * * *' --time-zone Europe/Berlin -- bin/manage nightly\n"+
			"paceline cron create web mail --at '*/5 * * * *' --timeout 4m -- bin/manage send-mail")
	create.Long = create.Short + `.

Each start is a run, as with "paceline run", of the group's last good version. No scheduled time starts twice, and
a failed run is not repeated. While a run is still running, the next start is skipped. After an outage the newest
missed start is made up, unless it is older than --deadline. Failed runs and missed starts are problems in
"paceline status".`

	update := cronWriteVerb(env, "update", "update GROUP NAME [-- COMMAND [ARG...]]", "Update, pause or resume a cron; fields that you do not specify are unchanged",
		"paceline cron update web nightly --at '30 2 * * *'\npaceline cron update web nightly -- bin/manage nightly --all\n"+
			"paceline cron update web nightly --paused\npaceline cron update web nightly --paused=false")

	cmd := command.Noun("cron", "Manage scheduled runs", create, cronList(env), cronGet(env), update, cronDelete(env), cronRun(env), cronReset(env))
	cmd.Long = cmd.Short + ".\n\nName a cron as GROUP NAME or as GROUP/NAME."
	return cmd
}

func cronFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	f.Text(cmd, "at", "at", "cron `expression`: minute, hour, day of month, month and day of week, such as '0 3 * * *'; or a name such as @daily")
	f.Text(cmd, "time-zone", "timeZone", "time zone of --at, such as Europe/Berlin (default UTC)")
	f.Duration(cmd, "timeout", "timeout", "stop a run after this long (default 1h)")
	f.Number(cmd, "cpu", "resources.cpu", "CPU cores of each run, such as 0.5 or 500m (default: those of an instance)")
	f.Integer(cmd, "memory", "resources.memoryMiB", "memory of each run, in MiB or with a unit (default: that of an instance)")
	f.Duration(cmd, "deadline", "deadline", "how late a run may start; after that the start is missed (default 1h)")
	f.Bool(cmd, "overlap", "overlap", "start a run even if an earlier one is still running")
	f.Bool(cmd, "paused", "paused", "start no scheduled runs")
	return f
}

// cronArgs accepts GROUP and NAME, and a command after --.
func cronArgs(cmd *cobra.Command, args []string) error {
	names := len(args)
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		names -= cmd.Flags().NArg() - dash // count from the end, because GROUP/NAME has become two arguments
	}

	if names != 2 {
		return exit.Usagef("expected a group and a name for the cron; the command comes after --").
			WithHint("quote the expression: " + cmd.CommandPath() + " web nightly --at '0 3 * * *' -- bin/manage nightly")
	}
	return nil
}

// cronWriteVerb makes create or update. Unlike those of other resources, they accept a command as arguments.
func cronWriteVerb(env *command.Env, verb, use, short, example string) *cobra.Command {
	r := spec.Resource[fsm.Cron]{Env: env, Kind: fsm.KindCron, View: cronView(), After: noteNextStart}
	var file string
	var w command.WriteFlags
	var f *spec.Fields
	var cmd *cobra.Command

	cmd = env.Verb(use, short, example, cronArgs, func(ctx context.Context, c *client.Client, args []string) error {
		d, from, err := spec.ReadDocument(env, file, fsm.KindCron)
		if err != nil {
			return err
		}
		if err := f.Fill(cmd, d); err != nil {
			return err
		}
		if len(args) > 2 {
			d["command"] = args[2:]
		}
		if err := from.CheckBlanks(ctx, c, spec.PathOf(fsm.KindCron, args[:2]...), d); err != nil {
			return err
		}

		opts := w.Options()
		switch {
		case verb == "update" && len(d) == 0:
			return &exit.UsageError{Text: "no changes specified", Hint: "see: " + cmd.CommandPath() + " --help"}
		case verb == "create" && d["command"] == nil:
			return &exit.UsageError{Text: "missing command", Hint: "put it after --: paceline cron create web nightly --at '0 3 * * *' -- bin/manage nightly"}
		case verb == "create":
			opts = append(opts, client.IfAbsent())
		}
		return from.Locate(cmd, r.Write(ctx, c, verb, args[:2], d, opts, 0))
	})

	f = cronFields(cmd)
	cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file, or - for standard input; flags override its fields")
	if verb == "create" {
		w.AddKey(cmd)
		return env.Complete(cmd, command.GroupNames)
	}
	w.Add(cmd)
	return env.Complete(cmd, command.GroupNames, CronNames)
}

// noteNextStart prints when a cron that was written runs next, so that a mistake in its expression shows at once.
func noteNextStart(ctx context.Context, out *output.Printer, c *client.Client, cron *fsm.Cron) error {
	item, err := cronItem(ctx, c, cron, command.Strong)
	if err == nil && !item.NextStartAt.IsZero() {
		out.Notef("next start: %s", out.NextStart(item.NextStartAt, item.TimeZone))
	}
	return err
}

// cronItem returns a cron's entry in its group's list, which adds the next start and the running runs.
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

// CronNames lists the crons of the group that is the first argument.
var CronNames = command.NamesWithin((*client.Client).GroupCrons, func(c *client.CronItem) string { return c.Name })

func cronList(env *command.Env) *cobra.Command {
	cmd := command.ListVerb(env, "list [GROUP]", "List crons with their next starts and last results", "paceline cron list\npaceline cron list web -o wide",
		command.Args(cobra.MaximumNArgs(1)), cronListView(env.Out),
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
	return env.Complete(command.WithWatch(cmd), command.GroupNames)
}

func cronGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get GROUP NAME", "Show a cron with its last results", "paceline cron get web nightly\npaceline cron get web nightly -o yaml", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			cron, err := c.GetCron(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			if !env.Out.ForPeople() {
				return output.Show(env.Out, cronView(), cron)
			}

			item, err := cronItem(ctx, c, cron)
			if err != nil {
				return err
			}
			return describeCron(env.Out, item)
		})
	return env.Complete(cmd, command.GroupNames, CronNames)
}

func cronDelete(env *command.Env) *cobra.Command {
	var w command.WriteFlags
	cmd := env.Verb("delete GROUP NAME", "Delete a cron; a run that has begun continues", "paceline cron delete web nightly", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteCron(ctx, args[0], args[1], w.Options()...); err != nil {
				return err
			}
			return env.Out.Say("cron %s/%s deleted", args[0], args[1])
		})
	w.Add(cmd)
	return env.Complete(cmd, command.GroupNames, CronNames)
}

func cronRun(env *command.Env) *cobra.Command {
	var detach bool
	cmd := env.Verb("run GROUP NAME", "Run a cron's command now", "paceline cron run web nightly\npaceline cron run web nightly --detach", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			r, err := c.RunCron(context.WithoutCancel(ctx), args[0], args[1]) // an interrupt needs the run's id to stop it
			if err != nil {
				return err
			}
			if detach {
				return output.Show(env.Out, runView(env.Out), r)
			}
			return runToEnd(ctx, env.Out, &logs.RunReader{Out: env.Out, Client: c, Run: r})
		})
	cmd.Long = cmd.Short + `, print its output, and exit with its status, as "paceline run" does.
The output shows * in place of secrets and tokens.

It works while the cron is paused, and does not change the schedule. It is refused while another run of the cron
is running, unless the cron allows overlap. A success ends the cron's problem in "paceline status".`
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the command to finish")
	return env.Complete(cmd, command.GroupNames, CronNames)
}

func cronReset(env *command.Env) *cobra.Command {
	cmd := env.Verb("reset GROUP NAME", "Set back a schedule that is ahead of the nodes' clocks", "paceline cron reset web nightly", command.Exactly(2),
		command.Showing(env.Out, cronView(), func(ctx context.Context, c *client.Client, args []string) (*fsm.Cron, error) {
			return c.ResetCron(ctx, args[0], args[1])
		}))
	cmd.Long = cmd.Short + `.

After the nodes' clocks were wrong and have been set back, a cron waits until they reach the time that it has seen,
and "paceline status" reports it. This command ends the wait. A time that was started while the clocks were ahead
then starts again.`
	return env.Complete(cmd, command.GroupNames, CronNames)
}

func cronView() output.View[fsm.Cron] {
	return output.View[fsm.Cron]{
		Name: (*fsm.Cron).Key,
		Columns: []output.Column[fsm.Cron]{
			{Title: "GROUP", Cell: func(c *fsm.Cron) string { return c.Group }},
			{Title: "NAME", Cell: func(c *fsm.Cron) string { return c.Name }},
			{Title: "AT", Cell: cronSchedule},
			{Title: "COMMAND", Cell: func(c *fsm.Cron) string { return strings.Join(c.Command, " ") }},
			{Title: "PAUSED", Cell: func(c *fsm.Cron) string { return strconv.FormatBool(c.Paused) }},
			{Title: "REVISION", Wide: true, Cell: func(c *fsm.Cron) string { return strconv.FormatUint(c.Revision, 10) }},
		},
	}
}

func cronListView(out *output.Printer) output.View[client.CronItem] {
	type item = client.CronItem
	return output.View[item]{
		Name: func(c *item) string { return c.Key() },
		Columns: []output.Column[item]{
			{Title: "GROUP", Cell: func(c *item) string { return c.Group }},
			{Title: "NAME", Cell: func(c *item) string { return c.Name }},
			{Title: "AT", Cell: func(c *item) string { return cronSchedule(&c.Cron) }},
			{Title: "STATE", Cell: cronState},
			{Title: "NEXT START", Cell: func(c *item) string { return out.NextStart(c.NextStartAt, c.TimeZone) }},
			{Title: "LAST RESULT", Cell: func(c *item) string {
				if len(c.Status.Results) == 0 {
					return "-"
				}
				return fmt.Sprintf("%s %s ago", c.Status.Results[0].Outcome, out.Age(c.Status.Results[0].EndedAt))
			}},
			{Title: "COMMAND", Wide: true, Cell: func(c *item) string { return strings.Join(c.Command, " ") }},
		},
	}
}

func cronResultView(out *output.Printer) output.View[fsm.CronResult] {
	type result = fsm.CronResult
	return output.View[result]{
		Columns: []output.Column[result]{
			{Title: "SCHEDULED", Cell: func(r *result) string {
				if r.ScheduledAt.IsZero() {
					return "manual"
				}
				return r.ScheduledAt.UTC().Format("2006-01-02 15:04 UTC")
			}},
			{Title: "OUTCOME", Cell: func(r *result) string {
				if r.Count > 1 {
					return fmt.Sprintf("%s (%d starts)", r.Outcome, r.Count)
				}
				return string(r.Outcome)
			}},
			{Title: "RUN", Cell: func(r *result) string {
				if r.Run == 0 {
					return "-"
				}
				return strconv.Itoa(r.Run)
			}},
			{Title: "DURATION", Cell: func(r *result) string {
				if r.StartedAt.IsZero() {
					return "-"
				}
				return r.EndedAt.Sub(r.StartedAt).Round(time.Second).String()
			}},
			{Title: "AGE", Cell: func(r *result) string { return out.Age(r.EndedAt) }},
			{Title: "REASON", Cell: func(r *result) string { return output.Dash(r.Reason) }},
		},
	}
}

func cronSchedule(c *fsm.Cron) string { return c.At + " " + cmp.Or(c.TimeZone, "UTC") }

// cronState returns the STATE cell of a cron.
func cronState(c *client.CronItem) string {
	switch {
	case len(c.Running) > 0:
		return "running"
	case c.Paused:
		return "paused"
	case c.Status.Unparsable || !c.Status.BlockedSince.IsZero():
		return "blocked"
	case c.Failing:
		return "failing"
	}
	return "active"
}

// describeCron prints a cron's settings and state, and a table of its last results.
func describeCron(out *output.Printer, c *client.CronItem) error {
	state := cronState(c)
	for _, id := range c.Running {
		state += fmt.Sprintf(", run %d", id)
	}

	lines := [][2]string{
		{"cron", c.Key()},
		{"at", cronSchedule(&c.Cron)},
		{"command", strings.Join(c.Command, " ")},
		{"timeout", c.TimeoutOrDefault().String()},
		{"deadline", c.DeadlineOrDefault().String()},
		{"overlap", strconv.FormatBool(c.Overlap)},
		{"state", state},
		{"next start", out.NextStart(c.NextStartAt, c.TimeZone)},
	}
	if _, err := fmt.Fprint(out.Stdout, output.Labeled(12, lines)); err != nil || len(c.Status.Results) == 0 {
		return err
	}

	results := c.Status.Results
	if failure := c.Status.LastFailure; failure.Outcome != "" && failure.EndedAt.Before(results[len(results)-1].EndedAt) { // too old to be among the results
		results = slices.Concat(results, []fsm.CronResult{failure})
	}
	return output.AppendTable(out, out.Stdout, cronResultView(out), results)
}
