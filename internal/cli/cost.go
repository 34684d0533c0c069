package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/whatif"
)

func costView() view[client.Cost] {
	recorded := func(c *client.Cost, text string) string {
		if c.Recorded == 0 {
			return "-"
		}
		return text
	}
	return view[client.Cost]{
		name: func(c *client.Cost) string { return c.Group },
		columns: []column[client.Cost]{
			{title: "GROUP", cell: func(c *client.Cost) string { return c.Group }},
			{title: "INSTANCES", cell: func(c *client.Cost) string { return strconv.Itoa(c.Instances) }},
			{title: "PER HOUR", cell: func(c *client.Cost) string { return whatif.Money(c.PerHour) }},
			{title: "THIS MONTH", cell: func(c *client.Cost) string { return whatif.Money(c.Month) }},
			{title: "INSTANCE-HOURS", cell: func(c *client.Cost) string { return recorded(c, whatif.Hours(c.InstanceHours)) }},
			{title: "PEAK", cell: func(c *client.Cost) string { return recorded(c, strconv.Itoa(c.Peak)) }},
			{title: "FIXED AT PEAK", cell: func(c *client.Cost) string { return whatif.Money(c.Fixed) }},
			{title: "SAVED", cell: func(c *client.Cost) string { return recorded(c, whatif.Percent(c.Saved)) }},
			{title: "RECORDED", cell: func(c *client.Cost) string { return recorded(c, format.Span(c.Recorded.Std())) }},
		},
	}
}

func poolCostView() view[client.PoolCost] {
	return view[client.PoolCost]{
		name: func(c *client.PoolCost) string { return c.Pool },
		columns: []column[client.PoolCost]{
			{title: "POOL", cell: func(c *client.PoolCost) string { return c.Pool }},
			{title: "MACHINES", cell: func(c *client.PoolCost) string { return strconv.Itoa(c.Machines) }},
			{title: "PER HOUR", cell: func(c *client.PoolCost) string { return whatif.Money(c.PerHour) }},
			{title: "TOTAL", cell: func(c *client.PoolCost) string { return whatif.Money(c.Total) }},
			{title: "MACHINE-HOURS", cell: func(c *client.PoolCost) string { return whatif.Hours(c.MachineHours) }},
			{title: "SINCE", cell: func(c *client.PoolCost) string { return c.From.UTC().Format(time.DateOnly) }},
		},
	}
}

// showCosts writes the groups, and then the pools. Formats that have one row for each group leave the pools out.
func (a *app) showCosts(list client.CostList) error {
	if len(list.Pools) > 0 && (a.output == "json" || a.output == "yaml") {
		list.Items = append([]client.Cost{}, list.Items...)
		return a.encode(a.Out, list)
	}

	err := showList(a, a.Out, costView(), list.Items, "")
	if err != nil || len(list.Pools) == 0 || !a.human() {
		return err
	}

	if _, err := fmt.Fprintln(a.Out); err != nil {
		return err
	}
	return showRows(a, a.Out, poolCostView(), list.Pools)
}

func costCommand(a *app) *cobra.Command {
	cmd := a.verb("cost [GROUP]", "Show current and month-to-date cost per group, savings from autoscaling, and the cost of node pools",
		"paceline cost\npaceline cost web -o json", checked(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) == 1 {
				cost, err := c.Cost(ctx, args[0])
				if err != nil {
					return err
				}
				defer a.tellCostNotes(*cost)
				return showOne(a, a.Out, costView(), cost)
			}
			list, err := pages(&pageFlags{all: true}, c.Costs)(ctx)
			if err != nil {
				return err
			}
			pools, err := c.PoolCosts(ctx)
			if err != nil {
				return err
			}
			defer a.tellCostNotes(list.Items...)
			return a.showCosts(client.CostList{Items: list.Items, Pools: pools})
		})
	return a.live(cmd, groupNames)
}

func (a *app) tellCostNotes(costs ...client.Cost) {
	if !a.human() {
		return
	}
	for _, c := range costs {
		for _, note := range c.Notes {
			_, _ = fmt.Fprintln(a.Err, cleanField("note: "+c.Group+": "+note))
		}
	}
}
