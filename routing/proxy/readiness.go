package proxy

import "net/http"

// ReadyPath is the readiness check for load balancers in front of the proxy. Every HTTP listener
// responds to it itself, for any method and host.
const ReadyPath = "/.well-known/paceline/ready"

// NotReady makes the check at [ReadyPath] fail from now on. Requests are served as before.
func (p *Proxy) NotReady() { p.notReady.Store(true) }

// readiness is the response at [ReadyPath]. It depends on what the node has loaded, which needs no quorum.
// Its clients are not authenticated, so it names nothing.
func (p *Proxy) readiness(pl *plan, kind listenerKind) problem {
	unready := problem{status: http.StatusServiceUnavailable, code: "unavailable"}
	switch {
	case p.notReady.Load():
		unready.message = "the node is shutting down"
	case len(pl.targets) == 0:
		unready.message = "the node knows no service: its cluster has none, or it has not joined one yet"
	case (kind == kindHTTP || kind == kindHTTPS) && !p.cfg.Certificates.Loaded():
		unready.message = "the node has not loaded its certificates yet"
	default:
		return problem{status: http.StatusOK, text: "ok\n"}
	}
	return unready
}
