package scalingcmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/whatif"
)

func costView() output.View[client.Cost] {
	ifRecorded := func(c *client.Cost, text string) string {
		if c.Recorded == 0 {
			return "-"
		}
		return text
	}
	return output.NewView([]output.Column[client.Cost]{
		{Title: "GROUP", Cell: func(c *client.Cost) string { return c.Group }},
		{Title: "INSTANCES", Cell: func(c *client.Cost) string { return strconv.Itoa(c.Instances) }},
		{Title: "PER HOUR", Cell: func(c *client.Cost) string { return whatif.Money(c.PerHour) }},
		{Title: "THIS MONTH", Cell: func(c *client.Cost) string { return whatif.Money(c.Month) }},
		{Title: "INSTANCE-HOURS", Cell: func(c *client.Cost) string { return ifRecorded(c, whatif.Hours(c.InstanceHours)) }},
		{Title: "PEAK", Cell: func(c *client.Cost) string { return ifRecorded(c, strconv.Itoa(c.Peak)) }},
		{Title: "FIXED AT PEAK", Cell: func(c *client.Cost) string { return whatif.Money(c.Fixed) }},
		{Title: "SAVED", Cell: func(c *client.Cost) string { return ifRecorded(c, whatif.Percent(c.Saved)) }},
		{Title: "RECORDED", Cell: func(c *client.Cost) string { return ifRecorded(c, format.Span(c.Recorded.Std())) }},
	})
}

var poolCostView = output.NewView([]output.Column[client.PoolCost]{
	{Title: "POOL", Cell: func(c *client.PoolCost) string { return c.Pool }},
	{Title: "MACHINES", Cell: func(c *client.PoolCost) string { return strconv.Itoa(c.Machines) }},
	{Title: "PER HOUR", Cell: func(c *client.PoolCost) string { return whatif.Money(c.PerHour) }},
	{Title: "TOTAL", Cell: func(c *client.PoolCost) string { return whatif.Money(c.Total) }},
	{Title: "MACHINE-HOURS", Cell: func(c *client.PoolCost) string { return whatif.Hours(c.MachineHours) }},
	{Title: "SINCE", Cell: func(c *client.PoolCost) string { return c.From.UTC().Format(time.DateOnly) }},
})

// showCosts writes the groups, and then the pools. Formats that have one row for each group leave the pools out.
func showCosts(out *output.Printer, list client.CostList) error {
	if len(list.Pools) > 0 && (out.Format == "json" || out.Format == "yaml") {
		list.Items = append([]client.Cost{}, list.Items...) // encodes as [], not as null
		return out.EncodeIndented(out.Stdout, list)
	}

	err := output.WriteList(out, out.Stdout, costView(), list.Items, "")
	if err != nil || !out.ForPeople() {
		return err
	}
	return output.AppendTable(out, out.Stdout, poolCostView, list.Pools)
}

// CostCommand makes `paceline cost`.
func CostCommand(env *command.Env) *cobra.Command {
	cmd := env.Verb("cost [GROUP]", "Show current and month-to-date cost per group, savings from autoscaling, and the cost of node pools",
		"paceline cost\npaceline cost web -o json", command.Args(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) == 1 {
				cost, err := c.Cost(ctx, args[0])
				if err != nil {
					return err
				}
				defer printCostNotes(env.Out, *cost)
				return output.Show(env.Out, costView(), cost)
			}
			list, err := command.AllPages(ctx, c.Costs)
			if err != nil {
				return err
			}
			pools, err := c.PoolCosts(ctx)
			if err != nil {
				return err
			}
			defer printCostNotes(env.Out, list...)
			return showCosts(env.Out, client.CostList{Items: list, Pools: pools})
		})
	return env.Complete(cmd, command.GroupNames)
}

func printCostNotes(out *output.Printer, costs ...client.Cost) {
	if !out.ForPeople() {
		return
	}
	for _, c := range costs {
		for _, note := range c.Notes {
			_, _ = fmt.Fprintln(out.Stderr, output.EscapeField("note: "+c.Group+": "+note))
		}
	}
}
