package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/whatif"
	"github.com/pacelinehq/paceline/internal/whatif/page"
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
	*app
	source           loadSource
	req              client.BacktestRequest
	changes          []string
	html, svg, title string
}

func backtestCommand(a *app) *cobra.Command {
	r := &backtestRun{app: a}
	cmd := a.verb("backtest [GROUP]", "Simulate scaling settings against recorded load",
		"paceline backtest web --days 14 --with ahead=on --compare hpa,knative,aws --html week.html\n"+
			"paceline backtest web --with load.target=80 --with pattern.target=80 --with shrink.window=10m\n"+
			"paceline backtest web --change 24h:carries=30%,startup=3m --change 48h:max-throughput=200\n"+
			"paceline backtest -f load.csv --scale-on requests=100\n"+
			"paceline backtest -f grafana.csv --scale-on requests=100 --column requests=2 --time-zone Europe/Berlin", checked(cobra.MaximumNArgs(1)), r.run)
	cmd.Long = backtestHelp
	f := cmd.Flags()
	f.StringArrayVar(&r.req.With, "with", nil, "setting to override, such as ahead=on (repeatable)")
	f.StringArrayVar(&r.changes, "change", nil, "change of the model in mid-trace, such as 24h:carries=30% (repeatable)")
	f.StringSliceVar(&r.req.Compare, "compare", nil, "also simulate models of other autoscalers: "+strings.Join(whatif.Models(), ", "))
	f.StringVar(&r.html, "html", "", "write an HTML report with charts to this file")
	f.StringVar(&r.svg, "svg", "", "write a single SVG chart to this file")
	f.StringVar(&r.title, "title", "", "title of the report or chart")
	r.source.add(cmd)
	r.source.fields.percent(cmd, "peer-target", "input.model.peerTarget", "target utilization of the other autoscalers (default 70%)")
	_ = cmd.RegisterFlagCompletionFunc("compare", cobra.FixedCompletions(whatif.Models(), cobra.ShellCompDirectiveNoFileComp))
	GroupFlags(cmd, backtestFlagGroups)
	return a.live(cmd, groupNames)
}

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
			return usagef("invalid --change %.80q: %v", text, err)
		}
		r.req.Changes = append(r.req.Changes, change)
	}

	subject, err := r.source.read(r.app, args, &r.req)
	if err != nil {
		return err
	}
	var b *client.Backtest
	if subject != nil {
		b, err = whatif.Backtest(ctx, *subject, r.req)
	} else {
		b, err = c.Backtest(ctx, args[0], r.req)
	}
	if err != nil {
		return err
	}
	return cmp.Or(r.showReport(b, b.Group, backtestText(b)), r.draw(b, r.html, page.HTML), r.draw(b, r.svg, page.SVG))
}

// draw writes a page or a picture, if it has a path.
func (r *backtestRun) draw(b *client.Backtest, path string, render func(*client.Backtest, string) []byte) error {
	if path == "" {
		return nil
	}
	if err := userfile.WriteReport(path, render(b, r.title)); err != nil {
		return asWriteFailure(err)
	}
	_, err := printf(r.Err, "wrote %s\n", path)
	return err
}

func groupAdvise(a *app) *cobra.Command {
	var source loadSource
	cmd := a.verb("advise NAME", "Recommend scaling settings based on the group's history",
		"paceline group advise web\npaceline group advise web --days 14 --above 0.1% --capacity 120", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var req client.AdviceRequest
			subject, err := source.read(a, args, &req)
			if err != nil {
				return err
			}
			var advice *client.Advice
			if subject != nil {
				advice, err = whatif.Advise(ctx, *subject, req)
			} else {
				advice, err = c.Advise(ctx, args[0], req)
			}
			if err != nil {
				return err
			}
			text := backtestText(&advice.Backtest) + "\n" + advice.Summary + "\n"
			if len(advice.Commands) > 0 {
				text += "This is based on past load; future load may differ. To apply it:\n" + indent(strings.Join(advice.Commands, "\n")) + "\n"
			}
			return a.showReport(advice, args[0], text)
		})
	source.add(cmd)
	source.fields.percent(cmd, "above", "above", "acceptable share of time with load above capacity (default 1%)")
	GroupFlags(cmd, backtestFlagGroups)
	return a.live(cmd, groupNames)
}

// showReport writes a text for people, or the report itself for programs.
func (a *app) showReport(report any, name, text string) error {
	if !a.human() {
		return showOne(a, a.Out, view[any]{name: func(*any) string { return name }}, &report)
	}
	_, err := fmt.Fprint(a.Out, clean(text))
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
		_, _ = printf(&text, "%-*s", widths[0], row[0])
		for k, cell := range row[1:] {
			_, _ = printf(&text, "   %*s", widths[k+1], cell)
		}
		text.WriteByte('\n')
	}
	for _, note := range b.Notes {
		text.WriteString("note: " + note + "\n")
	}
	return text.String()
}

// decodeInto reads a document into a value, and refuses fields that the value does not have.
func decodeInto(v any, d document, source string) error {
	raw, err := d.json()
	if err != nil {
		return err
	}
	in := json.NewDecoder(bytes.NewReader(raw))
	in.DisallowUnknownFields()
	if err := in.Decode(v); err != nil {
		return usagef("cannot parse %s: %s", source, strings.TrimPrefix(err.Error(), "json: "))
	}
	return nil
}
