package certificateapi

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// ServedCertificates asks the nodes which certificates they serve.
type ServedCertificates interface {
	// Fingerprints returns them by node and host. It has every node that is not down and has an HTTPS listener.
	Fingerprints(ctx context.Context, hosts []string) map[string]map[string]string
}

// CertificateRoutes returns the routes of certificates.
func (h *Handlers) CertificateRoutes() []*api.Route {
	const tag, all = "certificates", "/v1/certificates"
	const one = all + "/{host}"
	return []*api.Route{
		{ID: "list-certificates", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List the HTTPS hosts with their certificates, and the nodes that serve them",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.Certificate]{}, Handle: h.listCertificates,
			Query: []api.Param{{Name: "group", Kind: "string", Doc: "Only hosts of this group."}}},
		{ID: "get-certificate", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a host's certificate, without its key",
			Access: api.Viewer, Read: true, Answer: client.Certificate{}, Handle: h.getCertificate},
		{ID: "renew-certificate", Method: http.MethodPost, Path: one + "/renew", Tag: tag, Summary: "Order a host's certificate now, skipping the backoff from earlier failures",
			Access: api.Operator, Write: true, Answer: client.Certificate{}, Status: http.StatusAccepted, Handle: h.renewCertificate},
	}
}

// certificateHosts returns the hosts that services name, and those that still have a row.
func certificateHosts(s *fsm.State) map[string]fsm.TLSHost {
	hosts := map[string]fsm.TLSHost{}
	for _, host := range s.Certificates.Keys("") {
		hosts[host] = fsm.TLSHost{Host: host}
	}
	for _, host := range s.TLSHosts() {
		hosts[host.Host] = host
	}
	return hosts
}

func (h *Handlers) listCertificates(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	group := c.Query.Get("group")
	hosts := certificateHosts(s)
	viewer := newCertificateViewer(s, c.Cluster().Now())

	var views []*client.Certificate
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		isWanted := group == "" || slices.Contains(hosts[name].Groups, group)
		if isWanted && name >= p.FirstKey() && len(views) <= p.Limit { // one more shows that there is a next page
			view := viewer.view(hosts[name])
			view.Chain = ""
			views = append(views, view)
		}
	}
	h.addServers(c, views...)

	rows := func(yield func(string, *client.Certificate) bool) {
		for _, view := range views {
			if !yield(view.Host, view) {
				return
			}
		}
	}
	return api.ListPage(c, p, rows, nil, nil)
}

// hostInPath returns the host that the path names, as services spell it.
func hostInPath(c *api.Call) string { return strings.TrimSuffix(strings.ToLower(c.Param("host")), ".") }

func (h *Handlers) getCertificate(c *api.Call) error {
	s, err := c.State()
	if err != nil {
		return err
	}
	return h.showCertificate(c, s, http.StatusOK)
}

func (h *Handlers) showCertificate(c *api.Call, s *fsm.State, status int) error {
	hosts := certificateHosts(s)
	host, exists := hosts[hostInPath(c)]
	if !exists {
		return errNoCertificate(hosts, hostInPath(c))
	}

	view := newCertificateViewer(s, c.Cluster().Now()).view(host)
	h.addServers(c, view)
	return c.JSON(status, view)
}

// errNoCertificate is the error for a host that no service names. A wildcard covers one label, as in routes.
func errNoCertificate(hosts map[string]fsm.TLSHost, host string) error {
	label, parent, _ := strings.Cut(host, ".")
	if wildcard := hosts["*."+parent]; label != "" && len(wildcard.Groups) > 0 {
		return fsm.Errorf(fsm.NotFound, "certificate", host, "does not exist: the certificate for %s covers this host", wildcard.Host).
			WithHint("see: paceline certificate get '%s'", wildcard.Host)
	}
	return fsm.Errorf(fsm.NotFound, "certificate", host, "does not exist: no service serves this host over HTTPS").
		WithHint("see: paceline certificate list")
}

func (h *Handlers) renewCertificate(c *api.Call) error {
	s, err := c.WriteAndRead(fsm.RenewCertificate{Host: hostInPath(c)})
	if err != nil {
		return err
	}
	return h.showCertificate(c, s, http.StatusAccepted)
}

// addServers asks the nodes whether they serve the certificates.
func (h *Handlers) addServers(c *api.Call, views ...*client.Certificate) {
	views = slices.DeleteFunc(slices.Clone(views), func(v *client.Certificate) bool { return v.State == client.CertificateUnused })
	if len(views) == 0 {
		return
	}

	hosts := make([]string, len(views))
	for k, view := range views {
		hosts[k] = view.Host
	}
	served := h.deps.Served.Fingerprints(c.Ctx, hosts)

	for _, node := range slices.Sorted(maps.Keys(served)) {
		for _, view := range views {
			if view.Fingerprint != "" && served[node][view.Host] == view.Fingerprint {
				view.ServedBy = append(view.ServedBy, node)
			} else {
				view.NotServedBy = append(view.NotServedBy, node)
			}
		}
	}
}
