// Package scalingcmd has the commands autoscaler, policy, metrics, decision, history, backtest, cost and pool.
package scalingcmd

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// GroupVerbs returns the verbs of `paceline group` that explain a group's size.
func GroupVerbs(env *command.Env) []*cobra.Command {
	return []*cobra.Command{groupWhy(env), groupDecisions(env), groupActivities(env), groupAdvise(env)}
}

func groupWhy(env *command.Env) *cobra.Command {
	var watch *bool
	cmd := env.Verb("why NAME", "Explain a group's size, and why its requests are slow or fail", "paceline group why web\npaceline group why web --watch", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			verdicts := verdictPrinter{out: env.Out, client: c, group: args[0]}
			read := func(ctx context.Context, opts ...client.Option) (*client.Why, error) {
				return c.WhyWithVerdict(ctx, args[0], append(opts, client.WithFilter("wait", verdictWait))...)
			}
			return command.Watch(ctx, env.Out, *watch, read, func(w io.Writer, why *client.Why) error {
				if !env.Out.ForPeople() {
					return env.Out.EncodeTo(w, why)
				}

				verdicts.print(ctx, w, why.Verdict)
				if len(why.Policies) > 0 || len(why.Blocked) > 0 || why.Verdict.RulesOutCapacity() {
					return showWhy(w, why, "")
				}

				g, err := c.GetGroup(ctx, why.Group)
				if err != nil {
					return err
				}
				if g.EveryNode {
					return showWhy(w, why, "")
				}
				return showWhy(w, why, autoscaleHint(g))
			})
		})
	watch = command.WatchFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// autoscaleHint returns a command that gives a group its first policies. The command sets --min or --max only if the present limits
// would keep the policies from working.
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

func showWhy(w io.Writer, why *client.Why, hint string) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	line := func(label, text string) { _, _ = output.Printf(table, "%s\t%s\n", label, text) }
	_, _ = output.Printf(table, "%s\n", why.Summary)
	for _, text := range why.Blocked {
		line("  blocked", text)
	}
	if why.Overload != "" {
		line("  overload", why.Overload)
	}
	for _, p := range why.Policies {
		line("  "+p.Policy, p.Reason)
	}
	if why.NotCounted != "" {
		line("  not counted", why.NotCounted)
	}
	for _, text := range why.Learned {
		line("  learned", text)
	}
	for _, text := range why.Held {
		line("  held", text)
	}
	if speed := healthySpeed(why.Verdict); speed != "" {
		line("  responses", speed)
	}
	if len(why.Next) > 0 {
		line("next", strings.Join(why.Next, "; "))
	}
	if hint != "" {
		line("hint", "if it should follow its load: "+hint)
	}
	return table.Flush()
}

// AutoscalerCommand makes `paceline autoscaler`.
func AutoscalerCommand(env *command.Env) *cobra.Command {
	return command.Noun("autoscaler", "Suspend and resume automatic scaling", autoscalerSuspend(env), autoscalerResume(env), autoscalerSuspensions(env))
}

func suspensionView(out *output.Printer) output.View[fsm.Suspension] {
	return output.View[fsm.Suspension]{
		Name: func(s *fsm.Suspension) string { return s.Group + "/" + s.Policy },
		Columns: []output.Column[fsm.Suspension]{
			{Title: "GROUP", Cell: func(s *fsm.Suspension) string { return cmp.Or(s.Group, "(all)") }},
			{Title: "POLICY", Cell: func(s *fsm.Suspension) string { return cmp.Or(s.Policy, "(all)") }},
			{Title: "SINCE", Cell: func(s *fsm.Suspension) string { return out.Stamp(s.Since) }},
			{Title: "UNTIL", Cell: func(s *fsm.Suspension) string {
				if s.Until.IsZero() {
					return "resumed"
				}
				return s.Until.Local().Format(time.DateTime)
			}},
			{Title: "BY", Cell: func(s *fsm.Suspension) string { return output.Dash(s.Actor) }},
			{Title: "REASON", Cell: func(s *fsm.Suspension) string { return s.Reason }},
		},
	}
}

// scopedVerb makes a verb that applies to one policy, one group, or with --all every group.
func scopedVerb(env *command.Env, verb, short, example string, run func(ctx context.Context, c *client.Client, group, policy string) error) *cobra.Command {
	var all bool
	cmd := env.Verb(verb+" [GROUP] [POLICY]", short, example, command.Args(cobra.MaximumNArgs(2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if all == (len(args) > 0) || slices.Contains(args, "") {
				return exit.Usagef("specify a group, a group and a policy, or --all")
			}
			args = append(args, "", "") // an omitted group or policy means all
			return run(ctx, c, args[0], args[1])
		})
	cmd.Flags().BoolVar(&all, "all", false, "apply to the whole autoscaler")
	return env.Complete(cmd, command.GroupNames, policyNames)
}

func autoscalerSuspend(env *command.Env) *cobra.Command {
	var req client.SuspendRequest
	cmd := scopedVerb(env, "suspend", "Suspend autoscaling; failed instances are still replaced",
		"paceline autoscaler suspend web --for 2h --reason 'load test'\npaceline autoscaler suspend web busy --reason 'its metric is wrong'\n"+
			"paceline autoscaler suspend --all --for 30m --reason 'database upgrade'",
		func(ctx context.Context, c *client.Client, group, policy string) error {
			if req.Reason == "" {
				return exit.Usagef("--reason is required, so that others can see why scaling is suspended")
			}
			s, err := c.SuspendScaling(ctx, group, policy, req)
			if err != nil {
				return err
			}
			return output.Show(env.Out, suspensionView(env.Out), s)
		})
	cmd.Flags().StringVar(&req.Reason, "reason", "", "reason for the suspension (required)")
	cmd.Flags().DurationVar((*time.Duration)(&req.For), "for", 0, "how long to suspend scaling (default: until resumed)")
	return cmd
}

func autoscalerResume(env *command.Env) *cobra.Command {
	return scopedVerb(env, "resume", "Resume autoscaling; takes the same arguments as suspend", "paceline autoscaler resume web\npaceline autoscaler resume --all",
		func(ctx context.Context, c *client.Client, group, policy string) error {
			if err := c.ResumeScaling(ctx, group, policy); err != nil {
				return err
			}
			return env.Out.Say("suspension lifted")
		})
}

func autoscalerSuspensions(env *command.Env) *cobra.Command {
	return command.ListAll(env, "suspensions", "List active suspensions", "paceline autoscaler suspensions",
		suspensionView(env.Out), (*client.Client).Suspensions)
}
