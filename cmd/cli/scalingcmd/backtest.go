package scalingcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/scaling/whatif"
	"github.com/pacelinehq/paceline/scaling/whatif/page"
)

const backtestHelp = `Simulate scaling settings against recorded load. Nothing is changed.

The load comes from a group's history, or from a CSV file, in which case no cluster is needed.
Each --with overrides one setting, and all overrides are simulated together:

  POLICY=on, POLICY=off
  POLICY.SETTING=VALUE   target, above, metric; threshold, operator, periods, direction, adjustment,
                         adjustment-type, cooldown; cron, time-zone, duration, floor, ceiling
  NEW.type=TYPE          adds a policy, such as ahead.type=predictive
  grow.SETTING=VALUE     window, cooldown, rate, tolerance; the same for shrink
  min=N, max=N, max-hourly-cost=AMOUNT

Each --change alters the simulated instances from a time on, counted from the start of the load:

  TIME:SETTING=VALUE,... startup, carries, max-throughput; the values are those of the flags`

// backtestRun is one use of the backtest command.
type backtestRun struct {
	env              *command.Env
	source           loadSource
	req              client.BacktestRequest
	changes          []string
	html, svg, title string
}

// BacktestCommand makes `paceline backtest`.
func BacktestCommand(env *command.Env) *cobra.Command {
	r := &backtestRun{env: env}
	cmd := env.Verb("backtest [GROUP]", "Simulate scaling settings against recorded load",
		"paceline backtest web --days 14 --with ahead=on --compare hpa,knative,aws --html week.html\n"+
			"paceline backtest web --with load.target=80 --with pattern.target=80 --with shrink.window=10m\n"+
			"paceline backtest web --change 24h:carries=30%,startup=3m --change 48h:max-throughput=200\n"+
			"paceline backtest -f load.csv --scale-on requests=100\n"+
			"paceline backtest -f grafana.csv --scale-on requests=100 --column requests=2 --time-zone Europe/Berlin", command.Args(cobra.MaximumNArgs(1)), r.run)
	cmd.Long = backtestHelp
	f := cmd.Flags()
	f.StringArrayVar(&r.req.With, "with", nil, "setting to override, such as ahead=on (repeatable)")
	f.StringArrayVar(&r.changes, "change", nil, "change of the model in mid-trace, such as 24h:carries=30% (repeatable)")
	f.StringSliceVar(&r.req.Compare, "compare", nil, "also simulate models of other autoscalers: "+strings.Join(whatif.Models(), ", "))
	f.StringVar(&r.html, "html", "", "write an HTML report with charts to this file")
	f.StringVar(&r.svg, "svg", "", "write a single SVG chart to this file")
	f.StringVar(&r.title, "title", "", "title of the report or chart")
	r.source.add(cmd)
	r.source.fields.Percent(cmd, "peer-target", "input.model.peerTarget", "target utilization of the other autoscalers (default 70%)")
	command.CompleteWords(cmd, "compare", whatif.Models()...)
	command.GroupFlags(cmd, backtestFlagGroups)
	return env.Complete(cmd, command.GroupNames)
}

// run simulates the load of a file locally, or has the cluster simulate a group's history. It checks the report files first, so that
// a bad path does not waste the simulation.
func (r *backtestRun) run(ctx context.Context, c *client.Client, args []string) error {
	for _, path := range []string{r.html, r.svg} {
		if path == "" {
			continue
		}
		if err := userfile.CheckReport(path); err != nil {
			return err
		}
	}

	if r.html != "" {
		r.req.Points = page.HTMLPoints
	} else if r.svg != "" {
		r.req.Points = page.SVGPoints
	}
	for _, text := range r.changes {
		change, err := whatif.ParseChange(text)
		if err != nil {
			return exit.Usagef("invalid --change %.80q: %v", text, err)
		}
		r.req.Changes = append(r.req.Changes, change)
	}

	fileLoad, err := r.source.read(r.env, args, &r.req)
	if err != nil {
		return err
	}
	var result *client.Backtest
	if fileLoad != nil {
		result, err = whatif.Backtest(ctx, *fileLoad, r.req)
	} else {
		result, err = c.Backtest(ctx, args[0], r.req)
	}
	if err != nil {
		return err
	}
	return cmp.Or(printReport(r.env.Out, result, result.Group, backtestText(result)), r.writeChart(result, r.html, page.HTML), r.writeChart(result, r.svg, page.SVG))
}

// writeChart renders a backtest into the file of --html or --svg. It does nothing for an empty path.
func (r *backtestRun) writeChart(b *client.Backtest, path string, render func(*client.Backtest, string) []byte) error {
	if path == "" {
		return nil
	}
	if err := userfile.WriteReport(path, render(b, r.title)); err != nil {
		return exit.AsWriteFailure(err)
	}
	_, err := output.Printf(r.env.Out.Stderr, "wrote %s\n", path)
	return err
}

func groupAdvise(env *command.Env) *cobra.Command {
	var source loadSource
	cmd := env.Verb("advise NAME", "Recommend scaling settings based on the group's history",
		"paceline group advise web\npaceline group advise web --days 14 --above 0.1% --capacity 120", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var req client.AdviceRequest
			fileLoad, err := source.read(env, args, &req)
			if err != nil {
				return err
			}
			var advice *client.Advice
			if fileLoad != nil {
				advice, err = whatif.Advise(ctx, *fileLoad, req)
			} else {
				advice, err = c.Advise(ctx, args[0], req)
			}
			if err != nil {
				return err
			}
			text := backtestText(&advice.Backtest) + "\n" + advice.Summary + "\n"
			if len(advice.Commands) > 0 {
				text += "This is based on past load; future load may differ. To apply it:\n" + command.Indent(strings.Join(advice.Commands, "\n")) + "\n"
			}
			return printReport(env.Out, advice, args[0], text)
		})
	source.add(cmd)
	source.fields.Percent(cmd, "above", "above", "acceptable share of time with load above capacity (default 1%)")
	command.GroupFlags(cmd, backtestFlagGroups)
	return env.Complete(cmd, command.GroupNames)
}

// printReport writes a text for people, or the report itself for programs.
func printReport(out *output.Printer, report any, name, text string) error {
	if !out.ForPeople() {
		return output.Show(out, output.View[any]{Name: func(*any) string { return name }}, &report)
	}
	_, err := fmt.Fprint(out.Stdout, output.EscapeLines(text))
	return err
}

// backtestText returns the heading, the table with its numbers aligned right, and the notes.
func backtestText(b *client.Backtest) string {
	var text strings.Builder
	text.WriteString(whatif.Heading(b) + "\n\n")
	rows := whatif.Table(b)
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for k, cell := range row {
			widths[k] = max(widths[k], len(cell))
		}
	}
	for _, row := range rows {
		_, _ = output.Printf(&text, "%-*s", widths[0], row[0])
		for k, cell := range row[1:] {
			_, _ = output.Printf(&text, "   %*s", widths[k+1], cell)
		}
		text.WriteByte('\n')
	}
	for _, note := range b.Notes {
		text.WriteString("note: " + note + "\n")
	}
	return text.String()
}

// backtestFlagGroups are those of backtest and of group advise.
var backtestFlagGroups = []command.FlagGroup{
	{Title: "Scenario", Flags: []string{"with", "change", "compare", "peer-target", "above"}},
	{Title: "Load", Flags: []string{"file", "scale-on", "policies", "days", "metric"}},
	{Title: "CSV file", Flags: csvFlagNames},
	{Title: "Model", Flags: []string{
		"capacity", "carries", "max-throughput", "price", "startup", "drain", "service-time", "objective", "queue-timeout",
		"min", "max", "warmup", "shape", "scatter",
	}},
	{Title: "Report", Flags: []string{"html", "svg", "title"}},
}
