package httpapi

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// ServedCertificates asks the nodes which certificates they serve.
type ServedCertificates interface {
	// Fingerprints returns them by node and host. It has every node that is not down and has an HTTPS listener.
	Fingerprints(ctx context.Context, hosts []string) map[string]map[string]string
}

func certificateRoutes() []*route {
	const tag, all = "certificates", "/v1/certificates"
	const one = all + "/{host}"
	return []*route{
		{id: "list-certificates", method: http.MethodGet, path: all, tag: tag, summary: "List the HTTPS hosts with their certificates, and the nodes that serve them",
			access: Viewer, read: true, paged: true, answer: client.List[client.Certificate]{}, handle: listCertificates,
			query: []param{{name: "group", kind: "string", doc: "Only hosts of this group."}}},
		{id: "get-certificate", method: http.MethodGet, path: one, tag: tag, summary: "Read a host's certificate, without its key",
			access: Viewer, read: true, answer: client.Certificate{}, handle: getCertificate},
		{id: "renew-certificate", method: http.MethodPost, path: one + "/renew", tag: tag, summary: "Order a host's certificate now, skipping the backoff from earlier failures",
			access: Operator, write: true, answer: client.Certificate{}, status: http.StatusAccepted, handle: renewCertificate},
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

func listCertificates(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	group := c.query.Get("group")
	hosts := certificateHosts(s)
	viewer := newCertificateViewer(s, c.s.cfg.Cluster.Now())

	var views []*client.Certificate
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		isWanted := group == "" || slices.Contains(hosts[name].Groups, group)
		if isWanted && name >= p.from() && len(views) <= p.limit { // one more shows that there is a next page
			view := viewer.view(hosts[name])
			view.Chain = ""
			views = append(views, view)
		}
	}
	c.addServers(views...)

	rows := func(yield func(string, *client.Certificate) bool) {
		for _, view := range views {
			if !yield(view.Host, view) {
				return
			}
		}
	}
	return list(c, p, rows, nil, nil)
}

// host returns the host that the path names, as services spell it.
func (c *call) host() string { return strings.TrimSuffix(strings.ToLower(c.param("host")), ".") }

func getCertificate(c *call) error {
	s, err := c.state()
	if err != nil {
		return err
	}
	return c.showCertificate(s, http.StatusOK)
}

func (c *call) showCertificate(s *fsm.State, status int) error {
	hosts := certificateHosts(s)
	host, exists := hosts[c.host()]
	if !exists {
		return errNoCertificate(hosts, c.host())
	}

	view := newCertificateViewer(s, c.s.cfg.Cluster.Now()).view(host)
	c.addServers(view)
	return c.json(status, view)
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

func renewCertificate(c *call) error {
	s, err := c.writeAndRead(fsm.RenewCertificate{Host: c.host()})
	if err != nil {
		return err
	}
	return c.showCertificate(s, http.StatusAccepted)
}

// writeAndRead proposes a command, and returns a state that has its effects.
func (c *call) writeAndRead(cmd fsm.Command) (*fsm.State, error) {
	res, err := c.write(cmd)
	if err != nil {
		return nil, err
	}

	s := c.s.cfg.Cluster.State()
	if s.Index() < res.Index {
		return nil, errOutcomeLost()
	}
	return s, nil
}

// addServers asks the nodes whether they serve the certificates.
func (c *call) addServers(views ...*client.Certificate) {
	views = slices.DeleteFunc(slices.Clone(views), func(v *client.Certificate) bool { return v.State == client.CertificateUnused })
	if c.s.cfg.Served == nil || len(views) == 0 {
		return
	}

	hosts := make([]string, len(views))
	for k, view := range views {
		hosts[k] = view.Host
	}
	served := c.s.cfg.Served.Fingerprints(c.ctx, hosts)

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
