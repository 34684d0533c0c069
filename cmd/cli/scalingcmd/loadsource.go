package scalingcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/loadcsv"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/policy"
	"github.com/pacelinehq/paceline/scaling/whatif"
)

// loadSource has the flags that choose the load and the model of a backtest.
type loadSource struct {
	cmd                     *cobra.Command
	fields                  spec.Fields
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
	f.Number(cmd, "days", "input.days", fmt.Sprintf("days of the most recent load to replay (default: 7 from history, up to %d from a file)", whatif.MaxDays))
	f.Text(cmd, "metric", "input.metric", "metric whose sum is the load (default: the policies' metric)")
	f.Number(cmd, "capacity", "input.model.capacity", "nominal capacity per instance (default: the policies' target)")
	f.Percent(cmd, "carries", "input.model.carries", "actual capacity per instance, as a percentage of the nominal one (default 100%)")
	f.Number(cmd, "max-throughput", "input.model.maxThroughput", "most load that all instances serve together, as behind a slow database (default: no limit)")
	f.Number(cmd, "price", "input.model.price", "hourly price per instance (default: the template's price)")
	f.Duration(cmd, "startup", "input.model.startup", "time from launch until an instance serves (default: as measured, or 1m)")
	f.Duration(cmd, "drain", "input.model.drain", "how long a removed instance is still billed (default 30s)")
	f.Duration(cmd, "service-time", "input.model.serviceTime", "time to serve a request, without queueing (default 100ms)")
	f.Duration(cmd, "objective", "input.model.objective", "latency objective; slower responses count as violations (default 500ms)")
	f.Duration(cmd, "queue-timeout", "input.model.queueTimeout", "maximum time in the queue before a request is dropped (default 10s)")
	f.Integer(cmd, "min", "input.model.minSize", "minimum group size (default: the group's, or 1)")
	f.Integer(cmd, "max", "input.model.maxSize", "maximum group size (default: the group's, or twice what the peak needs)")
	f.Duration(cmd, "warmup", "input.model.warmup", "initial period that is used for learning and not scored")
	f.Text(cmd, "shape", "input.model.shape", "interpolation between samples: steps (hold each sample; the default) or lines (linear)")
	f.Bool(cmd, "scatter", "input.model.scatter", "add random variation to each second's arrivals")
}

// read fills a request from the flags. With -f, it also returns the load and the settings to simulate locally. Without -f it returns
// nil, and the cluster simulates the group's history.
func (s *loadSource) read(env *command.Env, args []string, req any) (*whatif.Subject, error) {
	d := spec.Document{}
	if s.file != "" {
		d.Set("input.days", whatif.MaxDays)
	}
	csvFlag := command.FirstGiven(s.cmd, csvFlagNames...)
	switch err := cmp.Or(s.fields.Fill(s.cmd, d), spec.DecodeInto(req, d, "the flags")); {
	case err != nil:
		return nil, err
	case s.cmd.Flags().Changed("days") && s.cmd.Flag("days").Value.String() == "0":
		return nil, exit.Usagef("--days must be greater than 0")
	case s.file == "" && len(args) == 0:
		return nil, exit.Usagef("specify a group, or a load file with -f")
	case s.file == "" && s.scaleOn+s.policies != "":
		return nil, exit.Usagef("--scale-on and --policies require a load file (-f); to override a group's settings, use paceline backtest --with")
	case s.file == "" && csvFlag != "":
		return nil, exit.Usagef("--%s requires a load file (-f)", csvFlag)
	case s.file == "":
		return nil, nil
	case s.scaleOn+s.policies == "":
		return nil, exit.Usagef("a load file requires policies: add --scale-on requests=100 or --policies FILE")
	}
	subject := &whatif.Subject{Group: append(args, "")[0], Basis: fsm.Basis{MinSize: 1}}
	if err := s.readSettings(env, subject); err != nil {
		return nil, err
	}

	s.csv.Metrics = whatif.Metrics(&subject.Basis, client.BacktestInput{Metric: s.cmd.Flag("metric").Value.String()})
	s.csv.NeedMetric = true
	t, err := s.csv.read(env, s.file)
	if err != nil {
		return nil, err
	}
	subject.Series = history.NewSeries(t.Start, t.Step, t.Names, t.Columns)
	return subject, nil
}

// readSettings reads the settings of --policies into the subject, and adds each policy of --scale-on whose name is not taken.
func (s *loadSource) readSettings(env *command.Env, subject *whatif.Subject) error {
	if s.policies != "" {
		items, err := filecmd.ReadItems(env, []string{s.policies})
		if err != nil {
			return err
		}
		if err := copySettings(subject, items); err != nil {
			return err
		}
	}
	subject.Group = cmp.Or(subject.Group, "load")
	if s.scaleOn == "" {
		return nil
	}
	defaults, err := policy.ScaleOn(subject.Group, s.scaleOn)
	for _, p := range defaults {
		if !slices.ContainsFunc(subject.Basis.Policies, func(q *fsm.Policy) bool { return q.Name == p.Name }) {
			subject.Basis.Policies = append(subject.Basis.Policies, &p)
		}
	}
	return err
}

// copySettings copies a group's limits, price and policies from the items of a file into the subject. If the subject names no group,
// the file must describe exactly one.
func copySettings(subject *whatif.Subject, items []filecmd.Item) error {
	var groups []string
	for _, i := range items {
		if (i.Kind == "group" || i.Kind == "policy") && !slices.Contains(groups, i.Names[0]) {
			groups = append(groups, i.Names[0])
		}
	}
	if subject.Group == "" && len(groups) == 1 {
		subject.Group = groups[0]
	}
	if !slices.Contains(groups, subject.Group) {
		return exit.Usagef("--policies defines the groups %q; pass one of them as the argument", groups)
	}
	b, prices := &subject.Basis, map[string]float64{}
	for _, i := range items {
		var err error
		switch {
		case i.Kind == "template":
			var t fsm.Template
			err = i.Origin.DecodeLocally(&t, spec.Document{"pricePerHour": i.Fields["pricePerHour"]}, i.Kind)
			prices[i.Names[0]] = t.PricePerHour
		case i.Names[0] != subject.Group: // another group's item
		case i.Kind == "group":
			var g fsm.Group
			err = i.Origin.DecodeLocally(&g, i.Fields, i.Kind)
			b.MinSize, b.MaxSize, b.Scaling, b.Price = g.MinSize, g.MaxSize, g.Scaling, prices[g.Template]
		case i.Kind == "policy":
			p := &fsm.Policy{}
			if kind := i.Fields["type"]; kind == nil || kind == string(fsm.PolicyStep) {
				p.Cooldown, p.EvaluationPeriods = fsm.UsualCooldown, fsm.UsualPeriods
			}
			err, b.Policies = i.Origin.DecodeLocally(p, i.Fields, i.Kind), append(b.Policies, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var csvFlagNames = []string{"column", "time-column", "where", "time-zone", "dst", "date-order", "decimal", "duplicates", "interval", "counts", "cumulative"}

// csvFlags are the flags that resolve ambiguities in a CSV file of load.
type csvFlags struct{ loadcsv.Options }

func (c *csvFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	choice := func(value *string, name, usage string, values []string) {
		f.StringVar(value, name, "", usage+": "+strings.Join(values, ", "))
		command.CompleteWords(cmd, name, values...)
	}

	f.StringArrayVar(&c.Columns, "column", nil, "read only this column, as METRIC=COLUMN; COLUMN is a header, a unique part of one, or a position from 1 (repeatable)")
	f.StringVar(&c.TimeColumn, "time-column", "", "column that has the times, if several do")
	f.StringVar(&c.Where, "where", "", "read only the rows with this text in a column, as COLUMN=TEXT")
	f.StringVar(&c.TimeZone, "time-zone", "", "zone of times that have none, such as Europe/Berlin, +02:00 or local (default UTC)")
	choice(&c.DST, "dst", "what to do with a local time that occurs twice; skip also drops one that never occurs", loadcsv.DSTRules)
	choice(&c.DateOrder, "date-order", "order of dates such as 03/04/2026", loadcsv.DateOrders)
	choice(&c.Decimal, "decimal", "decimal mark of numbers such as 1,234", loadcsv.Decimals)
	choice(&c.Duplicates, "duplicates", "how to merge rows with the same time", loadcsv.DuplicateRules)
	f.StringVar(&c.Interval, "interval", "", "average the rows over steps of this length, from 1s to 1h (default: the file's interval)")
	f.BoolVar(&c.Counts, "counts", false, "the values are counts per step, such as CloudWatch's sums; convert them to rates per second")
	f.BoolVar(&c.Cumulative, "cumulative", false, "the values are counters that only rise, such as Prometheus's http_requests_total; use their increase per second")
}

// read reads a CSV file, and notes the assumptions that it had to make.
func (c *csvFlags) read(env *command.Env, path string) (*loadcsv.Table, error) {
	in, err := env.In.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()

	c.Name = command.InputName(path)
	t, err := loadcsv.Read(in, c.Options)
	if err != nil {
		return nil, exit.Usagef("%v", err)
	}

	for _, note := range t.Notes {
		env.Out.Notef("note: %s: %s", c.Name, note)
	}
	return t, nil
}
