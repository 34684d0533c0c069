package scalingcmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// policyView shows policies, with their status where that is known.
func policyView(out *output.Printer, status map[string]fsm.PolicyStatus) output.View[fsm.Policy] {
	return output.View[fsm.Policy]{
		Name: func(p *fsm.Policy) string { return p.Name },
		Columns: []output.Column[fsm.Policy]{
			{Title: "GROUP", Wide: true, Cell: func(p *fsm.Policy) string { return p.Group }},
			{Title: "NAME", Cell: func(p *fsm.Policy) string { return p.Name }},
			{Title: "TYPE", Cell: func(p *fsm.Policy) string { return string(p.Type) }},
			{Title: "MODE", Cell: func(p *fsm.Policy) string {
				if status[p.Group+"/"+p.Name].Verdict == fsm.VerdictSuspended {
					return string(fsm.VerdictSuspended)
				}
				return string(p.ModeInForce())
			}},
			{Title: "RULE", Cell: policy.Rule},
			{Title: "COOLDOWN", Cell: func(p *fsm.Policy) string {
				if left := status[p.Group+"/"+p.Name].CooldownLeft; left > 0 {
					return left.String() + " left"
				}
				if !p.IsStep() {
					return "-"
				}
				return p.Cooldown.String()
			}},
			{Title: "TRIGGERED", Cell: func(p *fsm.Policy) string { return out.Age(p.LastTriggeredAt) }},
			{Title: "REVISION", Wide: true, Cell: func(p *fsm.Policy) string { return strconv.FormatUint(p.Revision, 10) }},
		},
	}
}

// operatorBySign maps the short forms of --operator to operators.
var operatorBySign = map[string]fsm.Operator{">": fsm.Greater, "<": fsm.Less, ">=": fsm.GreaterEqual, "<=": fsm.LessEqual}

// PolicyCommand makes `paceline policy`.
func PolicyCommand(env *command.Env) *cobra.Command {
	r := spec.Resource[fsm.Policy]{
		Env: env, Kind: "policy", Group: true, View: policyView(env.Out, nil), Names: []command.Namer{command.GroupNames, policyNames}, Fields: policyFields,
		FlagGroups: policyFlagGroups,
		After: func(ctx context.Context, _ *output.Printer, c *client.Client, p *fsm.Policy) error {
			return cmp.Or(noteLowerTarget(ctx, env.Out, c, p), noteUnknownMetric(ctx, env.Out, c, p))
		},
	}
	create := r.Create("paceline policy create web load --type target --metric requests --target 100\n" +
		"paceline policy create web ahead --type predictive --metric requests --target 100 --above 1% --mode shadow\n" +
		"paceline policy create web office --type schedule --cron '0 8 * * mon-fri' --time-zone Europe/Berlin --duration 10h --floor 4\n" +
		"paceline policy create web busy --metric cpu --operator '>' --threshold 70 --direction up --adjustment 1\n" +
		"paceline policy create web -f busy.yaml")
	update := r.Update("paceline policy update web busy --threshold 80\npaceline policy update web busy --mode off")
	return command.Noun("policy", "Manage scaling policies", create, update, policyGet(env), policyList(env), policyDelete(env))
}

// policyFields are the flags that describe a policy.
func policyFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	metricCompletions := make([]string, 0, 8)
	metricHelp := "metric to scale on: "
	for _, m := range fsm.BuiltinMetrics() {
		metricCompletions = append(metricCompletions, m.Name+"\t"+m.Unit)
		metricHelp += m.Name + " (" + m.Unit + "), "
	}
	f.Text(cmd, "metric", "metric", metricHelp+"a metric that you push, or a name for the result of --query or --formula")
	f.Text(cmd, "type", "type", "policy type: step (the default), target, predictive or schedule")
	f.Tie(cmd, "mode", "enabled", func(*cobra.Command) (any, error) { return true, nil }) // enabled=false would override the mode
	f.Text(cmd, "mode", "mode", "on (the default), off, or shadow (only report what the policy would do)")
	f.Text(cmd, "query", "query", "Prometheus query that provides the metric")
	f.Duration(cmd, "query-interval", "queryInterval", "time between two runs of --query, at most 10m (default: every evaluation)")
	f.Duration(cmd, "query-timeout", "queryTimeout", "how long --query may take, at most 1m (default 1s)")
	f.Text(cmd, "formula", "formula", "formula that computes the metric from other metrics, such as 'requests + 5 * tasks'")
	f.Integer(cmd, "fallback", "fallback.size", "size to propose when the metric has been missing for --fallback-after")
	f.Duration(cmd, "fallback-after", "fallback.after", "how long the metric must be missing before --fallback applies (default 5m)")
	f.Number(cmd, "target", "target", "capacity per instance, in units of the metric; headroom is added")
	f.Percent(cmd, "above", "above", "predictive only: acceptable share of time with load above capacity (default 1%)")
	f.Text(cmd, "cron", "schedule.cron", "start of each period, as a cron expression: minute, hour, day of month, month, day of week; or a name such as @daily")
	f.Text(cmd, "time-zone", "schedule.timeZone", "time zone of --cron, such as Europe/Berlin (default UTC)")
	f.Duration(cmd, "duration", "schedule.duration", "length of each period")
	f.Integer(cmd, "floor", "schedule.floor", "minimum size during a period")
	f.Integer(cmd, "ceiling", "schedule.ceiling", "maximum size during a period")
	cmd.Flags().StringArray("step", nil, "additional step as THRESHOLD=ADJUSTMENT, such as 90=3 (repeatable)")
	f.Tie(cmd, "step", "steps", readSteps)
	cmd.Flags().String("operator", "", "comparison: greater, less, greater_equal or less_equal (or >, <, >=, <=)")
	f.Tie(cmd, "operator", "operator", func(c *cobra.Command) (any, error) {
		o, err := c.Flags().GetString("operator")
		return cmp.Or(operatorBySign[o], fsm.Operator(o)), err
	})
	f.Number(cmd, "threshold", "threshold", "value to compare the metric with")
	f.Integer(cmd, "periods", "evaluationPeriods", fmt.Sprintf("consecutive evaluations (one every 5s), or samples of a rarer metric, that must breach the threshold (default %d for a new policy)", fsm.UsualPeriods))
	f.Text(cmd, "direction", "direction", "scaling direction: up or down")
	f.Integer(cmd, "adjustment", "adjustment", "amount to change the size by")
	f.Text(cmd, "adjustment-type", "adjustmentType", "unit of --adjustment: absolute or percentage")
	f.Duration(cmd, "cooldown", "cooldown", "minimum time since this policy last scaled (to grow) or since any size change (to shrink) (default 5m)")
	f.Bool(cmd, "enabled", "enabled", "set to false to disable the policy")
	command.CompleteWords(cmd, "operator", "greater", "less", "greater_equal", "less_equal")
	command.CompleteWords(cmd, "direction", "up", "down")
	command.CompleteWords(cmd, "adjustment-type", "absolute", "percentage")
	command.CompleteWords(cmd, "metric", metricCompletions...)
	command.CompleteWords(cmd, "type", "step", "target", "predictive", "schedule")
	command.CompleteWords(cmd, "mode", "on", "off", "shadow")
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

// noteLowerTarget notes each other active policy with a lower target on the same metric. Such a policy proposes a larger size, which
// overrules p.
func noteLowerTarget(ctx context.Context, out *output.Printer, c *client.Client, p *fsm.Policy) error {
	if !p.TracksLoad() || !p.On() {
		return nil
	}
	list, err := c.ListPolicies(ctx, p.Group)
	if err != nil {
		return err
	}
	for _, other := range list.Items {
		if other.Name != p.Name && other.TracksLoad() && other.On() && other.Metric == p.Metric && other.Target < p.Target {
			out.Notef("note: policy %s has a lower target (%s), and the largest proposed size wins; update that policy too", other.Name, output.Decimal(other.Target))
		}
	}
	return nil
}

// noteUnknownMetric notes that a policy's metric is neither built in nor in the group's last decision. It suggests a built-in metric
// with a similar name, or else the command that pushes a sample.
func noteUnknownMetric(ctx context.Context, out *output.Printer, c *client.Client, p *fsm.Policy) error {
	if p.Metric == "" || p.DefinesMetric() {
		return nil
	}
	speller := &cobra.Command{SuggestionsMinimumDistance: 2} // a dummy command, for cobra's spelling suggestions
	for _, m := range fsm.BuiltinMetrics() {
		if m.Name == p.Metric {
			return nil
		}
		speller.AddCommand(&cobra.Command{Use: m.Name, Run: func(*cobra.Command, []string) {}})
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
	if similar := speller.SuggestionsFor(p.Metric); len(similar) > 0 {
		text += "; did you mean " + similar[0] + "?"
	} else {
		text += fmt.Sprintf("; to push one: paceline metrics push %s %s=VALUE", p.Group, p.Metric)
	}
	_, err = fmt.Fprintln(out.Stderr, text)
	return err
}

func policyGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get GROUP NAME", "Show a policy", "paceline policy get web busy -o yaml", command.Exactly(2),
		command.Showing(env.Out, policyView(env.Out, nil), func(ctx context.Context, c *client.Client, args []string) (*fsm.Policy, error) {
			return c.GetPolicy(ctx, args[0], args[1])
		}))
	return env.Complete(cmd, command.GroupNames, policyNames)
}

func policyList(env *command.Env) *cobra.Command {
	status := map[string]fsm.PolicyStatus{}
	read := func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*client.List[fsm.Policy], error) {
		list, err := c.ListPolicies(ctx, group, opts...)
		if err != nil || !env.Out.ForPeople() || len(list.Items) == 0 {
			return list, err
		}
		if why, err := c.Why(ctx, group); err == nil { // the list is useful without it
			for _, st := range why.Policies {
				status[group+"/"+st.Policy] = st
			}
		}
		return list, nil
	}
	return command.ListByGroup(env, "List the policies of a group or of all groups", "paceline policy list web\npaceline policy list", policyView(env.Out, status),
		func(p *fsm.Policy) string { return p.Group }, read)
}

func policyDelete(env *command.Env) *cobra.Command {
	var w command.WriteFlags
	cmd := env.Verb("delete GROUP NAME", "Delete a policy", "paceline policy delete web busy", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeletePolicy(ctx, args[0], args[1], w.Options()...); err != nil {
				return err
			}
			return env.Out.Say("policy %s of group %s deleted", args[1], args[0])
		})
	w.Add(cmd)
	return env.Complete(cmd, command.GroupNames, policyNames)
}

var policyNames = command.NamesWithin((*client.Client).ListPolicies, func(p *fsm.Policy) string { return p.Name })

var policyFlagGroups = []command.FlagGroup{
	{Title: "Policy", Flags: []string{"type", "mode", "enabled"}},
	{Title: "Metric", Flags: []string{"metric", "query", "query-interval", "query-timeout", "formula", "fallback", "fallback-after"}},
	{Title: "Target and Predictive Policy", Flags: []string{"target", "above"}},
	{Title: "Step Policy", Flags: []string{"operator", "threshold", "periods", "direction", "adjustment", "adjustment-type", "step", "cooldown"}},
	{Title: "Schedule Policy", Flags: []string{"cron", "time-zone", "duration", "floor", "ceiling"}},
	spec.GeneralFlags,
}

// MetricsCommand makes `paceline metrics`.
func MetricsCommand(env *command.Env) *cobra.Command {
	var instance, file string
	push := env.Verb("push GROUP [METRIC=VALUE]...", "Push metric samples for a group",
		"paceline metrics push web queue_depth=31\npaceline metrics push web cpu=85 --instance 7QK3ZN\npaceline metrics push web -f samples.json", command.Args(cobra.MinimumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			id, err := command.WholeID(ctx, c, instance)
			if err != nil {
				return err
			}
			req, err := readSamples(env, file, args[1:], id)
			if err != nil {
				return err
			}
			var meta client.Meta
			done, err := c.PushMetrics(ctx, args[0], *req, client.Capture(&meta))
			if err != nil {
				return err
			}
			if meta.Warning != "" {
				env.Out.Warn([]string{meta.Warning})
			}
			return env.Out.Say("group %s: %s accepted", args[0], format.Count(done.Accepted, "sample"))
		})
	push.Flags().StringVar(&instance, "instance", "", "instance that the samples belong to")
	push.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file with samples, or - for standard input")
	return command.Noun("metrics", "Push custom metrics for scaling policies", env.Complete(push, command.GroupNames))
}

// readSamples returns the samples of a file and of METRIC=VALUE arguments. instance applies only to the arguments.
func readSamples(env *command.Env, file string, args []string, instance string) (*client.MetricsRequest, error) {
	req := &client.MetricsRequest{}
	d, from, err := spec.ReadDocument(env, file, spec.KindSamples)
	if err == nil && from != nil {
		err = from.DecodeLocally(req, d, spec.KindSamples)
	}
	if err != nil {
		return nil, err
	}

	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		value, err := strconv.ParseFloat(text, 64)
		if !ok || err != nil {
			return nil, exit.Usagef("expected METRIC=VALUE with a numeric value, not %q", arg)
		}
		if math.IsNaN(value) || math.IsInf(value, 0) { // JSON cannot carry these
			return nil, exit.Usagef("%q is not a finite number", arg)
		}
		req.Samples = append(req.Samples, client.MetricSample{Metric: name, Value: value, Instance: instance})
	}
	if len(req.Samples) == 0 {
		return nil, exit.Usagef("no samples specified")
	}
	return req, nil
}
