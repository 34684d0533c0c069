package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// policyView shows policies, with their status where that is known.
func policyView(a *app, status map[string]fsm.PolicyStatus) view[fsm.Policy] {
	return view[fsm.Policy]{
		name: func(p *fsm.Policy) string { return p.Name },
		columns: []column[fsm.Policy]{
			{title: "GROUP", wide: true, cell: func(p *fsm.Policy) string { return p.Group }},
			{title: "NAME", cell: func(p *fsm.Policy) string { return p.Name }},
			{title: "TYPE", cell: func(p *fsm.Policy) string { return string(p.Type) }},
			{title: "MODE", cell: func(p *fsm.Policy) string {
				if status[p.Group+"/"+p.Name].Verdict == fsm.VerdictSuspended {
					return string(fsm.VerdictSuspended)
				}
				return string(p.ModeInForce())
			}},
			{title: "RULE", cell: policy.Rule},
			{title: "COOLDOWN", cell: func(p *fsm.Policy) string {
				if left := status[p.Group+"/"+p.Name].CooldownLeft; left > 0 {
					return left.String() + " left"
				}
				if !p.IsStep() {
					return "-"
				}
				return p.Cooldown.String()
			}},
			{title: "TRIGGERED", cell: func(p *fsm.Policy) string { return a.age(p.LastTriggeredAt) }},
			{title: "REVISION", wide: true, cell: func(p *fsm.Policy) string { return strconv.FormatUint(p.Revision, 10) }},
		},
	}
}

// signs are the operators as people write them. The table is never changed.
var signs = map[string]fsm.Operator{">": fsm.Greater, "<": fsm.Less, ">=": fsm.GreaterEqual, "<=": fsm.LessEqual}

func policyCommand(a *app) *cobra.Command {
	r := resource[fsm.Policy]{
		app: a, kind: "policy", group: true, view: policyView(a, nil), names: []namer{groupNames, policyNames}, fields: policyFields,
		flagGroups: policyFlagGroups,
		after: func(ctx context.Context, c *client.Client, p *fsm.Policy) error {
			return cmp.Or(a.tellLowerTarget(ctx, c, p), a.tellUnknownMetric(ctx, c, p))
		},
	}
	create := r.create("paceline policy create web load --type target --metric requests --target 100\n" +
		"paceline policy create web ahead --type predictive --metric requests --target 100 --above 1% --mode shadow\n" +
		"paceline policy create web office --type schedule --cron '0 8 * * mon-fri' --time-zone Europe/Berlin --duration 10h --floor 4\n" +
		"paceline policy create web busy --metric cpu --operator '>' --threshold 70 --direction up --adjustment 1\n" +
		"paceline policy create web -f busy.yaml")
	update := r.update("paceline policy update web busy --threshold 80\npaceline policy update web busy --mode off")
	return noun("policy", "Manage scaling policies", create, update, r.put(), policyGet(a), policyList(a), policyDelete(a))
}

// policyFields are the flags that describe a policy.
func policyFields(cmd *cobra.Command) *fields {
	f := &fields{}
	metrics := make([]string, 0, 8)
	help := "metric to scale on: "
	for _, m := range fsm.BuiltinMetrics() {
		metrics = append(metrics, m.Name+"\t"+m.Unit)
		help += m.Name + " (" + m.Unit + "), "
	}
	f.text(cmd, "metric", "metric", help+"a metric that you push, or a name for the result of --query or --formula")
	f.text(cmd, "type", "type", "policy type: step (the default), target, predictive or schedule")
	f.tie(cmd, "mode", "enabled", func(*cobra.Command) (any, error) { return true, nil }) // or the mode would not count
	f.text(cmd, "mode", "mode", "on (the default), off, or shadow (only report what the policy would do)")
	f.text(cmd, "query", "query", "Prometheus query that provides the metric")
	f.text(cmd, "formula", "formula", "formula that computes the metric from other metrics, such as 'requests + 5 * jobs'")
	f.integer(cmd, "fallback", "fallback.size", "size to propose when the metric has been missing for --fallback-after")
	f.span(cmd, "fallback-after", "fallback.after", "how long the metric must be missing before --fallback applies (default 5m)")
	f.number(cmd, "target", "target", "capacity per instance, in units of the metric; headroom is added")
	f.percent(cmd, "above", "above", "predictive only: acceptable share of time with load above capacity (default 1%)")
	f.text(cmd, "cron", "schedule.cron", "start of each period, as a cron expression: minute, hour, day of month, month, day of week; or a name such as @daily")
	f.text(cmd, "time-zone", "schedule.timeZone", "time zone of --cron, such as Europe/Berlin (default UTC)")
	f.span(cmd, "duration", "schedule.duration", "length of each period")
	f.integer(cmd, "floor", "schedule.floor", "minimum size during a period")
	f.integer(cmd, "ceiling", "schedule.ceiling", "maximum size during a period")
	cmd.Flags().StringArray("step", nil, "additional step as THRESHOLD=ADJUSTMENT, such as 90=3 (repeatable)")
	f.tie(cmd, "step", "steps", readSteps)
	cmd.Flags().String("operator", "", "comparison: greater, less, greater_equal or less_equal (or >, <, >=, <=)")
	f.tie(cmd, "operator", "operator", func(c *cobra.Command) (any, error) {
		o, err := c.Flags().GetString("operator")
		return cmp.Or(signs[o], fsm.Operator(o)), err
	})
	f.number(cmd, "threshold", "threshold", "value to compare the metric with")
	f.integer(cmd, "periods", "evaluationPeriods", fmt.Sprintf("consecutive evaluations (one every 5s), or samples of a rarer metric, that must breach the threshold (default %d for a new policy)", fsm.UsualPeriods))
	f.text(cmd, "direction", "direction", "scaling direction: up or down")
	f.integer(cmd, "adjustment", "adjustment", "amount to change the size by")
	f.text(cmd, "adjustment-type", "adjustmentType", "unit of --adjustment: absolute or percentage")
	f.span(cmd, "cooldown", "cooldown", "minimum time since this policy last scaled (to grow) or since any size change (to shrink) (default 5m)")
	f.boolean(cmd, "enabled", "enabled", "set to false to disable the policy")
	words := map[string][]string{
		"operator": {"greater", "less", "greater_equal", "less_equal"}, "direction": {"up", "down"},
		"adjustment-type": {"absolute", "percentage"}, "metric": metrics,
		"type": {"step", "target", "predictive", "schedule"}, "mode": {"on", "off", "shadow"},
	}
	for flag, list := range words {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(list, cobra.ShellCompDirectiveNoFileComp))
	}
	return f
}

func readSteps(c *cobra.Command) (any, error) {
	list, err := c.Flags().GetStringArray("step")
	steps := make([]fsm.Step, len(list))
	for k, text := range list {
		if _, err := fmt.Sscanf(text, "%g=%d\n", &steps[k].Threshold, &steps[k].Adjustment); err != nil {
			return nil, fmt.Errorf("--step must be THRESHOLD=ADJUSTMENT, such as 90=3, not %q", text)
		}
	}
	return steps, err
}

// tellLowerTarget says that another policy on the same metric will overrule this one.
func (a *app) tellLowerTarget(ctx context.Context, c *client.Client, p *fsm.Policy) error {
	if !p.TracksLoad() || !p.On() {
		return nil
	}
	list, err := c.ListPolicies(ctx, p.Group)
	if err != nil {
		return err
	}
	for _, q := range list.Items {
		if q.Name != p.Name && q.TracksLoad() && q.On() && q.Metric == p.Metric && q.Target < p.Target {
			_, _ = printf(a.Err, "note: policy %s has a lower target (%s), and the largest proposed size wins; update that policy too\n", q.Name, plain(q.Target))
		}
	}
	return nil
}

// tellUnknownMetric says that a policy waits for values of a metric which the
// cluster does not measure itself, and has not recorded for the group yet.
func (a *app) tellUnknownMetric(ctx context.Context, c *client.Client, p *fsm.Policy) error {
	if p.Metric == "" || p.DefinesMetric() {
		return nil
	}
	known := &cobra.Command{SuggestionsMinimumDistance: 2} // cobra finds what is like a word
	for _, m := range fsm.BuiltinMetrics() {
		if m.Name == p.Metric {
			return nil
		}
		known.AddCommand(&cobra.Command{Use: m.Name, Run: func(*cobra.Command, []string) {}})
	}
	last, err := c.Decisions(ctx, p.Group, client.WithLimit(1))
	if err != nil {
		return err
	}
	if len(last.Items) > 0 {
		if _, recorded := last.Items[0].Metrics[p.Metric]; recorded {
			return nil
		}
	}
	text := fmt.Sprintf("note: %s is not a built-in metric, and group %s has no samples of it yet", p.Metric, p.Group)
	if near := known.SuggestionsFor(p.Metric); len(near) > 0 {
		text += "; did you mean " + near[0] + "?"
	} else {
		text += fmt.Sprintf("; to push one: paceline metrics push %s %s=VALUE", p.Group, p.Metric)
	}
	_, err = fmt.Fprintln(a.Err, text)
	return err
}

func policyGet(a *app) *cobra.Command {
	cmd := a.verb("get GROUP NAME", "Show a policy", "paceline policy get web busy -o yaml", exactly(2),
		showing(a, policyView(a, nil), func(ctx context.Context, c *client.Client, args []string) (*fsm.Policy, error) {
			return c.GetPolicy(ctx, args[0], args[1])
		}))
	return a.live(cmd, groupNames, policyNames)
}

func policyList(a *app) *cobra.Command {
	status := map[string]fsm.PolicyStatus{}
	read := func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*client.List[fsm.Policy], error) {
		list, err := c.ListPolicies(ctx, group, opts...)
		if err != nil || !a.human() || len(list.Items) == 0 {
			return list, err
		}
		if why, err := c.Why(ctx, group); err == nil { // a node of the release before cannot tell
			for _, st := range why.Policies {
				status[group+"/"+st.Policy] = st
			}
		}
		return list, nil
	}
	return listByGroup(a, "List the policies of a group or of all groups", "paceline policy list web\npaceline policy list", policyView(a, status),
		func(p *fsm.Policy) string { return p.Group }, read)
}

func policyDelete(a *app) *cobra.Command {
	var w writeFlags
	cmd := a.verb("delete GROUP NAME", "Delete a policy", "paceline policy delete web busy", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeletePolicy(ctx, args[0], args[1], w.options()...); err != nil {
				return err
			}
			return a.said("policy %s of group %s deleted", args[1], args[0])
		})
	w.add(cmd)
	return a.live(cmd, groupNames, policyNames)
}
