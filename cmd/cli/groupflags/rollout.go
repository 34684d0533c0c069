package groupflags

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/spec"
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

// updateFields are the flags that say how a group's rollouts go.
func updateFields(cmd *cobra.Command, f *spec.Fields) {
	f.Integer(cmd, "max-surge", "update.maxSurge", "maximum number of extra instances during a rollout or drain; 0 stops an instance before its replacement starts, and needs --max-unavailable (default: 25% of the size, at least 1)")
	f.Integer(cmd, "max-unavailable", "update.maxUnavailable", "maximum number of old instances stopped before their replacements are ready (default 0)")
	f.Duration(cmd, "bake", "update.bake", "how long a new instance must be healthy before an old one is stopped (default: 10s for the first; without --max-surge, later bakes may overlap)")
	f.Duration(cmd, "deadline", "update.deadline", "time without progress after which a rollout is marked as stalled (default 10m)")
	f.Bool(cmd, "auto-rollback", "update.autoRollback", "roll back automatically when a rollout fails; on unless --auto-rollback=false is set")
	f.Duration(cmd, "watch", "update.watch", "how long to keep judging a version by its traffic after its rollout; 0 disables the watch (default 5m)")
	stageFields(cmd, f)
}
