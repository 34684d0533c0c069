package keyspacecmd

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

var salvageLossView = output.NewView([]output.Column[client.SalvageLoss]{
	{Title: "KEYSPACE", Cell: func(k *client.SalvageLoss) string { return k.Keyspace }},
	{Title: "MISSING CHANGES", Cell: func(k *client.SalvageLoss) string {
		if k.MissingChanges == 0 {
			return "unknown"
		}
		return strconv.FormatUint(k.MissingChanges, 10)
	}},
	{Title: "LOST IN SHARDS", Cell: func(k *client.SalvageLoss) string { return shardRanges(k.LostShards) }},
	{Title: "SHARDS IN DOUBT", Cell: func(k *client.SalvageLoss) string { return shardRanges(k.ShardsInDoubt) }},
})

const lossEffects = "Keys in those shards may have older values or writes that were never acknowledged, deleted keys may be back, " +
	"a transaction may be incomplete, and a repeated request may run again. `paceline keyspace lookup` shows a key's shard."

func keyspaceSalvage(env *command.Env) *cobra.Command {
	var accept bool
	cmd := env.Verb("salvage", "Show what damaged stores have lost, and open them with all the rest",
		"paceline keyspace salvage\npaceline keyspace salvage --accept-loss", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			report, err := c.SalvageStores(ctx, accept)
			switch {
			case err != nil:
				return err
			case env.Out.Format == "name":
				return output.WriteRows(env.Out, env.Out.Stdout, salvageLossView, report.Losses)
			case !env.Out.ForPeople():
				return env.Out.Encode(report)
			}
			return ShowSalvage(env.Out, env.Out.Stdout, report)
		})
	cmd.Long = `Show what damaged stores have lost, and open them with all the rest.

Damaged stores combine the intact parts of their files, and open by themselves
if that provably brings back every write. Otherwise they stay closed until you
accept the loss. Without --accept-loss, this command changes nothing.
The damaged files are kept in either case.`
	cmd.Flags().BoolVar(&accept, "accept-loss", false, "open the damaged stores without the writes that have no intact copy on any running node")
	return cmd
}

// ShowSalvage prints the result of `keyspace salvage`.
func ShowSalvage(out *output.Printer, w io.Writer, report *client.Salvage) error {
	var lines []string
	for _, s := range report.Stores {
		if !s.HasLoss {
			lines = append(lines, fmt.Sprintf("node %s: %s", s.Node, output.WithDocsCommand(s.Advice)))
		}
	}
	if len(report.Stores) == 0 {
		lines = append(lines, "no store is damaged")
	}

	if len(report.Losses) > 0 {
		if err := output.WriteTable(out, w, salvageLossView, report.Losses); err != nil {
			return err
		}
		lines = append(append([]string{"", lossEffects}, lines...), nextSalvageSteps(report)...)
	}

	for _, line := range lines {
		if _, err := output.Printf(w, "%s\n", line); err != nil {
			return err
		}
	}
	return nil
}

func nextSalvageSteps(report *client.Salvage) (lines []string) {
	if report.Accepted {
		return []string{"The loss is accepted. `paceline status` shows when the stores have opened."}
	}
	if len(report.Silent) > 0 {
		lines = append(lines, "Start or upgrade node "+strings.Join(report.Silent, ", ")+" first, which may have the missing writes.")
	}
	return append(lines, "Nothing was changed. To open the stores with everything else: paceline keyspace salvage --accept-loss")
}

// shardRanges lists sorted numbers, such as "0-3,7".
func shardRanges(shards []int) string {
	var ranges []string
	for len(shards) > 0 {
		length := 1
		for length < len(shards) && shards[length] == shards[0]+length {
			length++
		}

		text := strconv.Itoa(shards[0])
		if length > 1 {
			text += "-" + strconv.Itoa(shards[length-1])
		}
		ranges = append(ranges, text)
		shards = shards[length:]
	}
	return output.Dash(strings.Join(ranges, ","))
}
