package rolloutcmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cli/command"
	"github.com/pacelinehq/paceline/internal/cli/spec"
)

// stageFields are the flags for canaries and blue/green.
func stageFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().String("canary", "", "traffic `percentages` at which to compare a new version with the old one, such as 5%,25%; none disables canaries")
	f.Tie(cmd, "canary", "update.canary", func(c *cobra.Command) (any, error) { return parseShares(c.Flag("canary").Value.String()) })
	f.Duration(cmd, "canary-time", "update.canaryTime", "minimum duration of each canary step (default 2m)")
	f.Bool(cmd, "blue-green", "update.blueGreen", "start all new instances, then switch all traffic at once")
	f.Duration(cmd, "keep", "update.keep", "how long to keep the old instances after a blue/green switch (default 5m)")
}

// parseShares wants the percent sign: other tools count instances here.
func parseShares(text string) ([]int, error) {
	shares := []int{}
	if text == "none" {
		return shares, nil
	}
	for part := range strings.SplitSeq(strings.ReplaceAll(text, " ", ""), ",") {
		digits, signed := strings.CutSuffix(part, "%")
		share, err := strconv.Atoi(digits)
		if err != nil || !signed {
			return nil, fmt.Errorf("--canary must be whole percentages such as 5%%,25%%, or none, not %q", text)
		}
		shares = append(shares, share)
	}
	return shares, nil
}

func groupPromote(env *command.Env) *cobra.Command {
	var all bool
	var rollout, share *int
	cmd := rolloutVerb(env, "promote", "Skip a canary step, or stop the old instances after a blue/green switch", "paceline group promote web\npaceline group promote web --all",
		func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error) {
			st, err := c.GroupStatus(ctx, group, command.Strong)
			if err != nil {
				return nil, err
			}
			req := client.PromoteRequest{All: all}
			if r := st.Rollout; r != nil { // a step that passes by itself meanwhile must not cost the next one
				req.Rollout, req.Share = cmp.Or(*rollout, r.ID), cmp.Or(*share, r.NextShare())
			}
			return c.PromoteRollout(ctx, group, req, opts...)
		})
	cmd.Flags().BoolVar(&all, "all", false, "skip all canary steps")
	rollout = ifRolloutFlag(cmd)
	share = cmd.Flags().Int("if-share", 0, "only promote if the rollout is at the step with this `percentage` of traffic, such as 5")
	return cmd
}

// comparison puts the canaries' measurement beside that of their baseline; "" if there is none.
func comparison(r *fsm.Rollout) string {
	return compareMeasurements(r.Canary, r.Baseline, r.FromName())
}

// compareMeasurements puts a new version's measurement c beside b, that of the old one; "" if c is empty.
func compareMeasurements(c, b fsm.Measurement, oldName string) string {
	if c.Requests == 0 {
		return ""
	}
	rate := func(n, of uint64) string {
		if of == 0 {
			return "no requests"
		}
		return fmt.Sprintf("%.1f%%", 100*float64(n)/float64(of))
	}
	text := fmt.Sprintf("errors %s (%s: %s)", rate(c.Errors, c.Requests), oldName, rate(b.Errors, b.Requests))
	if c.ClientErrors+b.ClientErrors > 0 {
		text += fmt.Sprintf("   4xx %s (%s)", rate(c.ClientErrors, c.Requests), rate(b.ClientErrors, b.Requests))
	}

	switch { // a p99 of 0 was not measured, as during the warm-up
	case c.P99 == 0:
		return text
	case b.P99 == 0:
		return text + "   p99 " + millis(c.P99)
	}
	return text + fmt.Sprintf("   p99 %s (%s)", millis(c.P99), millis(b.P99))
}

func millis(d fsm.Duration) string {
	if d.Std() < 10*time.Millisecond {
		return fmt.Sprintf("%.1f ms", d.Std().Seconds()*1000)
	}
	return fmt.Sprintf("%d ms", d.Std().Milliseconds())
}

// retellEvery is how often the narrator repeats a line in which only numbers have changed.
const retellEvery = 15 * time.Second

// tellStage says which share the new version has, how it does, and what the rollout waits for.
func (n *narrator) tellStage(r *fsm.Rollout) {
	for _, share := range r.Shares[:r.Passed] {
		if share < fsm.AllTraffic {
			n.say("   %d%% step complete", share)
		}
	}
	switch figures := comparison(r); {
	case r.HasSwitched():
		n.say("   all traffic goes to %s       to switch back: paceline group rollback %s", r.To, r.Group)
	case r.Share > 0 && r.Share == r.NextShare() && figures != "":
		n.retell(r, fmt.Sprintf("   canary   %d%% of requests   %s", r.Share, figures))
	}
	if r.Waiting != "" {
		n.retell(r, "   waiting: "+r.Waiting)
		if r.Share > 0 && r.Share == r.NextShare() && r.Canary.Requests == 0 {
			n.say("   to continue without waiting: paceline group promote %s", r.Group)
		}
	}
}

// retell says a line, unless one with other numbers was said in this stage a moment ago.
func (n *narrator) retell(r *fsm.Rollout, line string) {
	key := fmt.Sprint(r.Passed, strings.FieldsFunc(line, func(c rune) bool { return !unicode.IsLetter(c) }))
	if now := time.Now(); now.Sub(n.toldAt[key]) >= retellEvery {
		n.toldAt[key] = now
		n.say("%s", line)
	}
}
