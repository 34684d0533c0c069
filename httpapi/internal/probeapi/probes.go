package probeapi

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// Routes returns the routes that describe the responding node.
func (h *Handlers) Routes() []*api.Route {
	const tag = "node"
	return []*api.Route{
		{ID: "index", Method: http.MethodGet, Path: "/", Tag: tag, Summary: "List the API's resources; browsers are redirected to the web UI",
			Access: api.Public, Answer: client.Index{}, Handle: h.index},
		{ID: "livez", Method: http.MethodGet, Path: "/livez", Tag: tag, Summary: "Check that the process is running",
			Access: api.Public, AnyHost: true, Produces: "text/plain", Handle: livez},
		{ID: "readyz", Method: http.MethodGet, Path: "/readyz", Tag: tag, Summary: "Check that the node is ready to serve, with reasons if it is not",
			Access: api.Public, AnyHost: true, Produces: "text/plain", Answer: client.Readiness{}, Handle: h.readyz,
			Query: []api.Param{{Name: "verbose", Kind: "boolean", Doc: "Include every check in the response."}}},
		{ID: "metrics", Method: http.MethodGet, Path: "/metrics", Tag: tag, Summary: "Get Prometheus metrics",
			Access: api.Viewer, Early: true, AnyHost: true, Produces: "text/plain", Handle: h.scrape},
		{ID: "openapi", Method: http.MethodGet, Path: "/openapi.json", Tag: tag, Summary: "Get this OpenAPI document",
			Access: api.Public, Produces: "application/openapi+json", Handle: h.openAPI},
	}
}

func (h *Handlers) index(c *api.Call) error {
	c.Writer().Header().Add("Vary", "Accept")
	if api.IsFromBrowser(c) {
		return api.RedirectToUI(c)
	}
	out := client.Index{Product: "paceline", Version: h.deps.Version, Node: c.Node(), OpenAPI: "/openapi.json"}
	for _, r := range h.deps.Routes() {
		if r.Method == http.MethodGet {
			out.Resources = append(out.Resources, r.Path)
		}
	}
	return c.JSON(http.StatusOK, out)
}

func livez(c *api.Call) error {
	c.Send(http.StatusOK, api.TypeText, []byte("ok\n"))
	return nil
}

// readyz says whether clients of the API should be sent here, and why not.
func (h *Handlers) readyz(c *api.Call) error {
	r := h.Readiness()
	if !r.Ready {
		e := fsm.Errorf(fsm.Unavailable, "node", c.Node(), "is not ready")
		for _, check := range r.Checks {
			if !check.OK {
				e.Fields = append(e.Fields, fsm.FieldError{Field: check.Name, Message: check.Reason})
			}
		}
		return e
	}
	if c.Query.Flag("verbose") {
		return c.JSON(http.StatusOK, r)
	}
	c.Send(http.StatusOK, api.TypeText, []byte("ok\n"))
	return nil
}

// Readiness returns the checks of /readyz.
func (h *Handlers) Readiness() client.Readiness {
	st := h.deps.Status()
	age, confirmed := h.deps.Cluster.Stale(), h.deps.Cluster.Confirmed()
	checks := []client.Check{
		{Name: "leader", OK: st.Leader != "", Reason: orElse(st.Leader != "", "the leader is "+st.Leader, "no leader is known; is a quorum of the nodes up?")},
		{Name: "state", OK: st.Problem == "", Reason: orElse(st.Problem == "", "the state is intact", st.Problem)},
		{Name: "confirmed", OK: confirmed, Reason: orElse(confirmed, "a leader has confirmed the state", "the state may be incomplete; see `paceline status`")},
		{Name: "fresh", OK: age <= limits.StaleNotReady, Reason: "the state is " + age.Round(1e6).String() + " old"},
	}
	if reason := h.leaving.Load(); reason != nil {
		checks = append(checks, client.Check{Name: "serving", Reason: *reason})
	}
	checks = append(checks, h.deps.Ready()...)
	failed := slices.ContainsFunc(checks, func(c client.Check) bool { return !c.OK })
	return client.Readiness{Ready: !failed, Checks: checks}
}

func orElse(ok bool, yes, no string) string {
	if ok {
		return yes
	}
	return no
}

func (h *Handlers) scrape(c *api.Call) error {
	c.Headers(c.Writer().Header())
	handler := promhttp.HandlerFor(h.deps.Gatherer, promhttp.HandlerOpts{MaxRequestsInFlight: limits.MaxScrapes})
	handler.ServeHTTP(c.Writer(), c.Request())
	return nil
}

func (h *Handlers) openAPI(c *api.Call) error {
	doc, err := h.deps.Document()
	if err != nil {
		return err
	}
	c.Send(http.StatusOK, []string{"application/openapi+json"}, doc)
	return nil
}
