package scalingcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// maxDecisionLine bounds a line of an exported file.
const maxDecisionLine = 4 << 20

// DecisionCommand makes `paceline decision`.
func DecisionCommand(env *command.Env) *cobra.Command {
	return command.Noun("decision", "Export and replay the autoscaler's decisions", decisionExport(env), decisionReplay(env))
}

// decisionFilter is the flags that select decisions.
type decisionFilter struct {
	changed bool
	since   string
}

func (f *decisionFilter) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.changed, "changed", false, "only include decisions that changed the size")
	cmd.Flags().StringVar(&f.since, "since", "", sinceHelp)
}

func (f *decisionFilter) options(out *output.Printer) ([]client.Option, error) {
	since, err := command.ParseTime(out.Now(), "since", f.since)
	return []client.Option{client.WithSince(since), client.WithFilter("changed", strconv.FormatBool(f.changed))}, err
}

// each visits the selected decisions of a group with their records, newest first.
func (f *decisionFilter) each(ctx context.Context, out *output.Printer, c *client.Client, group string, visit func(*fsm.Decision) error) error {
	opts, err := f.options(out)
	if err != nil {
		return err
	}
	for d, err := range client.Pages(ctx, command.ReaderOf(c.Decisions, group), append(opts, client.WithFilter("record", "true"))...) {
		if err != nil {
			return err
		}
		if err := visit(&d); err != nil {
			return err
		}
	}
	return nil
}

func decisionExport(env *command.Env) *cobra.Command {
	var filter decisionFilter
	cmd := env.Verb("export GROUP", "Export a group's full decision records as JSON lines, newest first",
		"paceline decision export web --changed --since 7d > web.jsonl", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			out := json.NewEncoder(env.Out.DataOut())
			return filter.each(ctx, env.Out, c, args[0], func(d *fsm.Decision) error { return out.Encode(d) })
		})
	filter.add(cmd)
	return env.Complete(cmd, command.GroupNames)
}

func decisionReplay(env *command.Env) *cobra.Command {
	var filter decisionFilter
	var file string
	cmd := env.Verb("replay [GROUP [ID]]", "Replay recorded decisions and fail if any result differs",
		"paceline decision replay web\npaceline decision replay web 1742\npaceline decision replay -f web.jsonl   # needs no cluster", command.Args(cobra.MaximumNArgs(2)),
		func(ctx context.Context, c *client.Client, args []string) (err error) {
			var r replay
			switch {
			case (file == "") == (len(args) == 0):
				return exit.Usagef("specify either a group or a file with -f")
			case len(args) == 1:
				err = filter.each(ctx, env.Out, c, args[0], r.check)
			case filter != decisionFilter{}:
				return exit.Usagef("--changed and --since cannot be used with a decision ID or a file")
			case file != "":
				err = r.checkFile(env, file)
			default:
				err = r.checkOne(ctx, c, args[0], args[1])
			}
			if err != nil {
				return err
			}
			return r.report(env.Out)
		})
	filter.add(cmd)
	cmd.Flags().StringVarP(&file, "file", "f", "", "file of exported decisions, or - for standard input")
	return env.Complete(cmd, command.GroupNames, decisionIDs)
}

// replay counts the recorded decisions that give the same result when they are evaluated again, and lists the others.
type replay struct {
	Same int `json:"same"`
	// Skipped counts the decisions of older versions, which have no record.
	Skipped   int                `json:"skipped"`
	Different []replayDifference `json:"different,omitempty"`
}

type replayDifference struct {
	ID       uint64 `json:"id"`
	Recorded string `json:"recorded"`
	Replayed string `json:"replayed"`
}

// check evaluates one recorded decision again, and counts the outcome.
func (r *replay) check(d *fsm.Decision) error {
	if d.Record == nil {
		r.Skipped++
		return nil
	}
	basis := &d.Record.Basis
	if slices.Contains(basis.Suspensions, nil) || slices.ContainsFunc(basis.Policies, func(p *fsm.Policy) bool { return p == nil || p.Validate() != nil }) {
		return exit.Usagef("the record of decision %d has an invalid policy or suspension; export it again", d.ID)
	}
	if replayed, same := policy.Replay(d.Record); same && replayed.To == d.To {
		r.Same++
	} else {
		r.Different = append(r.Different, replayDifference{d.ID, d.Reason, policy.Reason(&fsm.Record{Basis: *basis, Evaluation: replayed})})
	}
	return nil
}

func (r *replay) checkOne(ctx context.Context, c *client.Client, group, text string) error {
	id, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return exit.Usagef("invalid decision ID %q; see: paceline group decisions %s", text, group)
	}
	d, err := c.Decision(ctx, group, id)
	if err != nil {
		return err
	}
	return r.check(d)
}

// checkFile checks each decision in a file of `decision export`.
func (r *replay) checkFile(env *command.Env, path string) error {
	in, err := env.In.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()

	lines := textfile.NewReader(in, command.InputName(path), 0, maxDecisionLine)
	for {
		line, err := lines.ReadLine()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case len(bytes.TrimSpace(line)) == 0:
			continue
		}

		var d fsm.Decision
		if err := json.Unmarshal(line, &d); err != nil || d.ID == 0 {
			return exit.Usagef("%s: line %d is not a decision; create the file with: paceline decision export GROUP", command.InputName(path), lines.Line())
		}
		if err := r.check(&d); err != nil {
			return err
		}
	}
}

// report prints the outcome, and returns an error if a decision differs or there was none.
func (r *replay) report(out *output.Printer) (err error) {
	total := r.Same + len(r.Different)
	if total == 0 {
		return errors.New("no decision records to replay")
	}
	if out.ForPeople() {
		for _, d := range r.Different {
			_, _ = output.Printf(out.Stdout, "decision %d\n  recorded  %s\n  replayed  %s\n", d.ID, d.Recorded, d.Replayed)
		}
		if r.Skipped > 0 {
			out.Notef("skipped %s without a record", format.Count(r.Skipped, "decision"))
		}
		_, err = output.Printf(out.Stdout, "%d of %s matched\n", r.Same, format.Count(total, "decision"))
	} else {
		err = out.EncodeIndented(out.Stdout, r)
	}
	if len(r.Different) > 0 {
		return fmt.Errorf("%d of %s did not match", len(r.Different), format.Count(total, "decision"))
	}
	return err
}

// decisionView shows scaling decisions with their reasons.
func decisionView(out *output.Printer) output.View[fsm.Decision] {
	return output.NewView([]output.Column[fsm.Decision]{
		{Title: "ID", Cell: func(d *fsm.Decision) string { return strconv.FormatUint(d.ID, 10) }},
		{Title: "TIME", Cell: func(d *fsm.Decision) string { return out.Stamp(d.At) }},
		{Title: "COUNT", Cell: func(d *fsm.Decision) string { return strconv.Itoa(max(d.Count, 1)) }},
		{Title: "SIZE", Cell: func(d *fsm.Decision) string { return output.SizeChange(d.From, d.To) }},
		{Title: "WINNER", Cell: func(d *fsm.Decision) string { return output.Dash(d.Winner) }},
		{Title: "REASON", Cell: func(d *fsm.Decision) string { return d.Reason }},
		{Title: "METRICS", Wide: true, IsList: true, Cell: metricsOf},
		{Title: "POLICIES", Wide: true, IsList: true, Cell: proposalsOf},
	})
}

func metricsOf(d *fsm.Decision) string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(d.Metrics)) {
		lines = append(lines, name+"="+output.Decimal(math.Round(d.Metrics[name]*100)/100))
	}
	return output.ListCell(lines)
}

// proposalsOf returns a cell with a line for each policy's proposal, and then for each limit that changed the size.
func proposalsOf(d *fsm.Decision) string {
	var lines []string
	for _, p := range d.Proposals {
		line := fmt.Sprintf("%s: %s", p.Policy, p.Verdict)
		if p.Size > 0 {
			line += fmt.Sprintf(", proposes %d", p.Size)
		}
		lines = append(lines, line+" ("+p.Reason+")")
	}
	for _, c := range d.Clamps {
		lines = append(lines, fmt.Sprintf("%s: %d clamped to %d", c.Limit, c.From, c.To))
	}
	return output.ListCell(lines)
}

func groupDecisions(env *command.Env) *cobra.Command {
	var p command.PageFlags
	var filter decisionFilter
	var watch *bool
	cmd := env.Verb("decisions NAME", "List a group's scaling decisions and their reasons",
		"paceline group decisions web\npaceline group decisions web --changed\npaceline group decisions web -o wide   # what each policy proposed", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			filterOpts, err := filter.options(env.Out)
			if err != nil {
				return err
			}
			read := command.Pages(&p, func(ctx context.Context, opts ...client.Option) (*client.List[fsm.Decision], error) {
				l, err := c.Decisions(ctx, args[0], append(opts, filterOpts...)...)
				if err == nil && len(l.Items) == 0 && filter == (decisionFilter{}) {
					env.Out.Notef("hint: policies are evaluated every 5s, and a group without policies has no decisions; see: paceline policy --help")
				}
				return l, err
			})
			return command.WatchList(ctx, env.Out, *watch, decisionView(env.Out), read)
		})
	p.Add(cmd)
	filter.add(cmd)
	watch = command.WatchFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

func groupActivities(env *command.Env) *cobra.Command {
	var typ string
	v := output.View[fsm.Activity]{
		Name: func(x *fsm.Activity) string { return strconv.FormatUint(x.ID, 10) },
		Columns: []output.Column[fsm.Activity]{
			{Title: "TIME", Cell: func(x *fsm.Activity) string { return env.Out.Stamp(x.At) }},
			{Title: "WHAT", Cell: func(x *fsm.Activity) string { return x.Type }},
			{Title: "SIZE", Cell: func(x *fsm.Activity) string {
				if x.Type == fsm.ActivityScaled || x.Type == fsm.ActivityCreated {
					return output.SizeChange(x.From, x.To)
				}
				return output.Dash(strings.TrimPrefix(strconv.Itoa(x.Count), "0"))
			}},
			{Title: "BY", Cell: func(x *fsm.Activity) string { return output.Dash(x.Actor) }},
			{Title: "CAUSE", Cell: func(x *fsm.Activity) string { return x.Cause }},
			{Title: "INSTANCES", Wide: true, IsList: true, Cell: func(x *fsm.Activity) string { return output.ListCell(x.Instances) }},
		},
	}
	cmd := command.ListVerb(env, "activities NAME", "List a group's activity history", "paceline group activities web\npaceline group activities web --type scaled", command.Exactly(1), v,
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[fsm.Activity], error) {
			return c.Activities(ctx, args[0], append(opts, client.WithFilter("type", typ))...)
		})
	cmd.Flags().StringVar(&typ, "type", "", "only show activities of this type, such as scaled")
	return env.Complete(command.WithWatch(cmd), command.GroupNames)
}

var decisionIDs = command.NamesWithin((*client.Client).Decisions, func(d *fsm.Decision) string { return strconv.FormatUint(d.ID, 10) })
