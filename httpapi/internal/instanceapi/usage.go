package instanceapi

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// UsageRoutes returns the routes of CPU and memory usage.
func (h *Handlers) UsageRoutes() []*api.Route {
	filters := append([]api.Param{{Name: "group", Kind: "string", Doc: "Only instances of this group."}}, instanceFilters...)
	return []*api.Route{
		{ID: "list-node-usage", Method: http.MethodGet, Path: "/v1/usage/nodes", Tag: "nodes",
			Summary: "List the CPU and memory that are reserved on each node, and what its machine uses",
			Access:  api.Viewer, Read: true, Paged: true, Answer: client.List[client.NodeUsage]{}, Handle: h.listNodeUsage},
		{ID: "list-instance-usage", Method: http.MethodGet, Path: "/v1/usage/instances", Tag: "instances",
			Summary: "List the CPU and memory that each instance reserves and uses",
			Access:  api.Viewer, Read: true, Paged: true, Query: filters, Answer: client.List[client.InstanceUsage]{}, Handle: h.listInstanceUsage},
	}
}

func (h *Handlers) listNodeUsage(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}

	reserved := NewReservations(s).ByNode()
	reports := h.deps.Evidence(c.Ctx).Reports
	now := c.Cluster().Now()

	return api.ListPage(c, p, api.MapRows(s.Nodes.From(p.FirstKey()), func(n *fsm.Node) *client.NodeUsage {
		row := &client.NodeUsage{Node: n.Name, Resources: n.Resources, Reserved: reserved[n.Name]}
		if r := reports[n.Name]; r.Machine != nil && r.IsRecent(now) {
			row.Measured = new(r.Machine.Usage)
			row.Measured.CPU = roundCores(row.Measured.CPU)
		}
		return row
	}), nil, nil)
}

func (h *Handlers) listInstanceUsage(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}

	all := s.Instances.From(p.FirstKey())
	if group := c.Query.Get("group"); group != "" {
		all = s.InstancesOf(group)
	}

	// One more than a page, to know whether another follows. Only their nodes are asked.
	rows := func(yield func(string, *fsm.Instance) bool) {
		count, keep := 0, keepInstance(c)
		for id, i := range ShownInstances(s, all) {
			if id <= p.After || !keep(i) {
				continue
			}
			count++
			if !yield(id, i) || count > p.Limit {
				return
			}
		}
	}
	measured := h.measureInstances(c, s, rows)
	reserved := NewReservations(s)

	return api.ListPage(c, p, api.MapRows(rows, func(i *fsm.Instance) *client.InstanceUsage {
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
func (h *Handlers) measureInstances(c *api.Call, s *fsm.State, instances iter.Seq2[string, *fsm.Instance]) map[string]client.ProcessUsage {

	nodes := map[string]bool{}
	for _, i := range instances {
		n, isKnown := s.Nodes.Get(i.Node)
		if isKnown && n.State != fsm.NodeStateDown && !i.State.Terminal() {
			nodes[i.Node] = true
		}
	}
	return h.deps.InstanceUsage(c.Ctx, slices.Sorted(maps.Keys(nodes)))
}

func roundCores(cores float64) float64 { return math.Round(cores*1000) / 1000 }

// reservations adds up what the instances of one state reserve.
type reservations struct {
	state     *fsm.State
	templates map[string]*fsm.Template // by name and version: they are stored encoded
}

// NewReservations returns the reservations of a state.
func NewReservations(s *fsm.State) reservations {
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

// ByNode returns what is reserved on each node. A machine takes nothing from the node that supervises it.
func (r reservations) ByNode() map[string]fsm.Resources {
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
