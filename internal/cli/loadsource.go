package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/whatif"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// loadSource has the flags that choose the load and the model of a backtest.
type loadSource struct {
	cmd                     *cobra.Command
	fields                  fields
	csv                     csvFlags
	file, scaleOn, policies string
}

func (s *loadSource) add(cmd *cobra.Command) {
	s.cmd = cmd
	cmd.Flags().StringVarP(&s.file, "file", "f", "", "read the load from this CSV file instead of the group's history, or - for standard input")
	cmd.Flags().StringVar(&s.scaleOn, "scale-on", "", "with -f: use the default policies for METRIC=TARGET")
	cmd.Flags().StringVar(&s.policies, "policies", "", "with -f: take the policies, group and price from this file, in the format of paceline apply")
	s.csv.add(cmd)
	f := &s.fields
	f.number(cmd, "days", "input.days", fmt.Sprintf("days of the most recent load to replay (default: 7 from history, up to %d from a file)", whatif.MaxDays))
	f.text(cmd, "metric", "input.metric", "metric whose sum is the load (default: the policies' metric)")
	f.number(cmd, "capacity", "input.model.capacity", "nominal capacity per instance (default: the policies' target)")
	f.percent(cmd, "carries", "input.model.carries", "actual capacity per instance, as a percentage of the nominal one (default 100%)")
	f.number(cmd, "max-throughput", "input.model.maxThroughput", "most load that all instances serve together, as behind a slow database (default: no limit)")
	f.number(cmd, "price", "input.model.price", "hourly price per instance (default: the template's price)")
	f.span(cmd, "startup", "input.model.startup", "time from launch until an instance serves (default: as measured, or 1m)")
	f.span(cmd, "drain", "input.model.drain", "how long a removed instance is still billed (default 30s)")
	f.span(cmd, "service-time", "input.model.serviceTime", "time to serve a request, without queueing (default 100ms)")
	f.span(cmd, "objective", "input.model.objective", "latency objective; slower responses count as violations (default 500ms)")
	f.span(cmd, "queue-timeout", "input.model.queueTimeout", "maximum time in the queue before a request is dropped (default 10s)")
	f.integer(cmd, "min", "input.model.minSize", "minimum group size (default: the group's, or 1)")
	f.integer(cmd, "max", "input.model.maxSize", "maximum group size (default: the group's, or twice what the peak needs)")
	f.span(cmd, "warmup", "input.model.warmup", "initial period that is used for learning and not scored")
	f.text(cmd, "shape", "input.model.shape", "interpolation between samples: steps (hold each sample; the default) or lines (linear)")
	f.boolean(cmd, "scatter", "input.model.scatter", "add random variation to each second's arrivals")
}

// read fills a request from the flags. It returns the subject of a file, or nil if the cluster has the load.
func (s *loadSource) read(a *app, args []string, req any) (*whatif.Subject, error) {
	d := document{}
	if s.file != "" {
		d.set("input.days", whatif.MaxDays)
	}
	switch err := cmp.Or(s.fields.fill(s.cmd, d), decodeInto(req, d, "the flags")); {
	case err != nil:
		return nil, err
	case s.cmd.Flags().Changed("days") && s.cmd.Flag("days").Value.String() == "0":
		return nil, usagef("--days must be greater than 0")
	case s.file == "" && len(args) == 0:
		return nil, usagef("specify a group, or a load file with -f")
	case s.file == "" && s.scaleOn+s.policies != "":
		return nil, usagef("--scale-on and --policies require a load file (-f); to override a group's settings, use paceline backtest --with")
	case s.file == "" && s.csv.firstSet(s.cmd) != "":
		return nil, usagef("--%s requires a load file (-f)", s.csv.firstSet(s.cmd))
	case s.file == "":
		return nil, nil
	case s.scaleOn+s.policies == "":
		return nil, usagef("a load file requires policies: add --scale-on requests=100 or --policies FILE")
	}
	subject := &whatif.Subject{Group: append(args, "")[0], Basis: fsm.Basis{MinSize: 1}}
	if err := s.readSettings(a, subject); err != nil {
		return nil, err
	}

	s.csv.Metrics = whatif.Metrics(&subject.Basis, client.BacktestInput{Metric: s.cmd.Flag("metric").Value.String()})
	s.csv.NeedMetric = true
	t, err := s.csv.read(a, s.file)
	if err != nil {
		return nil, err
	}
	subject.Series = history.NewSeries(t.Start, t.Step, t.Names, t.Columns)
	return subject, nil
}

// readSettings takes those of --policies, and adds the policies of --scale-on whose names are free.
func (s *loadSource) readSettings(a *app, subject *whatif.Subject) error {
	if s.policies != "" {
		items, err := a.items([]string{s.policies})
		if err != nil {
			return err
		}
		if err := takeSettings(subject, items); err != nil {
			return err
		}
	}
	if subject.Group = cmp.Or(subject.Group, "load"); s.scaleOn == "" {
		return nil
	}
	set, err := policy.ScaleOn(subject.Group, s.scaleOn)
	for _, p := range set {
		if !slices.ContainsFunc(subject.Basis.Policies, func(q *fsm.Policy) bool { return q.Name == p.Name }) {
			subject.Basis.Policies = append(subject.Basis.Policies, &p)
		}
	}
	return err
}

// takeSettings gives the subject the settings of its group, or of the only group that is described.
func takeSettings(subject *whatif.Subject, items []item) error {
	var groups []string
	for _, i := range items {
		if (i.kind == "group" || i.kind == "policy") && !slices.Contains(groups, i.names[0]) {
			groups = append(groups, i.names[0])
		}
	}
	if subject.Group == "" && len(groups) == 1 {
		subject.Group = groups[0]
	}
	if !slices.Contains(groups, subject.Group) {
		return usagef("--policies defines the groups %q; pass one of them as the argument", groups)
	}
	b, prices := &subject.Basis, map[string]float64{}
	for _, i := range items {
		var err error
		switch {
		case i.kind == "template":
			var t fsm.Template
			err = i.origin.decodeLocally(&t, document{"pricePerHour": i.fields["pricePerHour"]}, i.kind)
			prices[i.names[0]] = t.PricePerHour
		case i.names[0] != subject.Group:
		case i.kind == "group":
			var g fsm.Group
			err = i.origin.decodeLocally(&g, i.fields, i.kind)
			b.MinSize, b.MaxSize, b.Scaling, b.Price = g.MinSize, g.MaxSize, g.Scaling, prices[g.Template]
		case i.kind == "policy":
			p := &fsm.Policy{}
			if kind := i.fields["type"]; kind == nil || kind == string(fsm.PolicyStep) {
				p.Cooldown, p.EvaluationPeriods = fsm.UsualCooldown, fsm.UsualPeriods
			}
			err, b.Policies = i.origin.decodeLocally(p, i.fields, i.kind), append(b.Policies, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
