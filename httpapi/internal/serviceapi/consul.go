package serviceapi

import (
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// consulDatacenter is the one datacenter that there is.
const consulDatacenter = "paceline"

// ConsulRoutes returns the supported subset of Consul's API.
func (h *Handlers) ConsulRoutes() []*api.Route {
	const tag = "consul"
	tags := api.Param{Name: "tag", Kind: "string", Repeated: true, Doc: "Only services with this tag: a label's key=value, or just its key. If repeated, all tags must match."}
	return []*api.Route{
		{ID: "consul-health-service", Method: http.MethodGet, Path: "/v1/health/service/{service}", Tag: tag, Summary: "List a service's endpoints in Consul's format",
			Access: api.Viewer, Consul: true, Answer: []consulEntry{}, Handle: h.consulHealth,
			Query: []api.Param{{Name: "passing", Kind: "boolean", Doc: "Only endpoints that are healthy and not draining."}, tags}},
		{ID: "consul-catalog-service", Method: http.MethodGet, Path: "/v1/catalog/service/{service}", Tag: tag, Summary: "List a service's endpoints without health, in Consul's format",
			Access: api.Viewer, Consul: true, Answer: []consulCatalogEntry{}, Handle: h.consulCatalog, Query: []api.Param{tags}},
		{ID: "consul-catalog-services", Method: http.MethodGet, Path: "/v1/catalog/services", Tag: tag, Summary: "List services and their tags in Consul's format",
			Access: api.Viewer, Consul: true, Answer: map[string][]string{}, Handle: h.consulServices},
		{ID: "consul-agent-self", Method: http.MethodGet, Path: "/v1/agent/self", Tag: tag, Summary: "Describe this node in Consul's format",
			Access: api.Viewer, Answer: consulAgent{}, Consul: true, Handle: h.consulSelf},
		{ID: "consul-status-leader", Method: http.MethodGet, Path: "/v1/status/leader", Tag: tag, Summary: "Read the leader's API address in Consul's format; empty without a leader",
			Access: api.Viewer, Consul: true, Answer: "", Handle: h.consulLeader},
		{ID: "consul-status-peers", Method: http.MethodGet, Path: "/v1/status/peers", Tag: tag, Summary: "List the voters' API addresses in Consul's format",
			Access: api.Viewer, Consul: true, Answer: []string{}, Handle: h.consulPeers},
		{ID: "consul-catalog-datacenters", Method: http.MethodGet, Path: "/v1/catalog/datacenters", Tag: tag, Summary: "List the one datacenter in Consul's format",
			Access: api.Viewer, Consul: true, Answer: []string{}, Handle: consulDatacenters},
	}
}

func (h *Handlers) consulHealth(c *api.Call) error {
	onlyPassing, tags := c.Query.Flag("passing"), c.Query["tag"]
	filter := strconv.FormatBool(onlyPassing) + " " + strings.Join(tags, "\x00")
	return h.consulService(c, "consul-health", filter, func(s *fsm.State, g *fsm.Group) any {
		out := []consulEntry{}
		for _, e := range consulEndpoints(s, g, tags) {
			if !onlyPassing || passing(&e) {
				out = append(out, consulEntryOf(s, g, &e))
			}
		}
		return out
	})
}

func (h *Handlers) consulCatalog(c *api.Call) error {
	tags := c.Query["tag"]
	return h.consulService(c, "consul-catalog", strings.Join(tags, "\x00"), func(s *fsm.State, g *fsm.Group) any {
		out := []consulCatalogEntry{}
		for _, e := range consulEndpoints(s, g, tags) {
			out = append(out, consulCatalogOf(consulEntryOf(s, g, &e)))
		}
		return out
	})
}

// consulService responds to a blocking query with the list that list builds for the service. An
// unknown service gives an empty list. form and filter are the key of the cached response.
func (h *Handlers) consulService(c *api.Call, form, filter string, list func(*fsm.State, *fsm.Group) any) error {
	name := c.Param("service")
	index := func() uint64 { return serviceIndex(c.Cluster().State(), name) }
	if err := h.consulWait(c, name, index); err != nil {
		return err
	}
	s, err := consulState(c)
	if err != nil {
		return err
	}
	at := max(serviceIndex(s, name), 1) // Consul's indexes are never 0
	const none = "[]\n"
	body := []byte(none)
	if g, ok := s.Groups.Get(name); ok {
		k := answerKey{form: form, service: name, filter: filter}
		body = h.directory.share(k, answerVersion{at, max(g.Revision, nodesRevision(s))}, func() []byte { return append(api.MustJSON(list(s, g)), '\n') })
	}
	if err := c.Found(len(body) - len(none)); err != nil {
		return err
	}
	return h.consulSend(c, at, body)
}

// nodesRevision is when a node's row has changed last: the responses show their
// addresses and labels.
func nodesRevision(s *fsm.State) (newest uint64) {
	for _, n := range s.Nodes.All() {
		newest = max(newest, n.Revision)
	}
	return newest
}

func (h *Handlers) consulServices(c *api.Call) error {
	if err := h.consulWait(c, allServices, h.directory.listIndex); err != nil {
		return err
	}
	at := h.directory.listIndex() // before the state: the response is never older than it says
	s, err := consulState(c)
	if err != nil {
		return err
	}
	out := map[string][]string{}
	for name, g := range s.Groups.All() {
		out[name] = tagsOf(g)
	}
	if err := c.Found(len(out)); err != nil {
		return err
	}
	return h.consulSend(c, at, append(api.MustJSON(out), '\n'))
}

func (h *Handlers) consulSelf(c *api.Call) error {
	node := c.Node()
	self := consulAgent{Config: consulAgentConfig{Datacenter: consulDatacenter, NodeName: node, NodeID: nodeID(node), Version: h.deps.Version}}
	self.Member.Name = node
	if n, ok := c.Cluster().State().Nodes.Get(node); ok {
		self.Member.Addr, _, _ = net.SplitHostPort(nodeaddr.Of(n))
	}
	return c.JSON(http.StatusOK, self)
}

// consulLeader is what many of Consul's clients ask first, to learn whether the cluster works.
func (h *Handlers) consulLeader(c *api.Call) error {
	status := h.deps.Status()
	for _, m := range status.Members {
		if m.Name == status.Leader {
			return c.JSON(http.StatusOK, consulAddress(c, m))
		}
	}
	return c.JSON(http.StatusOK, "")
}

func (h *Handlers) consulPeers(c *api.Call) error {
	peers := []string{}
	for _, m := range h.deps.Status().Members {
		if m.Role == "voter" && m.API != "" {
			peers = append(peers, consulAddress(c, m))
		}
	}
	return c.JSON(http.StatusOK, peers)
}

// consulAddress returns a member's address with the host that the catalog has for it.
func consulAddress(c *api.Call, m client.Member) string {
	n, isRegistered := c.Cluster().State().Nodes.Get(m.Name)
	if isRegistered && nodeaddr.IsLoopback(m.API) {
		return nodeaddr.Of(n)
	}
	return m.API
}

func consulDatacenters(c *api.Call) error { return c.JSON(http.StatusOK, []string{consulDatacenter}) }

// consulWait blocks as Consul does: not at all with index 0, and never longer
// than ten minutes, whatever is asked.
func (h *Handlers) consulWait(c *api.Call, service string, at func() uint64) error {
	index, _ := strconv.ParseUint(c.Query.Get("index"), 10, 63)
	if index == 0 {
		return nil
	}
	wait := limits.ConsulDefaultWait
	if v := c.Query.Get("wait"); v != "" {
		d, err := time.ParseDuration(v)
		if err != nil || d < 0 {
			return api.InvalidField("query", "", "wait", "must be a duration such as 30s")
		}
		wait = min(d, limits.MaxWait)
	}
	// The index is one that we gave. When it is behind us, but the service's is
	// lower, the service was removed or the state restored since.
	if max(at(), 1) < index && c.Cluster().State().Index() >= index {
		return nil
	}
	return h.awaitFeed(c, service, at, index, wait)
}

func consulState(c *api.Call) (*fsm.State, error) {
	if c.Query.Flag("consistent") {
		c.Query.Set("consistency", string(client.Strong))
	}
	return c.Consistent()
}

// consulSend responds with the headers that Consul's clients read.
func (h *Handlers) consulSend(c *api.Call, index uint64, body []byte) error {
	header := c.Writer().Header()
	header.Set("X-Consul-Index", strconv.FormatUint(index, 10))
	header.Set("X-Consul-KnownLeader", strconv.FormatBool(h.deps.Status().Leader != ""))
	header.Set("X-Consul-LastContact", strconv.FormatInt(max(c.Stale, 0).Milliseconds(), 10))
	c.Send(http.StatusOK, api.TypeJSON, body)
	return nil
}

// tagsOf makes a group's labels its tags.
func tagsOf(g *fsm.Group) []string {
	tags := make([]string, 0, len(g.Labels))
	for k, v := range g.Labels {
		if v != "" {
			k += "=" + v
		}
		tags = append(tags, k)
	}
	slices.Sort(tags)
	return tags
}

// consulEndpoints lists a group's endpoints if it has all the tags.
func consulEndpoints(s *fsm.State, g *fsm.Group, tags []string) []client.ServiceEndpoint {
	have := tagsOf(g)
	for _, tag := range tags {
		if _, ok := g.Labels[tag]; !ok && !slices.Contains(have, tag) {
			return nil
		}
	}
	return withAddress(endpointsOf(s, g.Name))
}
