package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func groupWhy(a *app) *cobra.Command {
	var again *bool
	cmd := a.verb("why NAME", "Explain a group's size and what would change it", "paceline group why web\npaceline group why web --watch", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return watch(ctx, a, *again, readerOf(c.Why, args[0]), func(w io.Writer, why *fsm.Why) error {
				if !a.human() || len(why.Policies) > 0 || len(why.Blocked) > 0 {
					return a.showWhy(w, why, "")
				}

				g, err := c.GetGroup(ctx, why.Group)
				if err != nil {
					return err
				}
				if g.EveryNode {
					return a.showWhy(w, why, "")
				}
				return a.showWhy(w, why, autoscaleHint(g))
			})
		})
	again = watchFlag(cmd)
	return a.live(cmd, groupNames)
}

// autoscaleHint is a command that gives a group its first policies. It changes a limit only if they need that.
func autoscaleHint(g *fsm.Group) string {
	words := []string{"paceline group update", g.Name}
	metric, minSize := "requests=100", g.MinSize
	if g.Service == nil {
		metric, minSize = "cpu=60", max(1, g.MinSize) // without an instance, there is no CPU load to measure
	}

	if minSize != g.MinSize {
		words = append(words, "--min", strconv.Itoa(minSize))
	}
	if g.MaxSize <= minSize {
		words = append(words, "--max", strconv.Itoa(max(10, 2*minSize)))
	}
	return strings.Join(append(words, "--scale-on", metric), " ")
}

func (a *app) showWhy(w io.Writer, why *fsm.Why, hint string) error {
	if !a.human() {
		return a.encodeLine(w, why)
	}
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	line := func(label, text string) { _, _ = printf(table, "%s\t%s\n", label, text) }
	_, _ = printf(table, "%s\n", why.Summary)
	for _, text := range why.Blocked {
		line("  blocked", text)
	}
	if why.Overload != "" {
		line("  overload", why.Overload)
	}
	for _, p := range why.Policies {
		line("  "+p.Policy, p.Reason)
	}
	for _, text := range why.Learned {
		line("  learned", text)
	}
	for _, text := range why.Held {
		line("  held", text)
	}
	if len(why.Next) > 0 {
		line("next", strings.Join(why.Next, "; "))
	}
	if hint != "" {
		line("hint", hint)
	}
	return table.Flush()
}

// scalingFields are the flags that say how a group is scaled.
func scalingFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().String("scale-on", "", "create the default scaling policies for `METRIC=TARGET`, such as requests=100; TARGET is the capacity per instance")
	f.number(cmd, "max-hourly-cost", "scaling.maxHourlyCost", "hourly cost limit for scaling policies, based on the template's price; 0 for no limit")
	cooldownUsage := map[string]string{
		"grow":   "minimum time after a policy has grown the group before it may grow again",
		"shrink": "minimum time after a size change before the group may shrink",
	}
	for _, way := range []string{"grow", "shrink"} {
		path, rate := "scaling."+way+".", way+"-rate"
		f.span(cmd, way+"-window", path+"window", way+" only after it has been needed for this long")
		f.span(cmd, way+"-cooldown", path+"cooldown", cooldownUsage[way])
		f.percent(cmd, way+"-tolerance", path+"tolerance", way+" only when the load is past the threshold by this margin, such as 10%")
		cmd.Flags().String(rate, "", way+" by at most this many instances per minute, such as 4 or 25%; 0 for no limit")
		f.tie(cmd, rate, path+"ratePercent", rateReader(rate, true))
		f.tie(cmd, rate, path+"rate", rateReader(rate, false))
	}
}

// rateReader reads a flag if it is a percentage, or if it is not; the other form is set to 0.
func rateReader(flag string, percent bool) func(*cobra.Command) (any, error) {
	return func(c *cobra.Command) (any, error) {
		text, isPercent := strings.CutSuffix(c.Flag(flag).Value.String(), "%")
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, fmt.Errorf("--%s must be a whole number or a percentage, such as 4 or 25%%", flag)
		}
		if isPercent != percent {
			return 0, nil
		}
		return n, nil
	}
}

// scaleOn returns the options for a command's --scale-on, if that is given.
func scaleOn(cmd *cobra.Command) []client.Option {
	if !cmd.Flags().Changed("scale-on") {
		return nil
	}
	return []client.Option{client.ScaleOn(cmp.Or(cmd.Flag("scale-on").Value.String(), "="))}
}

// tellPushedMetric says if --scale-on names a metric that the cluster does not measure.
func (a *app) tellPushedMetric(cmd *cobra.Command, group string) {
	text, _ := cmd.Flags().GetString("scale-on") // empty for a command without the flag
	if metric, _, ok := strings.Cut(text, "="); ok && fsm.ValidMetric(metric) && !fsm.IsBuiltin(metric) {
		_, _ = printf(a.Err, "note: %s is not a built-in metric like requests or cpu; push it every 2s: paceline metrics push %s %s=VALUE\n", metric, group, metric)
	}
}

func autoscalerCommand(a *app) *cobra.Command {
	return noun("autoscaler", "Suspend and resume automatic scaling", autoscalerSuspend(a), autoscalerResume(a), autoscalerSuspensions(a))
}

func suspensionView(a *app) view[fsm.Suspension] {
	return view[fsm.Suspension]{
		name: func(s *fsm.Suspension) string { return s.Group + "/" + s.Policy },
		columns: []column[fsm.Suspension]{
			{title: "GROUP", cell: func(s *fsm.Suspension) string { return cmp.Or(s.Group, "(all)") }},
			{title: "POLICY", cell: func(s *fsm.Suspension) string { return cmp.Or(s.Policy, "(all)") }},
			{title: "SINCE", cell: func(s *fsm.Suspension) string { return a.stamp(s.Since) }},
			{title: "UNTIL", cell: func(s *fsm.Suspension) string {
				if s.Until.IsZero() {
					return "resumed"
				}
				return s.Until.Local().Format(time.DateTime)
			}},
			{title: "BY", cell: func(s *fsm.Suspension) string { return dash(s.Actor) }},
			{title: "REASON", cell: func(s *fsm.Suspension) string { return s.Reason }},
		},
	}
}

// scopedVerb is a command about one policy, one group, or with --all every group.
func scopedVerb(a *app, verb, short, example string, run func(ctx context.Context, c *client.Client, group, policy string) error) *cobra.Command {
	var all bool
	cmd := a.verb(verb+" [GROUP] [POLICY]", short, example, checked(cobra.MaximumNArgs(2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if all == (len(args) > 0) || slices.Contains(args, "") {
				return usagef("specify a group, a group and a policy, or --all")
			}
			args = append(args, "", "")
			return run(ctx, c, args[0], args[1])
		})
	cmd.Flags().BoolVar(&all, "all", false, "apply to the whole autoscaler")
	return a.live(cmd, groupNames, policyNames)
}

func autoscalerSuspend(a *app) *cobra.Command {
	var req client.SuspendRequest
	cmd := scopedVerb(a, "suspend", "Suspend autoscaling; failed instances are still replaced",
		"paceline autoscaler suspend web --for 2h --reason 'load test'\npaceline autoscaler suspend web busy --reason 'its metric is wrong'\n"+
			"paceline autoscaler suspend --all --for 30m --reason 'database upgrade'",
		func(ctx context.Context, c *client.Client, group, policy string) error {
			if req.Reason == "" {
				return usagef("--reason is required, so that others can see why scaling is suspended")
			}
			s, err := c.SuspendScaling(ctx, group, policy, req)
			if err != nil {
				return err
			}
			return showOne(a, a.Out, suspensionView(a), s)
		})
	cmd.Flags().StringVar(&req.Reason, "reason", "", "reason for the suspension (required)")
	cmd.Flags().DurationVar((*time.Duration)(&req.For), "for", 0, "how long to suspend scaling (default: until resumed)")
	return cmd
}

func autoscalerResume(a *app) *cobra.Command {
	return scopedVerb(a, "resume", "Resume autoscaling; takes the same arguments as suspend", "paceline autoscaler resume web\npaceline autoscaler resume --all",
		func(ctx context.Context, c *client.Client, group, policy string) error {
			if err := c.ResumeScaling(ctx, group, policy); err != nil {
				return err
			}
			return a.said("suspension lifted")
		})
}

func autoscalerSuspensions(a *app) *cobra.Command {
	return listAll(a, "suspensions", "List active suspensions", "paceline autoscaler suspensions",
		suspensionView(a), (*client.Client).Suspensions)
}
