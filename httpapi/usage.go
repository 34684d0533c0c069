package httpapi

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func usageRoutes() []*route {
	filters := append([]param{{name: "group", kind: "string", doc: "Only instances of this group."}}, instanceFilters...)
	return []*route{
		{id: "list-node-usage", method: http.MethodGet, path: "/v1/usage/nodes", tag: "nodes",
			summary: "List the CPU and memory that are reserved on each node, and what its machine uses",
			access:  Viewer, read: true, paged: true, answer: client.List[client.NodeUsage]{}, handle: listNodeUsage},
		{id: "list-instance-usage", method: http.MethodGet, path: "/v1/usage/instances", tag: "instances",
			summary: "List the CPU and memory that each instance reserves and uses",
			access:  Viewer, read: true, paged: true, query: filters, answer: client.List[client.InstanceUsage]{}, handle: listInstanceUsage},
	}
}

func listNodeUsage(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}

	reserved := newReservations(s).byNode()
	reports := c.s.evidence(c.ctx).Reports
	now := c.s.cfg.Cluster.Now()

	return list(c, p, converted(s.Nodes.From(p.from()), func(n *fsm.Node) *client.NodeUsage {
		row := &client.NodeUsage{Node: n.Name, Resources: n.Resources, Reserved: reserved[n.Name]}
		if r := reports[n.Name]; r.Machine != nil && r.IsRecent(now) {
			row.Measured = new(r.Machine.Usage)
			row.Measured.CPU = roundCores(row.Measured.CPU)
		}
		return row
	}), nil, nil)
}

func listInstanceUsage(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}

	all := s.Instances.From(p.from())
	if group := c.query.Get("group"); group != "" {
		all = s.InstancesOf(group)
	}

	// One more than a page, to know whether another follows. Only their nodes are asked.
	rows := func(yield func(string, *fsm.Instance) bool) {
		count, keep := 0, c.keepInstance()
		for id, i := range shownInstances(s, all) {
			if id <= p.after || !keep(i) {
				continue
			}
			count++
			if !yield(id, i) || count > p.limit {
				return
			}
		}
	}
	measured := c.measureInstances(s, rows)
	reserved := newReservations(s)

	return list(c, p, converted(rows, func(i *fsm.Instance) *client.InstanceUsage {
		row := &client.InstanceUsage{Instance: i.ID, Group: i.Group, Node: i.Node}
		if t := reserved.template(i); t != nil {
			row.Reserved = t.Resources
		}
		if used, has := measured[i.ID]; has && !i.State.Terminal() {
			used.CPU = roundCores(used.CPU)
			row.Measured = &used
		}
		return row
	}), nil, nil)
}

// measureInstances asks the nodes on which some instances run.
func (c *call) measureInstances(s *fsm.State, instances iter.Seq2[string, *fsm.Instance]) map[string]client.ProcessUsage {
	if c.s.cfg.InstanceUsage == nil {
		return nil
	}

	nodes := map[string]bool{}
	for _, i := range instances {
		n, isKnown := s.Nodes.Get(i.Node)
		if isKnown && n.State != fsm.NodeStateDown && !i.State.Terminal() {
			nodes[i.Node] = true
		}
	}
	return c.s.cfg.InstanceUsage(c.ctx, slices.Sorted(maps.Keys(nodes)))
}

func roundCores(cores float64) float64 { return math.Round(cores*1000) / 1000 }

// converted yields what a function makes of each row.
func converted[From, To any](rows iter.Seq2[string, *From], convert func(*From) *To) iter.Seq2[string, *To] {
	return func(yield func(string, *To) bool) {
		for key, row := range rows {
			if !yield(key, convert(row)) {
				return
			}
		}
	}
}

// reservations adds up what the instances of one state reserve.
type reservations struct {
	state     *fsm.State
	templates map[string]*fsm.Template // by name and version: they are stored encoded
}

func newReservations(s *fsm.State) reservations {
	return reservations{state: s, templates: map[string]*fsm.Template{}}
}

// template returns nil if the instance's version is gone.
func (r reservations) template(i *fsm.Instance) *fsm.Template {
	key := fmt.Sprintf("%s/%d", i.Template, i.Version)
	t, seen := r.templates[key]
	if !seen {
		t, _ = r.state.TemplateAt(i.Template, i.Version)
		r.templates[key] = t
	}
	return t
}

// byNode returns what is reserved on each node. A machine takes nothing from the node that supervises it.
func (r reservations) byNode() map[string]fsm.Resources {
	sums := map[string]fsm.Resources{}
	for _, i := range r.state.Instances.All() {
		if i.State.Terminal() {
			continue
		}
		t := r.template(i)
		if t == nil || t.Driver == fsm.DriverWebhook {
			continue
		}

		sum := sums[i.Node]
		sum.CPU += t.Resources.CPU
		sum.MemoryMiB += t.Resources.MemoryMiB
		sum.StorageGiB += t.Resources.StorageGiB
		sums[i.Node] = sum
	}
	return sums
}
