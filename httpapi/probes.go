package httpapi

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func probeRoutes() []*route {
	const tag = "node"
	return []*route{
		{id: "index", method: http.MethodGet, path: "/", tag: tag, summary: "List the API's resources; browsers are redirected to the web UI",
			access: Public, answer: client.Index{}, handle: index},
		{id: "livez", method: http.MethodGet, path: "/livez", tag: tag, summary: "Check that the process is running",
			access: Public, anyHost: true, produces: "text/plain", handle: livez},
		{id: "readyz", method: http.MethodGet, path: "/readyz", tag: tag, summary: "Check that the node is ready to serve, with reasons if it is not",
			access: Public, anyHost: true, produces: "text/plain", answer: client.Readiness{}, handle: readyz,
			query: []param{{name: "verbose", kind: "boolean", doc: "Include every check in the response."}}},
		{id: "metrics", method: http.MethodGet, path: "/metrics", tag: tag, summary: "Get Prometheus metrics",
			access: Viewer, anyHost: true, produces: "text/plain", handle: scrape},
		{id: "openapi", method: http.MethodGet, path: "/openapi.json", tag: tag, summary: "Get this OpenAPI document",
			access: Public, produces: "application/openapi+json", handle: openAPI},
	}
}

func index(c *call) error {
	c.gin.Writer.Header().Add("Vary", "Accept")
	if c.byBrowser() {
		return c.toUI()
	}
	out := client.Index{Product: "paceline", Version: c.s.cfg.Version, Node: c.s.cfg.Node, OpenAPI: "/openapi.json"}
	for _, r := range c.s.routes {
		if r.method == http.MethodGet {
			out.Resources = append(out.Resources, r.path)
		}
	}
	return c.json(http.StatusOK, out)
}

func livez(c *call) error {
	c.send(http.StatusOK, typeText, []byte("ok\n"))
	return nil
}

// readyz says whether clients of the API should be sent here, and why not.
func readyz(c *call) error {
	r := c.s.Readiness()
	if !r.Ready {
		e := fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "is not ready")
		for _, check := range r.Checks {
			if !check.OK {
				e.Fields = append(e.Fields, fsm.FieldError{Field: check.Name, Message: check.Reason})
			}
		}
		return e
	}
	if c.flag("verbose") {
		return c.json(http.StatusOK, r)
	}
	c.send(http.StatusOK, typeText, []byte("ok\n"))
	return nil
}

// Readiness returns the checks of /readyz.
func (s *Server) Readiness() client.Readiness {
	st := s.cfg.Status()
	age, confirmed := s.cfg.Cluster.Stale(), s.cfg.Cluster.Confirmed()
	checks := []client.Check{
		{Name: "leader", OK: st.Leader != "", Reason: orElse(st.Leader != "", "the leader is "+st.Leader, "no leader is known; is a quorum of the nodes up?")},
		{Name: "state", OK: st.Problem == "", Reason: orElse(st.Problem == "", "the state is intact", st.Problem)},
		{Name: "confirmed", OK: confirmed, Reason: orElse(confirmed, "a leader has confirmed the state", "no leader has confirmed the state since the node started")},
		{Name: "fresh", OK: age <= staleNotReady, Reason: "the state is " + age.Round(1e6).String() + " old"},
	}
	if reason := s.leaving.Load(); reason != nil {
		checks = append(checks, client.Check{Name: "serving", Reason: *reason})
	}
	if s.cfg.Ready != nil {
		checks = append(checks, s.cfg.Ready()...)
	}
	failed := slices.ContainsFunc(checks, func(c client.Check) bool { return !c.OK })
	return client.Readiness{Ready: !failed, Checks: checks}
}

func orElse(ok bool, yes, no string) string {
	if ok {
		return yes
	}
	return no
}

func scrape(c *call) error {
	c.headers(c.gin.Writer.Header())
	h := promhttp.HandlerFor(c.s.cfg.Gatherer, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes})
	h.ServeHTTP(c.gin.Writer, c.gin.Request)
	return nil
}

func openAPI(c *call) error {
	doc, err := c.s.openapi()
	if err != nil {
		return err
	}
	c.send(http.StatusOK, []string{"application/openapi+json"}, doc)
	return nil
}
