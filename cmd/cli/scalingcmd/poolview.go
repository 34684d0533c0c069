package scalingcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

var poolSettingsView = output.NewView([]output.Column[fsm.NodePool]{
	{Title: "POOL", Cell: func(p *fsm.NodePool) string { return p.Name }},
	{Title: "PROVIDER", Cell: func(p *fsm.NodePool) string { return p.Provider }},
	{Title: "LIMITS", Cell: func(p *fsm.NodePool) string { return poolLimits(p.Min, p.Max) }},
	{Title: "NODE SIZE", Cell: func(p *fsm.NodePool) string { return output.Dash(capacityText(p.Resources)) }},
	{Title: "ZONES", Cell: func(p *fsm.NodePool) string { return output.Dash(strings.Join(p.Zones, ",")) }},
	{Title: "LABELS", Wide: true, Cell: func(p *fsm.NodePool) string { return output.Dash(output.Pairs(p.Labels)) }},
	{Title: "STATE", Cell: func(p *fsm.NodePool) string { return poolState(p.Suspended, p.Deleting) }},
})

var poolView = output.NewView([]output.Column[client.Pool]{
	{Title: "POOL", Cell: func(p *client.Pool) string { return p.Name }},
	{Title: "NODES", Cell: func(p *client.Pool) string { return strconv.Itoa(p.Counts.Nodes) }},
	{Title: "JOINING", Cell: func(p *client.Pool) string { return strconv.Itoa(p.Counts.Joining) }},
	{Title: "LEAVING", Cell: func(p *client.Pool) string { return strconv.Itoa(p.Counts.Leaving) }},
	{Title: "LIMITS", Cell: func(p *client.Pool) string { return poolLimits(p.Min, p.Max) }},
	{Title: "NODE SIZE", Cell: func(p *client.Pool) string { return output.Dash(capacityText(p.Resources)) }},
	{Title: "ZONES", Cell: func(p *client.Pool) string { return output.Dash(strings.Join(p.Zones, ",")) }},
	{Title: "LABELS", Wide: true, Cell: func(p *client.Pool) string { return output.Dash(output.Pairs(p.Labels)) }},
	{Title: "STATE", Cell: func(p *client.Pool) string { return poolState(p.Suspended, p.Deleting) }},
})

// PoolSummaryView shows the pools in `paceline status`.
var PoolSummaryView = output.NewView([]output.Column[client.PoolSummary]{
	{Title: "POOL", Cell: func(p *client.PoolSummary) string { return p.Name }},
	{Title: "NODES", Cell: func(p *client.PoolSummary) string { return strconv.Itoa(p.Counts.Nodes) }},
	{Title: "JOINING", Cell: func(p *client.PoolSummary) string { return strconv.Itoa(p.Counts.Joining) }},
	{Title: "LEAVING", Cell: func(p *client.PoolSummary) string { return strconv.Itoa(p.Counts.Leaving) }},
	{Title: "LIMITS", Cell: func(p *client.PoolSummary) string { return poolLimits(p.Min, p.Max) }},
	{Title: "STATE", Cell: func(p *client.PoolSummary) string { return poolState(p.Suspended, p.Deleting) }},
	{Title: "WAITING", IsList: true, Cell: func(p *client.PoolSummary) string { return output.ListCell(p.Waiting) }},
})

func machineView(out *output.Printer) output.View[fsm.PoolMachine] {
	return output.NewView([]output.Column[fsm.PoolMachine]{
		{Title: "MACHINE", Cell: func(m *fsm.PoolMachine) string { return m.ID }},
		{Title: "ZONE", Cell: func(m *fsm.PoolMachine) string { return output.Dash(m.Zone) }},
		{Title: "STATE", Cell: func(m *fsm.PoolMachine) string { return string(m.State) }},
		{Title: "SINCE", Cell: func(m *fsm.PoolMachine) string { return out.Age(m.Since) }},
		{Title: "REASON", Cell: func(m *fsm.PoolMachine) string { return output.Dash(m.Reason) }},
		{Title: "ERROR", Cell: func(m *fsm.PoolMachine) string { return output.Dash(m.Error) }},
	})
}

func poolLimits(least, most int) string { return fmt.Sprintf("%d to %d", least, most) }

func poolState(suspended, deleting bool) string {
	switch {
	case deleting && suspended:
		return "deleting (suspended)"
	case deleting:
		return "deleting"
	case suspended:
		return "suspended"
	}
	return "active"
}

// capacityText returns "4 CPU, 8192MiB", or "" for no capacity.
func capacityText(r fsm.Resources) string {
	var parts []string
	if r.CPU > 0 {
		parts = append(parts, output.Decimal(r.CPU)+" CPU")
	}
	if r.MemoryMiB > 0 {
		parts = append(parts, fmt.Sprintf("%dMiB", r.MemoryMiB))
	}
	if r.StorageGiB > 0 {
		parts = append(parts, fmt.Sprintf("%dGiB disk", r.StorageGiB))
	}
	return strings.Join(parts, ", ")
}

// poolSize returns "3 nodes, 1 joining".
func poolSize(n client.PoolCounts) string {
	text := format.Count(n.Nodes, "node")
	if n.Joining > 0 {
		text += fmt.Sprintf(", %d joining", n.Joining)
	}
	if n.Leaving > 0 {
		text += fmt.Sprintf(", %d leaving", n.Leaving)
	}
	return text
}

// poolProgress describes a pool's size and its obstacles in one line.
func poolProgress(p *client.Pool) string {
	return output.EscapeField(strings.Join(append([]string{"pool " + p.Name + " has " + poolSize(p.Counts)}, poolObstacles(p)...), "; "))
}

// poolObstacles lists what keeps a pool from growing or shrinking.
func poolObstacles(p *client.Pool) []string {
	status := &p.Status
	obstacles := slices.Clone(status.Waiting)
	addUnlessMentioned := func(keyword, text string) {
		isListed := slices.ContainsFunc(obstacles, func(listed string) bool { return strings.Contains(listed, keyword) })
		if !isListed {
			obstacles = append(obstacles, text)
		}
	}

	if p.Suspended {
		addUnlessMentioned("suspended", "the pool is suspended")
	}
	if status.ProviderError != "" {
		obstacles = append(obstacles, "the provider cannot be used: "+status.ProviderError)
	}
	if p.Deleting && len(status.Unknown) > 0 {
		obstacles = append(obstacles, fmt.Sprintf("the provider lists %s that the cluster does not know; see: paceline status", format.Count(len(status.Unknown), "machine")))
	}
	if p.Deleting { // the other obstacles only keep a pool from growing
		return obstacles
	}

	if status.Mismatch != "" {
		addUnlessMentioned(status.Mismatch, status.Mismatch)
	}
	for _, zone := range slices.Sorted(maps.Keys(status.Backoffs)) {
		b := status.Backoffs[zone]
		text := "the last machine failed"
		if b.Failures > 1 {
			text = fmt.Sprintf("%d machines failed in a row", b.Failures)
		}
		if zone != "" {
			text += " in zone " + zone
		}
		if b.Error != "" {
			text += ": " + b.Error
		}
		obstacles = append(obstacles, text)
	}
	return obstacles
}

// poolReadVerb makes a command that describes one pool to people, and prints all of it for programs.
func poolReadVerb(env *command.Env, verb, short string, describe func(*output.Printer, io.Writer, *client.Pool) error) *cobra.Command {
	var watch *bool
	cmd := env.Verb(verb+" NAME", short, "paceline pool "+verb+" workers\npaceline pool "+verb+" workers --watch", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return command.Watch(ctx, env.Out, *watch, command.ReaderOf(c.GetPool, args[0]), func(w io.Writer, p *client.Pool) error {
				if !env.Out.ForPeople() {
					return output.WriteOne(env.Out, w, poolView, p)
				}
				return describe(env.Out, w, p)
			})
		})
	watch = command.WatchFlag(cmd)
	return env.Complete(cmd, poolNames)
}

func describePool(out *output.Printer, w io.Writer, p *client.Pool) error {
	lines := [][2]string{
		{"pool", p.Name},
		{"state", poolState(p.Suspended, p.Deleting)},
		{"size", fmt.Sprintf("%s (min %d, max %d)", poolSize(p.Counts), p.Min, p.Max)},
		{"provider", p.Provider},
		{"params", output.Pairs(p.Params)},
		{"node size", capacityText(p.Resources)},
		{"zones", strings.Join(p.Zones, ", ")},
		{"labels", output.Pairs(p.Labels)},
		{"spare", capacityText(p.Spare)},
		{"rate", format.Count(p.RateOrDefault(), "machine") + " a minute"},
		{"remove after", p.RemoveAfterOrDefault().String()},
		{"join timeout", p.JoinTimeoutOrDefault().String()},
		{"unknown", strings.Join(slices.Sorted(maps.Keys(p.Status.Unknown)), ", ")},
	}
	if p.Price > 0 {
		lines = append(lines, [2]string{"price", strconv.FormatFloat(p.Price, 'f', -1, 64) + " per machine and hour"})
	}
	if took := p.Status.JoinTime.Std(); took > 0 {
		lines = append(lines, [2]string{"join time", took.Round(100 * time.Millisecond).String()})
	}
	for _, text := range poolObstacles(p) {
		lines = append(lines, [2]string{"waiting", text})
	}

	machines := slices.DeleteFunc(slices.Clone(p.Machines), func(m fsm.PoolMachine) bool {
		return m.State == fsm.PoolMachineDeleted && out.Format != "wide"
	})
	if _, err := io.WriteString(w, output.Labeled(14, lines)); err != nil {
		return err
	}
	return output.AppendTable(out, w, machineView(out), machines)
}

// explainPool prints `pool why`: the decision in progress or else the pool's size, then its obstacles and its earlier decisions.
func explainPool(out *output.Printer, w io.Writer, p *client.Pool) error {
	if p.Deleting {
		return explainPoolDeletion(out, w, p)
	}

	var text strings.Builder
	earlier := p.Status.Decisions

	if len(earlier) > 0 && IsUnderWay(&earlier[0], p) {
		d := earlier[0]
		earlier = earlier[1:]

		verb := "grows"
		if d.To < d.From {
			verb = "shrinks"
		}
		_, _ = output.Printf(&text, "%s %s from %d to %s\n", p.Name, verb, d.From, format.Count(d.To, "node"))
		for _, reason := range d.Reasons {
			_, _ = output.Printf(&text, "  %s\n", reason)
		}
	} else {
		_, _ = output.Printf(&text, "%s has %s (min %d, max %d)\n", p.Name, poolSize(p.Counts), p.Min, p.Max)
	}

	for _, obstacle := range poolObstacles(p) {
		_, _ = output.Printf(&text, "  %s\n", obstacle)
	}
	for _, node := range slices.Sorted(maps.Keys(p.Status.UnneededSince)) {
		_, _ = output.Printf(&text, "  the work of %s has fitted elsewhere for %s; nodes are removed after %s\n",
			node, out.Age(p.Status.UnneededSince[node]), p.RemoveAfterOrDefault().String())
	}
	if _, err := io.WriteString(w, text.String()); err != nil {
		return err
	}
	return output.AppendTable(out, w, poolDecisionView(out), earlier)
}

// explainPoolDeletion says which machines a deleted pool still has, and what keeps them.
func explainPoolDeletion(out *output.Printer, w io.Writer, p *client.Pool) error {
	var text strings.Builder
	left := slices.DeleteFunc(slices.Clone(p.Machines), func(m fsm.PoolMachine) bool { return m.State == fsm.PoolMachineDeleted })

	_, _ = output.Printf(&text, "%s is being deleted, and has %s left\n", p.Name, format.Count(len(left), "machine"))
	for _, obstacle := range poolObstacles(p) {
		_, _ = output.Printf(&text, "  %s\n", obstacle)
	}
	_, _ = output.Printf(&text, "  to cancel the deletion: paceline pool undelete %s\n\n", p.Name)

	if _, err := io.WriteString(w, text.String()); err != nil {
		return err
	}
	return output.WriteTable(out, w, machineView(out), left)
}

// IsUnderWay reports whether a pool is still adding or removing the nodes of a decision.
func IsUnderWay(d *fsm.NodePoolDecision, p *client.Pool) bool {
	if d.To > d.From {
		return p.Counts.Joining > 0 && len(p.Status.UnneededSince) == 0 // a pool with unneeded nodes is no longer growing
	}
	return d.To < d.From && p.Counts.Leaving > 0 && p.Counts.Nodes >= d.To
}

func poolDecisionView(out *output.Printer) output.View[fsm.NodePoolDecision] {
	return output.View[fsm.NodePoolDecision]{
		Columns: []output.Column[fsm.NodePoolDecision]{
			{Title: "SCALED", Cell: func(d *fsm.NodePoolDecision) string { return out.Age(d.At) + " ago" }},
			{Title: "NODES", Cell: func(d *fsm.NodePoolDecision) string { return output.SizeChange(d.From, d.To) }},
			{Title: "WHY", IsList: true, Cell: func(d *fsm.NodePoolDecision) string { return output.ListCell(d.Reasons) }},
		},
	}
}
