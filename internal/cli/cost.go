package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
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
			{title: "RECORDED", cell: func(c *client.Cost) string { return recorded(c, whatif.Span(c.Recorded.Std())) }},
		},
	}
}

func costCommand(a *app) *cobra.Command {
	cmd := a.verb("cost [GROUP]", "Show current and month-to-date cost per group, and savings from autoscaling",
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
			defer a.tellCostNotes(list.Items...)
			return showList(a, a.Out, costView(), list.Items, "")
		})
	cmd.GroupID = groupTools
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
