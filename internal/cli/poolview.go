package cli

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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

var poolSettingsView = view[fsm.NodePool]{
	name: func(p *fsm.NodePool) string { return p.Name },
	columns: []column[fsm.NodePool]{
		{title: "POOL", cell: func(p *fsm.NodePool) string { return p.Name }},
		{title: "PROVIDER", cell: func(p *fsm.NodePool) string { return p.Provider }},
		{title: "LIMITS", cell: func(p *fsm.NodePool) string { return poolLimits(p.Min, p.Max) }},
		{title: "NODE SIZE", cell: func(p *fsm.NodePool) string { return dash(capacityText(p.Resources)) }},
		{title: "ZONES", cell: func(p *fsm.NodePool) string { return dash(strings.Join(p.Zones, ",")) }},
		{title: "LABELS", wide: true, cell: func(p *fsm.NodePool) string { return dash(pairsText(p.Labels)) }},
		{title: "STATE", cell: func(p *fsm.NodePool) string { return poolState(p.Suspended, p.Deleting) }},
	},
}

var poolView = view[client.Pool]{
	name: func(p *client.Pool) string { return p.Name },
	columns: []column[client.Pool]{
		{title: "POOL", cell: func(p *client.Pool) string { return p.Name }},
		{title: "NODES", cell: func(p *client.Pool) string { return strconv.Itoa(p.Counts.Nodes) }},
		{title: "JOINING", cell: func(p *client.Pool) string { return strconv.Itoa(p.Counts.Joining) }},
		{title: "LEAVING", cell: func(p *client.Pool) string { return strconv.Itoa(p.Counts.Leaving) }},
		{title: "LIMITS", cell: func(p *client.Pool) string { return poolLimits(p.Min, p.Max) }},
		{title: "NODE SIZE", cell: func(p *client.Pool) string { return dash(capacityText(p.Resources)) }},
		{title: "ZONES", cell: func(p *client.Pool) string { return dash(strings.Join(p.Zones, ",")) }},
		{title: "LABELS", wide: true, cell: func(p *client.Pool) string { return dash(pairsText(p.Labels)) }},
		{title: "STATE", cell: func(p *client.Pool) string { return poolState(p.Suspended, p.Deleting) }},
	},
}

var poolSummaryView = view[client.PoolSummary]{
	name: func(p *client.PoolSummary) string { return p.Name },
	columns: []column[client.PoolSummary]{
		{title: "POOL", cell: func(p *client.PoolSummary) string { return p.Name }},
		{title: "NODES", cell: func(p *client.PoolSummary) string { return strconv.Itoa(p.Counts.Nodes) }},
		{title: "JOINING", cell: func(p *client.PoolSummary) string { return strconv.Itoa(p.Counts.Joining) }},
		{title: "LEAVING", cell: func(p *client.PoolSummary) string { return strconv.Itoa(p.Counts.Leaving) }},
		{title: "LIMITS", cell: func(p *client.PoolSummary) string { return poolLimits(p.Min, p.Max) }},
		{title: "STATE", cell: func(p *client.PoolSummary) string { return poolState(p.Suspended, p.Deleting) }},
		{title: "WAITING", isList: true, cell: func(p *client.PoolSummary) string { return listCell(p.Waiting) }},
	},
}

func machineView(a *app) view[fsm.PoolMachine] {
	return view[fsm.PoolMachine]{
		name: func(m *fsm.PoolMachine) string { return m.ID },
		columns: []column[fsm.PoolMachine]{
			{title: "MACHINE", cell: func(m *fsm.PoolMachine) string { return m.ID }},
			{title: "ZONE", cell: func(m *fsm.PoolMachine) string { return dash(m.Zone) }},
			{title: "STATE", cell: func(m *fsm.PoolMachine) string { return string(m.State) }},
			{title: "SINCE", cell: func(m *fsm.PoolMachine) string { return a.age(m.Since) }},
			{title: "REASON", cell: func(m *fsm.PoolMachine) string { return dash(m.Reason) }},
			{title: "ERROR", cell: func(m *fsm.PoolMachine) string { return dash(m.Error) }},
		},
	}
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
		parts = append(parts, plain(r.CPU)+" CPU")
	}
	if r.MemoryMiB > 0 {
		parts = append(parts, fmt.Sprintf("%dMiB", r.MemoryMiB))
	}
	if r.StorageGiB > 0 {
		parts = append(parts, fmt.Sprintf("%dGiB disk", r.StorageGiB))
	}
	return strings.Join(parts, ", ")
}

func pairsText(pairs map[string]string) string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		parts = append(parts, key+"="+pairs[key])
	}
	return strings.Join(parts, ",")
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

// poolProgress says in one line how a pool stands and what holds it up.
func poolProgress(p *client.Pool) string {
	return cleanField(strings.Join(append([]string{"pool " + p.Name + " has " + poolSize(p.Counts)}, poolObstacles(p)...), "; "))
}

// poolObstacles lists what keeps a pool from growing or shrinking.
func poolObstacles(p *client.Pool) []string {
	status := &p.Status
	obstacles := slices.Clone(status.Waiting)
	add := func(part, text string) {
		isSaid := slices.ContainsFunc(obstacles, func(said string) bool { return strings.Contains(said, part) })
		if !isSaid {
			obstacles = append(obstacles, text)
		}
	}

	if p.Suspended {
		add("suspended", "the pool is suspended")
	}
	if status.ProviderError != "" {
		obstacles = append(obstacles, "the provider cannot be used: "+status.ProviderError)
	}
	if p.Deleting && len(status.Unknown) > 0 {
		obstacles = append(obstacles, fmt.Sprintf("the provider lists %s that the cluster does not know; see: paceline status", format.Count(len(status.Unknown), "machine")))
	}
	if p.Deleting { // the rest only keeps it from growing
		return obstacles
	}

	if status.Mismatch != "" {
		add(status.Mismatch, status.Mismatch)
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

// poolReader makes a command that describes one pool to people, and prints all of it for programs.
func poolReader(a *app, verb, short string, describe func(io.Writer, *client.Pool) error) *cobra.Command {
	var again *bool
	cmd := a.verb(verb+" NAME", short, "paceline pool "+verb+" workers\npaceline pool "+verb+" workers --watch", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return watch(ctx, a, *again, readerOf(c.GetPool, args[0]), func(w io.Writer, p *client.Pool) error {
				if !a.human() {
					return showOne(a, w, poolView, p)
				}
				return describe(w, p)
			})
		})
	again = watchFlag(cmd)
	return a.live(cmd, poolNames)
}

func poolShow(a *app) *cobra.Command {
	return poolReader(a, "show", "Show a node pool with its machines; -o wide adds recently deleted ones", a.describePool)
}

func poolWhy(a *app) *cobra.Command {
	return poolReader(a, "why", "Explain a node pool's size: its last decisions, and what it waits for", a.explainPool)
}

func (a *app) describePool(w io.Writer, p *client.Pool) error {
	lines := [][2]string{
		{"pool", p.Name},
		{"state", poolState(p.Suspended, p.Deleting)},
		{"size", fmt.Sprintf("%s (min %d, max %d)", poolSize(p.Counts), p.Min, p.Max)},
		{"provider", p.Provider},
		{"params", pairsText(p.Params)},
		{"node size", capacityText(p.Resources)},
		{"zones", strings.Join(p.Zones, ", ")},
		{"labels", pairsText(p.Labels)},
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

	var text strings.Builder
	for _, line := range lines {
		if line[1] != "" {
			_, _ = printf(&text, "%-14s%s\n", line[0], line[1])
		}
	}

	machines := slices.DeleteFunc(slices.Clone(p.Machines), func(m fsm.PoolMachine) bool {
		return m.State == fsm.PoolMachineDeleted && a.output != "wide"
	})
	if _, err := io.WriteString(w, text.String()); err != nil || len(machines) == 0 {
		return err
	}

	_, _ = fmt.Fprintln(w)
	return showTable(a, w, machineView(a), machines)
}

// explainPool begins with the decision that is being carried out, or else with the pool's size.
func (a *app) explainPool(w io.Writer, p *client.Pool) error {
	if p.Deleting {
		return a.explainPoolDeletion(w, p)
	}

	var text strings.Builder
	earlier := p.Status.Decisions

	if len(earlier) > 0 && isUnderWay(&earlier[0], p) {
		d := earlier[0]
		earlier = earlier[1:]

		verb := "grows"
		if d.To < d.From {
			verb = "shrinks"
		}
		_, _ = printf(&text, "%s %s from %d to %s\n", p.Name, verb, d.From, format.Count(d.To, "node"))
		for _, reason := range d.Reasons {
			_, _ = printf(&text, "  %s\n", reason)
		}
	} else {
		_, _ = printf(&text, "%s has %s (min %d, max %d)\n", p.Name, poolSize(p.Counts), p.Min, p.Max)
	}

	for _, obstacle := range poolObstacles(p) {
		_, _ = printf(&text, "  %s\n", obstacle)
	}
	for _, node := range slices.Sorted(maps.Keys(p.Status.UnneededSince)) {
		_, _ = printf(&text, "  the work of %s has fitted elsewhere for %s; nodes are removed after %s\n",
			node, a.age(p.Status.UnneededSince[node]), p.RemoveAfterOrDefault().String())
	}
	if _, err := io.WriteString(w, text.String()); err != nil || len(earlier) == 0 {
		return err
	}

	_, _ = fmt.Fprintln(w)
	return showTable(a, w, poolDecisionView(a), earlier)
}

// explainPoolDeletion says which machines a deleted pool still has, and what keeps them.
func (a *app) explainPoolDeletion(w io.Writer, p *client.Pool) error {
	var text strings.Builder
	left := slices.DeleteFunc(slices.Clone(p.Machines), func(m fsm.PoolMachine) bool { return m.State == fsm.PoolMachineDeleted })

	_, _ = printf(&text, "%s is being deleted, and has %s left\n", p.Name, format.Count(len(left), "machine"))
	for _, obstacle := range poolObstacles(p) {
		_, _ = printf(&text, "  %s\n", obstacle)
	}
	_, _ = printf(&text, "  to cancel the deletion: paceline pool undelete %s\n\n", p.Name)

	if _, err := io.WriteString(w, text.String()); err != nil {
		return err
	}
	return showTable(a, w, machineView(a), left)
}

// isUnderWay reports whether a decision still describes where a pool is going.
func isUnderWay(d *fsm.NodePoolDecision, p *client.Pool) bool {
	if d.To > d.From {
		return p.Counts.Joining > 0 && len(p.Status.UnneededSince) == 0
	}
	return d.To < d.From && p.Counts.Leaving > 0 && p.Counts.Nodes >= d.To
}

func poolDecisionView(a *app) view[fsm.NodePoolDecision] {
	return view[fsm.NodePoolDecision]{
		columns: []column[fsm.NodePoolDecision]{
			{title: "SCALED", cell: func(d *fsm.NodePoolDecision) string { return a.age(d.At) + " ago" }},
			{title: "NODES", cell: func(d *fsm.NodePoolDecision) string { return change(d.From, d.To) }},
			{title: "WHY", isList: true, cell: func(d *fsm.NodePoolDecision) string { return listCell(d.Reasons) }},
		},
	}
}

// poolsOfNodes returns the pool of each node that has one. It is empty if that cannot be read, as from an older node.
func poolsOfNodes(ctx context.Context, c *client.Client) map[string]string {
	pools := map[string]string{}
	for p, err := range client.Pages(ctx, c.ListPools) {
		if err != nil {
			break
		}
		for _, m := range p.Machines {
			pools[m.ID] = p.Name
		}
	}
	return pools
}
