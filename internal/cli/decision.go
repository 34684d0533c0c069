package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// maxDecisionLine bounds a line of an exported file.
const maxDecisionLine = 4 << 20

func decisionCommand(a *app) *cobra.Command {
	return noun("decision", "Export and replay the autoscaler's decisions", decisionExport(a), decisionReplay(a))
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

func (f *decisionFilter) options(a *app) ([]client.Option, error) {
	since, err := a.ago("since", f.since)
	return []client.Option{client.WithSince(since), client.WithFilter("changed", strconv.FormatBool(f.changed))}, err
}

// each visits the selected decisions of a group with their records, newest first.
func (f *decisionFilter) each(ctx context.Context, a *app, c *client.Client, group string, visit func(*fsm.Decision) error) error {
	opts, err := f.options(a)
	if err != nil {
		return err
	}
	for d, err := range client.Pages(ctx, readerOf(c.Decisions, group), append(opts, client.WithFilter("record", "true"))...) {
		if err != nil {
			return err
		}
		if err := visit(&d); err != nil {
			return err
		}
	}
	return nil
}

func decisionExport(a *app) *cobra.Command {
	var filter decisionFilter
	cmd := a.verb("export GROUP", "Export a group's full decision records as JSON lines, newest first",
		"paceline decision export web --changed --since 7d > web.jsonl", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			out := json.NewEncoder(a.dataOut())
			return filter.each(ctx, a, c, args[0], func(d *fsm.Decision) error { return out.Encode(d) })
		})
	filter.add(cmd)
	return a.live(cmd, groupNames)
}

func decisionReplay(a *app) *cobra.Command {
	var filter decisionFilter
	var file string
	cmd := a.verb("replay [GROUP [ID]]", "Replay recorded decisions and fail if any result differs",
		"paceline decision replay web\npaceline decision replay web 1742\npaceline decision replay -f web.jsonl   # needs no cluster", checked(cobra.MaximumNArgs(2)),
		func(ctx context.Context, c *client.Client, args []string) (err error) {
			var r replay
			switch {
			case (file == "") == (len(args) == 0):
				return usagef("specify either a group or a file with -f")
			case len(args) == 1:
				err = filter.each(ctx, a, c, args[0], r.check)
			case filter != decisionFilter{}:
				return usagef("--changed and --since cannot be used with a decision ID or a file")
			case file != "":
				err = r.checkFile(a, file)
			default:
				err = r.checkOne(ctx, c, args[0], args[1])
			}
			if err != nil {
				return err
			}
			return r.report(a)
		})
	filter.add(cmd)
	cmd.Flags().StringVarP(&file, "file", "f", "", "file of exported decisions, or - for standard input")
	return a.live(cmd, groupNames, decisionIDs)
}

// replay is the outcome of deciding again.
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

func (r *replay) check(d *fsm.Decision) error {
	if d.Record == nil {
		r.Skipped++
		return nil
	}
	b := &d.Record.Basis
	if slices.Contains(b.Suspensions, nil) || slices.ContainsFunc(b.Policies, func(p *fsm.Policy) bool { return p == nil || p.Validate() != nil }) {
		return usagef("the record of decision %d has an invalid policy or suspension; export it again", d.ID)
	}
	if again, same := policy.Replay(d.Record); same && again.To == d.To {
		r.Same++
	} else {
		r.Different = append(r.Different, replayDifference{d.ID, d.Reason, policy.Reason(&fsm.Record{Basis: *b, Evaluation: again})})
	}
	return nil
}

func (r *replay) checkOne(ctx context.Context, c *client.Client, group, text string) error {
	id, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return usagef("invalid decision ID %q; see: paceline group decisions %s", text, group)
	}
	d, err := c.Decision(ctx, group, id)
	if err != nil {
		return err
	}
	return r.check(d)
}

func (r *replay) checkFile(a *app, path string) error {
	in, err := a.open(path)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()

	lines := textfile.NewReader(in, nameOfInput(path), 0, maxDecisionLine)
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
			return usagef("%s: line %d is not a decision; create the file with: paceline decision export GROUP", nameOfInput(path), lines.Line())
		}
		if err := r.check(&d); err != nil {
			return err
		}
	}
}

func (r *replay) report(a *app) (err error) {
	total := r.Same + len(r.Different)
	if total == 0 {
		return errors.New("no decision records to replay")
	}
	if a.human() {
		for _, d := range r.Different {
			_, _ = printf(a.Out, "decision %d\n  recorded  %s\n  replayed  %s\n", d.ID, d.Recorded, d.Replayed)
		}
		if r.Skipped > 0 {
			_, _ = printf(a.Err, "skipped %s without a record\n", format.Count(r.Skipped, "decision"))
		}
		_, err = printf(a.Out, "%d of %s matched\n", r.Same, format.Count(total, "decision"))
	} else {
		err = a.encode(a.Out, r)
	}
	if len(r.Different) > 0 {
		return fmt.Errorf("%d of %s did not match", len(r.Different), format.Count(total, "decision"))
	}
	return err
}
