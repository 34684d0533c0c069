package serviceapi

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// ServiceRoutes returns the routes of service discovery.
func (h *Handlers) ServiceRoutes() []*api.Route {
	const tag = "services"
	return []*api.Route{
		{ID: "list-services", Method: http.MethodGet, Path: "/v1/services", Tag: tag, Summary: "List the services of all groups",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.ServiceSummary]{}, Handle: listServices},
		{ID: "get-service", Method: http.MethodGet, Path: "/v1/services/{group}", Tag: tag,
			Summary: "Read a service's endpoints, or stream them with Accept: text/event-stream",
			Access:  api.Viewer, Service: true, Answer: client.ServiceView{}, ETag: api.ETagOfRow, Handle: h.getService,
			Query: []api.Param{
				{Name: "passing", Kind: "boolean", Doc: "Only endpoints that are healthy and not draining."},
				{Name: "zone", Kind: "string", Doc: "Only endpoints in this zone."},
				{Name: "limit", Kind: "integer", Doc: "Maximum number of endpoints, passing ones first; 0 for all."},
				{Name: "snapshot", Kind: "boolean", Doc: "Start the stream with the full list of endpoints even if Last-Event-ID is up to date."},
			}},
		{ID: "discover-prometheus", Method: http.MethodGet, Path: "/v1/discovery/prometheus", Tag: tag,
			Summary: "List endpoints as Prometheus targets (http_sd_configs)", Access: api.Viewer, Answer: []targetGroup{}, Handle: prometheusTargets,
			Query: []api.Param{{Name: "service", Kind: "string", Doc: "Only endpoints of this group."}}},
	}
}

// serviceIndex is the index at which a service last changed; 0 when there is
// none of that name.
func serviceIndex(s *fsm.State, group string) uint64 {
	if row, ok := s.ServiceIndexes.Get(group); ok {
		return row.Index
	}
	if s.Groups.Has(group) {
		return 1 // of a state that is older than the indexes
	}
	return 0
}

// passing says that clients should use an endpoint.
func passing(e *client.ServiceEndpoint) bool { return e.Health == fsm.Healthy && !e.Draining }

// endpointsOf lists what a group offers, in the order of the instances' ids.
func endpointsOf(s *fsm.State, group string) []client.ServiceEndpoint {
	return endpointsAmong(s, s.MainInstances(group))
}

// endpointsAmong lists the endpoints of some instances.
func endpointsAmong(s *fsm.State, instances iter.Seq2[string, *fsm.Instance]) []client.ServiceEndpoint {
	list := []client.ServiceEndpoint{}
	for _, i := range instances {
		e, ok := i.Endpoint()
		if !ok {
			continue
		}
		node, _ := s.Nodes.Get(e.Node)
		list = append(list, client.ServiceEndpoint{
			Instance: e.Instance, Incarnation: e.Incarnation, Node: e.Node, Zone: e.Zone, Address: s.DirectAddress(i),
			Health: e.Health, Draining: e.Draining, Traffic: i.Traffic, Weight: node.Weight(),
		})
	}
	return list
}

// withAddress drops the endpoints that only a proxy reaches.
func withAddress(list []client.ServiceEndpoint) []client.ServiceEndpoint {
	return slices.DeleteFunc(list, func(e client.ServiceEndpoint) bool { return e.Address == "" })
}

func listServices(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	rows := api.MapRows(s.Groups.From(p.FirstKey()), func(g *fsm.Group) *client.ServiceSummary { return summaryOf(s, g) })
	return api.ListPage(c, p, rows, nil, nil)
}

func summaryOf(s *fsm.State, g *fsm.Group) *client.ServiceSummary {
	sum := &client.ServiceSummary{Group: g.Name, Index: serviceIndex(s, g.Name), HTTPS: g.Service.HasHTTPS()}
	if g.Service.IsInternal() {
		sum.Internal = g.Service.WithDefaults().Internal
	} else if g.Service != nil {
		sum.Routed = true
		sum.Hosts, sum.PathPrefix, sum.Listeners = g.Service.Hosts, g.Service.PathPrefix, g.Service.WithDefaults().Listeners
	}
	for _, i := range s.MainInstances(g.Name) {
		_, ok := i.Endpoint()
		switch {
		case !ok:
			continue
		case i.State == fsm.Draining:
			sum.Draining++
		case i.GetsTraffic():
			sum.Passing++
		}
		sum.Endpoints++
	}
	return sum
}

// endpointFilter is which endpoints of a service are wanted.
type endpointFilter struct {
	passing bool
	zone    string
	limit   int
}

func requestedFilter(c *api.Call) endpointFilter {
	return endpointFilter{passing: c.Query.Flag("passing"), zone: c.Query.Get("zone"), limit: c.Query.Number("limit", 0)}
}

// key names the filter among the remembered responses.
func (f endpointFilter) key() string {
	if f == (endpointFilter{}) {
		return ""
	}
	return fmt.Sprintf("%t %d %s", f.passing, f.limit, url.QueryEscape(f.zone))
}

func (f endpointFilter) apply(list []client.ServiceEndpoint) []client.ServiceEndpoint {
	list = slices.DeleteFunc(list, func(e client.ServiceEndpoint) bool {
		return f.passing && !passing(&e) || f.zone != "" && e.Zone != f.zone
	})
	if f.limit <= 0 || f.limit >= len(list) {
		return list
	}
	rank := func(e client.ServiceEndpoint) int {
		if passing(&e) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(list, func(a, b client.ServiceEndpoint) int { return cmp.Compare(rank(a), rank(b)) })
	return list[:f.limit]
}

// foundEndpoints is [api.Call.Found] for the endpoints of a service, which are
// counted only where it matters.
func foundEndpoints(c *api.Call, s *fsm.State, group string, f endpointFilter) error {
	if c.Complete {
		return nil
	}
	return c.Found(len(f.apply(endpointsOf(s, group))))
}

// serviceFrame is a service's response as an event of a stream. The body of the
// plain response is a part of it, so that both are one piece of memory.
func (h *Handlers) serviceFrame(state *fsm.State, group string, f endpointFilter) (frame []byte, index uint64) {
	index = serviceIndex(state, group)
	k := answerKey{form: "service", service: group, filter: f.key()}
	return h.directory.share(k, answerVersion{index: index}, func() []byte {
		v := client.ServiceView{Group: group, Index: index, Endpoints: f.apply(endpointsOf(state, group))}
		return fmt.Appendf(nil, "id: %d\nevent: %s\n%s%s\n\n", index, client.EventService, dataField, api.MustJSON(v))
	}), index
}

const dataField = "data: "

// bodyOf cuts the plain response out of an event.
func bodyOf(frame []byte) []byte {
	_, body, _ := bytes.Cut(frame, []byte("\n"+dataField))
	return body[:len(body)-1]
}

func (h *Handlers) getService(c *api.Call) error {
	if c.WantsStream() {
		return h.followService(c)
	}
	group := c.Param("group")
	if v := c.Query.Get("index"); v != "" {
		index, _ := strconv.ParseUint(v, 10, 63)
		wait, err := c.Query.Span("wait", limits.DefaultWait, limits.MaxWait)
		if err != nil {
			return err
		}
		if !c.Cluster().State().Groups.Has(group) {
			wait = 0 // there is nothing to wait for
		}
		if err := h.awaitService(c, group, index, wait); err != nil {
			return err
		}
	}
	s, err := c.Consistent()
	if err != nil {
		return err
	}
	if _, err := s.Groups.Lookup(group); err != nil {
		return err
	}
	filter := requestedFilter(c)
	if err := foundEndpoints(c, s, group, filter); err != nil {
		return err
	}
	frame, index := h.serviceFrame(s, group, filter)
	c.ETag(index)
	c.Writer().Header()[client.HeaderServiceIndex] = []string{strconv.FormatUint(index, 10)}
	if c.HasTag(index) {
		return c.Empty(http.StatusNotModified)
	}
	c.Send(http.StatusOK, api.TypeJSON, bodyOf(frame))
	return nil
}

// awaitService blocks until a service has changed after an index.
func (h *Handlers) awaitService(c *api.Call, group string, index uint64, wait time.Duration) error {
	return h.awaitFeed(c, group, func() uint64 { return serviceIndex(c.Cluster().State(), group) }, index, wait)
}

// awaitFeed blocks until what a feed tells of has an index above the given
// one. It ends too when the index goes back, because the service was removed
// or the state restored, and when wait is over; neither is an error.
func (h *Handlers) awaitFeed(c *api.Call, service string, at func() uint64, index uint64, wait time.Duration) error {
	began := at()
	if began > index || wait == 0 {
		return nil
	}
	release, err := api.CountWatcher(c)
	if err != nil {
		return err
	}
	defer release()
	d := h.directory
	f := d.join(service)
	defer d.leave(f)
	ctx, done := c.Blocking(wait)
	defer done()
	for {
		news := f.news.Wait()
		if now := at(); now > index || now < began {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return c.WaitedEnough()
		}
	}
}
