package secretapi

import (
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/routing/cert/pemcert"
)

// Apply cannot open secrets, so these checks give users their error at once. Two writes that race can pass them;
// the leader then refuses the import, and the last good certificate keeps being served.

// maxNamesShown bounds the names of a certificate in an error.
const maxNamesShown = 5

// CheckSuppliedCertificate refuses a group whose secret has no certificate for a host that it adds. Hosts that it
// has already pass, so that an expired certificate blocks no deploy. It reads a strong state: the secret has
// usually been set a moment ago, perhaps through another node.
func (h *Handlers) CheckSuppliedCertificate(c *api.Call, g *fsm.Group) error {
	name := g.Service.CertificateSecret()
	if name == "" || h.deps.Secrets == nil || !c.Reaches("secret", name) { // Apply decides whether the token needs the secret
		return nil
	}
	s, err := c.StrongState()
	if err != nil {
		return err
	}

	var old *fsm.Service
	if stored, exists := s.Groups.Get(g.Name); exists {
		old = stored.Service
	}
	hosts := g.Service.NewCertificateHosts(old)
	if len(hosts) == 0 {
		return nil
	}

	value, exists, err := h.valueFor(c, s, name)
	if err != nil || !exists { // Apply reports a missing secret
		return err
	}
	why, uncoveredHost := whyUnusable(c, value, hosts)
	if why == "" {
		return nil
	}

	remedy := "store a chain and its key"
	if uncoveredHost != "" {
		remedy = "drop the host " + uncoveredHost + ", or store a certificate that also covers it"
	}
	return fsm.Errorf(fsm.Invalid, "secret", name, "is not usable as the certificate of group %s: %s", g.Name, why).
		WithHint("%s: cat fullchain.pem privkey.pem | paceline secret set %s", remedy, name)
}

// checkCertificateValue refuses a new value for a secret unless it suits every service that has its certificate in it.
func checkCertificateValue(c *api.Call, s *fsm.State, name string, value []byte) error {
	users := s.CertificateUsers(name)
	if len(users) == 0 {
		return nil
	}

	var hosts []string
	for _, group := range users {
		g, _ := s.Groups.Get(group)
		hosts = append(hosts, g.Service.Hosts...)
	}
	if why, _ := whyUnusable(c, value, hosts); why != "" {
		return fsm.Errorf(fsm.Invalid, "secret", name, "holds the certificate of group %s, and the new value is not usable: %s", strings.Join(users, ", "), why).
			WithHint("nothing was changed; to move to other hosts, store their certificate in a new secret, and update --host and --https-secret together")
	}
	return checkKeepsIssuers(c, s, name, value, hosts)
}

// checkKeepsIssuers refuses a usable value for a certificate's secret if clients could not verify it as they do the present one.
func checkKeepsIssuers(c *api.Call, s *fsm.State, name string, value []byte, hosts []string) error {
	now := c.Cluster().Now()
	bundle, err := pemcert.Parse(value, now)
	for _, host := range hosts {
		if row, exists := s.Certificates.Get(host); err == nil && exists && row.Current != nil && row.Current.Secret == name {
			err = bundle.KeepIssuers([]byte(row.Current.Chain), now)
		}
	}

	if err != nil {
		return fsm.Errorf(fsm.Invalid, "secret", name, "holds a certificate that is being served, and the new one would break its site: %v", err).
			WithHint("nothing was changed; to serve a lone certificate anyway, store it in a new secret, and pass that to --https-secret")
	}
	return nil
}

// whyUnusable describes why a secret's value is no certificate for all the hosts, or "". If the certificate is valid, it
// also returns the first host that it does not cover. It quotes only the certificate's names, which every client sees.
func whyUnusable(c *api.Call, value []byte, hosts []string) (why, uncoveredHost string) {
	bundle, err := pemcert.Parse(value, c.Cluster().Now())
	if err != nil {
		return err.Error(), ""
	}

	for _, host := range hosts {
		if bundle.Covers(host) {
			continue
		}

		names := bundle.Leaf.DNSNames
		shown := strings.Join(names[:min(len(names), maxNamesShown)], ",")
		if len(names) > maxNamesShown {
			shown += ",..."
		}
		if shown == "" || !api.Printable(shown) {
			return "the certificate is not for " + host, host
		}
		return "the certificate is for " + shown + ", not for " + host, host
	}
	return "", ""
}
