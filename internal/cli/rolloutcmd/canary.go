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

// parseShares reads --canary, such as "5%,25%". It requires the percent sign, because other tools take a number of instances here.
func parseShares(text string) ([]int, error) {
	shares := []int{}
	if text == "none" {
		return shares, nil
	}
	for part := range strings.SplitSeq(strings.ReplaceAll(text, " ", ""), ",") {
		digits, hasPercentSign := strings.CutSuffix(part, "%")
		share, err := strconv.Atoi(digits)
		if err != nil || !hasPercentSign {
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
			if r := st.Rollout; r != nil { // if this step passes meanwhile, the request must not skip the next one
				req.Rollout, req.Share = cmp.Or(*rollout, r.ID), cmp.Or(*share, r.NextShare())
			}
			return c.PromoteRollout(ctx, group, req, opts...)
		})
	cmd.Flags().BoolVar(&all, "all", false, "skip all canary steps")
	rollout = ifRolloutFlag(cmd)
	share = cmd.Flags().Int("if-share", 0, "only promote if the rollout is at the step with this `percentage` of traffic, such as 5")
	return cmd
}

// canaryFigures compares the canaries' measurement with their baseline's; "" if there is none.
func canaryFigures(r *fsm.Rollout) string {
	return compareMeasurements(r.Canary, r.Baseline, r.FromName())
}

// compareMeasurements compares the new version's measurement with the old one's, such as "errors 2.0% (v3: 0.1%)". It returns "" if
// the new version had no requests.
func compareMeasurements(next, old fsm.Measurement, oldName string) string {
	if next.Requests == 0 {
		return ""
	}
	rate := func(n, of uint64) string {
		if of == 0 {
			return "no requests"
		}
		return fmt.Sprintf("%.1f%%", 100*float64(n)/float64(of))
	}
	text := fmt.Sprintf("errors %s (%s: %s)", rate(next.Errors, next.Requests), oldName, rate(old.Errors, old.Requests))
	if next.ClientErrors+old.ClientErrors > 0 {
		text += fmt.Sprintf("   4xx %s (%s)", rate(next.ClientErrors, next.Requests), rate(old.ClientErrors, old.Requests))
	}

	switch { // a p99 of 0 was not measured, as during the warm-up
	case next.P99 == 0:
		return text
	case old.P99 == 0:
		return text + "   p99 " + millis(next.P99)
	}
	return text + fmt.Sprintf("   p99 %s (%s)", millis(next.P99), millis(old.P99))
}

func millis(d fsm.Duration) string {
	if d.Std() < 10*time.Millisecond {
		return fmt.Sprintf("%.1f ms", d.Std().Seconds()*1000)
	}
	return fmt.Sprintf("%d ms", d.Std().Milliseconds())
}

// repeatEvery is how often the narrator repeats a line in which only numbers have changed.
const repeatEvery = 15 * time.Second

// reportStage prints the completed canary steps, the new version's share of traffic with its figures, and the reason for a wait.
func (n *narrator) reportStage(r *fsm.Rollout) {
	for _, share := range r.Shares[:r.Passed] {
		if share < fsm.AllTraffic {
			n.say("   %d%% step complete", share)
		}
	}
	switch figures := canaryFigures(r); {
	case r.HasSwitched():
		n.say("   all traffic goes to %s       to switch back: paceline group rollback %s", r.To, r.Group)
	case r.Share > 0 && r.Share == r.NextShare() && figures != "":
		n.sayThrottled(r, fmt.Sprintf("   canary   %d%% of requests   %s", r.Share, figures))
	}
	if r.Waiting != "" {
		n.sayThrottled(r, "   waiting: "+r.Waiting)
		if r.Share > 0 && r.Share == r.NextShare() && r.Canary.Requests == 0 {
			n.say("   to continue without waiting: paceline group promote %s", r.Group)
		}
	}
}

// sayThrottled prints a line, unless a line that differs only in its numbers was printed in this stage within [repeatEvery].
func (n *narrator) sayThrottled(r *fsm.Rollout, line string) {
	key := fmt.Sprint(r.Passed, strings.FieldsFunc(line, func(c rune) bool { return !unicode.IsLetter(c) }))
	if now := time.Now(); now.Sub(n.printedAt[key]) >= repeatEvery {
		n.printedAt[key] = now
		n.say("%s", line)
	}
}
