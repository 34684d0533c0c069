package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func serviceRoutes() []*route {
	const tag = "services"
	return []*route{
		{id: "list-services", method: http.MethodGet, path: "/v1/services", tag: tag, summary: "List the services of all groups",
			access: Viewer, read: true, paged: true, answer: client.List[client.ServiceSummary]{}, handle: listServices},
		{id: "get-service", method: http.MethodGet, path: "/v1/services/{group}", tag: tag,
			summary: "Read a service's endpoints, or stream them with Accept: text/event-stream",
			access:  Viewer, service: true, answer: client.ServiceView{}, etag: etagOfRow, handle: getService,
			query: []param{
				{name: "passing", kind: "boolean", doc: "Only endpoints that are healthy and not draining."},
				{name: "zone", kind: "string", doc: "Only endpoints in this zone."},
				{name: "limit", kind: "integer", doc: "Maximum number of endpoints, passing ones first; 0 for all."},
				{name: "snapshot", kind: "boolean", doc: "Start the stream with the full list of endpoints even if Last-Event-ID is up to date."},
			}},
		{id: "discover-prometheus", method: http.MethodGet, path: "/v1/discovery/prometheus", tag: tag,
			summary: "List endpoints as Prometheus targets (http_sd_configs)", access: Viewer, answer: []targetGroup{}, handle: prometheusTargets,
			query: []param{{name: "service", kind: "string", doc: "Only endpoints of this group."}}},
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
			Instance: e.Instance, Incarnation: e.Incarnation, Node: e.Node, Zone: e.Zone, Address: e.Address,
			Health: e.Health, Draining: e.Draining, Traffic: i.Traffic, Weight: node.Weight(),
		})
	}
	return list
}

func listServices(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	rows := each(s.Groups.From(p.from()), func(g *fsm.Group) *client.ServiceSummary { return summaryOf(s, g) })
	return list(c, p, rows, nil, nil)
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

func (c *call) endpointFilter() endpointFilter {
	return endpointFilter{passing: c.flag("passing"), zone: c.query.Get("zone"), limit: c.number("limit", 0)}
}

// key names the filter among the remembered answers.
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

// foundEndpoints is [call.found] for the endpoints of a service, which are
// counted only where it matters.
func (c *call) foundEndpoints(s *fsm.State, group string, f endpointFilter) error {
	if c.complete {
		return nil
	}
	return c.found(len(f.apply(endpointsOf(s, group))))
}

// serviceFrame is a service's answer as an event of a stream. The body of the
// plain answer is a part of it, so that both are one piece of memory.
func (s *Server) serviceFrame(state *fsm.State, group string, f endpointFilter) (frame []byte, index uint64) {
	index = serviceIndex(state, group)
	k := answerKey{form: "service", service: group, filter: f.key()}
	return s.directory.share(k, answerVersion{index: index}, func() []byte {
		v := client.ServiceView{Group: group, Index: index, Endpoints: f.apply(endpointsOf(state, group))}
		return fmt.Appendf(nil, "id: %d\nevent: %s\n%s%s\n\n", index, client.EventService, dataField, mustJSON(v))
	}), index
}

const dataField = "data: "

// bodyOf cuts the plain answer out of an event.
func bodyOf(frame []byte) []byte {
	_, body, _ := bytes.Cut(frame, []byte("\n"+dataField))
	return body[:len(body)-1]
}

// mustJSON encodes a value that cannot fail to be encoded: its types have
// neither floats nor functions nor cycles.
func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

func getService(c *call) error {
	if c.wantsStream() {
		return c.followService()
	}
	group := c.param("group")
	if v := c.query.Get("index"); v != "" {
		index, _ := strconv.ParseUint(v, 10, 63)
		wait, err := c.span("wait", defaultWait, maxWait)
		if err != nil {
			return err
		}
		if !c.s.cfg.Cluster.State().Groups.Has(group) {
			wait = 0 // there is nothing to wait for
		}
		if err := c.awaitService(group, index, wait); err != nil {
			return err
		}
	}
	s, err := c.consistent()
	if err != nil {
		return err
	}
	if _, err := s.Groups.Lookup(group); err != nil {
		return err
	}
	filter := c.endpointFilter()
	if err := c.foundEndpoints(s, group, filter); err != nil {
		return err
	}
	frame, index := c.s.serviceFrame(s, group, filter)
	c.etag(index)
	c.gin.Writer.Header()[client.HeaderServiceIndex] = []string{strconv.FormatUint(index, 10)}
	if c.hasTag(index) {
		return c.empty(http.StatusNotModified)
	}
	c.send(http.StatusOK, typeJSON, bodyOf(frame))
	return nil
}

// awaitService blocks until a service has changed after an index.
func (c *call) awaitService(group string, index uint64, wait time.Duration) error {
	return c.awaitFeed(group, func() uint64 { return serviceIndex(c.s.cfg.Cluster.State(), group) }, index, wait)
}

// awaitFeed blocks until what a feed tells of has an index above the given
// one. It ends too when the index goes back, because the service was removed
// or the state restored, and when wait is over; neither is an error.
func (c *call) awaitFeed(service string, at func() uint64, index uint64, wait time.Duration) error {
	began := at()
	if began > index || wait == 0 {
		return nil
	}
	release, err := c.occupy(c.s.waits.watchers)
	if err != nil {
		return err
	}
	defer release()
	d := c.s.directory
	f := d.join(service)
	defer d.leave(f)
	ctx, done := c.blocking(wait)
	defer done()
	for {
		news := f.news.Wait()
		if now := at(); now > index || now < began {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return c.waitedEnough()
		}
	}
}
