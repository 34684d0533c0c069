package source

import (
	"net"
	"net/http"
	"net/http/httputil"

	"github.com/pacelinehq/paceline/internal/async"
)

// serveLinks opens the port at which linked programs reach this one, and returns the function that closes it. Requests pass the
// cluster's proxy, as on a cluster. The port is at the children's address, and refuses web pages, as the relay does.
func (p *Program) serveLinks() (stop func(), err error) {
	listener, err := net.Listen("tcp", net.JoinHostPort(p.address, "0"))
	if err != nil {
		return nil, err
	}
	p.linkAddress = listener.Addr().String()

	transport := &http.Transport{DisableCompression: true}
	proxy := &httputil.ReverseProxy{Transport: transport, FlushInterval: -1, ErrorLog: silentLog, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "http", p.cluster.Traffic, p.ownHost()
	}}
	server := newServer(refusePages(p.linkAddress, proxy))
	var serving async.Group
	serving.Go(func() { _ = server.Serve(listener) }) // until stop

	return func() {
		_ = server.Close() // its error is that of the listener, which is gone either way
		serving.Wait()
		transport.CloseIdleConnections()
	}, nil
}

// linkVariables returns the variables for a project's links to the internal services that dev runs, and the groups of its other links.
func (all *Programs) linkVariables(project *project) (variables map[string]string, others []string) {
	variables = map[string]string{}
	for _, link := range project.template.Links {
		target := all.Find(link.Group)
		if target == nil || !target.loaded.Load().group.Service.IsInternal() {
			others = append(others, link.Group)
			continue
		}

		host, port, _ := net.SplitHostPort(target.linkAddress) // that of a listener
		variables[link.Prefix()+"_HOST"] = host
		variables[link.Prefix()+"_PORT"] = port
		variables[link.Prefix()+"_URL"] = "http://" + target.linkAddress
	}
	return variables, others
}
