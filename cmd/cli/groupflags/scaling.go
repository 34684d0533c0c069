package groupflags

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// scalingFields are the flags that say how a group is scaled.
func scalingFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().String("scale-on", "", "create the default scaling policies for `METRIC=TARGET`, such as requests=100; TARGET is the capacity per instance")
	f.Number(cmd, "max-hourly-cost", "scaling.maxHourlyCost", "hourly cost limit for scaling policies, based on the template's price; 0 for no limit")
	cooldownUsage := map[string]string{
		"grow":   "minimum time after a policy has grown the group before it may grow again",
		"shrink": "minimum time after a size change before the group may shrink",
	}
	for _, direction := range []string{"grow", "shrink"} {
		path, rate := "scaling."+direction+".", direction+"-rate"
		f.Duration(cmd, direction+"-window", path+"window", direction+" only after it has been needed for this long")
		f.Duration(cmd, direction+"-cooldown", path+"cooldown", cooldownUsage[direction])
		f.Percent(cmd, direction+"-tolerance", path+"tolerance", direction+" only when the load is past the threshold by this margin, such as 10%")
		cmd.Flags().String(rate, "", direction+" by at most this many instances per minute, such as 4 or 25%; 0 for no limit")
		f.Tie(cmd, rate, path+"ratePercent", rateReader(rate, true))
		f.Tie(cmd, rate, path+"rate", rateReader(rate, false))
	}
}

// rateReader returns the reader of one of the two fields that a flag such as --grow-rate sets: the percentage, or the number of
// instances. The field that does not match the flag's form gets 0.
func rateReader(flag string, readsPercentField bool) func(*cobra.Command) (any, error) {
	return func(c *cobra.Command) (any, error) {
		text, isPercent := strings.CutSuffix(c.Flag(flag).Value.String(), "%")
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, fmt.Errorf("--%s must be a whole number or a percentage, such as 4 or 25%%", flag)
		}
		if isPercent != readsPercentField {
			return 0, nil
		}
		return n, nil
	}
}

// ScaleOn returns the options for a command's --scale-on, if that is given.
func ScaleOn(cmd *cobra.Command) []client.Option {
	if !cmd.Flags().Changed("scale-on") {
		return nil
	}
	return []client.Option{client.ScaleOn(cmp.Or(cmd.Flag("scale-on").Value.String(), "="))} // "=" makes the node refuse an empty flag; the client would omit ""
}

// NotePushedMetric prints how to push the metric of --scale-on, if the cluster does not measure that metric itself.
func NotePushedMetric(out *output.Printer, cmd *cobra.Command, group string) {
	text, _ := cmd.Flags().GetString("scale-on") // empty for a command without the flag
	if metric, _, ok := strings.Cut(text, "="); ok && fsm.ValidMetric(metric) && !fsm.IsBuiltin(metric) {
		out.Notef("note: %s is not a built-in metric like requests or cpu; push it every 2s: paceline metrics push %s %s=VALUE", metric, group, metric)
	}
}
