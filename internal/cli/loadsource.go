package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/whatif"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// loadSource has the flags that choose the load and the model of a backtest.
type loadSource struct {
	cmd                     *cobra.Command
	fields                  fields
	file, scaleOn, policies string
}

func (s *loadSource) add(cmd *cobra.Command) {
	s.cmd = cmd
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVarP(&s.file, "file", "f", "", "a CSV file with the load, instead of the group's history; - for standard input")
	cmd.Flags().StringVar(&s.scaleOn, "scale-on", "", "with -f: use the default policies for METRIC=TARGET")
	cmd.Flags().StringVar(&s.policies, "policies", "", "with -f: use the policies, group and price of a file for paceline apply")
	f := &s.fields
	f.number(cmd, "days", "input.days", fmt.Sprintf("how much of the newest load to play; by default 7 of a history, and up to %d of a file", whatif.MaxDays))
	f.text(cmd, "metric", "input.metric", "the metric whose sum is the load; by default that of the policies")
	f.number(cmd, "capacity", "input.model.capacity", "model: how much load one instance is stated to carry; by default the policies' target")
	f.percent(cmd, "carries", "input.model.carries", "model: how much of that it really carries; 100% by default")
	f.number(cmd, "price", "input.model.price", "model: the price of an instance for an hour; by default the template's")
	f.span(cmd, "startup", "input.model.startup", "model: from launch to serving; by default as measured, or 1m")
	f.span(cmd, "drain", "input.model.drain", "model: how long a removed instance is still paid for; 30s by default")
	f.span(cmd, "service-time", "input.model.serviceTime", "model: how long a request takes when none waits; 100ms by default")
	f.span(cmd, "objective", "input.model.objective", "model: a slower answer is a violation; 500ms by default")
	f.span(cmd, "queue-timeout", "input.model.queueTimeout", "model: requests that would wait longer are dropped; 10s by default")
	f.integer(cmd, "min", "input.model.minSize", "model: the least size; by default the group's, or 1")
	f.integer(cmd, "max", "input.model.maxSize", "model: the greatest size; by default the group's, or twice what the peak needs")
	f.span(cmd, "warmup", "input.model.warmup", "model: how much of the load is only learnt from, and not scored")
	f.text(cmd, "shape", "input.model.shape", "model: steps (the default) holds each sample, lines joins them")
	f.boolean(cmd, "scatter", "input.model.scatter", "model: add the randomness of real arrivals to each second")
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
		return nil, usagef("--days must be above 0")
	case s.file == "" && len(args) == 0:
		return nil, usagef("name a group, or a file of load with -f")
	case s.file == "" && s.scaleOn+s.policies != "":
		return nil, usagef("--scale-on and --policies need a file of load (-f); paceline backtest --with changes a group's settings")
	case s.file == "":
		return nil, nil
	case s.scaleOn+s.policies == "":
		return nil, usagef("a file of load needs policies: add --scale-on requests=100, or --policies FILE")
	}
	subject := &whatif.Subject{Group: append(args, "")[0], Basis: fsm.Basis{MinSize: 1}}
	if err := s.readSettings(a, subject); err != nil {
		return nil, err
	}
	in, err := a.open(s.file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	subject.Series, err = history.ReadCSV(in)
	return subject, err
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
		return usagef("--policies describes the groups %q; name one of them as the argument", groups)
	}
	b, prices := &subject.Basis, map[string]float64{}
	for _, i := range items {
		var err error
		switch {
		case i.kind == "template":
			var t fsm.Template
			err = decodeInto(&t, document{"pricePerHour": i.fields["pricePerHour"]}, i.source)
			prices[i.names[0]] = t.PricePerHour
		case i.names[0] != subject.Group:
		case i.kind == "group":
			var g fsm.Group
			err = decodeInto(&g, i.fields, i.source)
			b.MinSize, b.MaxSize, b.Scaling, b.Price = g.MinSize, g.MaxSize, g.Scaling, prices[g.Template]
		case i.kind == "policy":
			p := &fsm.Policy{}
			if kind := i.fields["type"]; kind == nil || kind == string(fsm.PolicyStep) {
				p.Cooldown, p.EvaluationPeriods = fsm.UsualCooldown, fsm.UsualPeriods
			}
			err, b.Policies = decodeInto(p, i.fields, i.source), append(b.Policies, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
