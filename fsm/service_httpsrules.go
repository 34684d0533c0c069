package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// The HTTPS listeners are shared by all services, so these rules hold whatever their other ports:
//
//	two services with                              are refused for
//	HTTPS, a common host and path prefix           everybody
//	HTTPS, a common host, different certificates   everybody
//	overlapping named hosts, one with HTTPS        tokens that do not cover both groups
//
// A secret with a certificate holds a private key. No template or notifier may use it, and the reverse.

// maxHSTS is the max-age that browsers' preload lists recommend.
const maxHSTS = 2 * 365 * 24 * time.Hour

// validateHTTPS checks the service's HTTPS settings, and that its hosts can have certificates.
func (s *Service) validateHTTPS(f *fieldErrors) {
	h := s.HTTPS
	if h == nil {
		return
	}

	f.check(h.Secret == "" || ValidName(h.Secret), "service.https.secret", "must be the name of a secret that holds a PEM certificate chain and its key")
	isAge := h.HSTS.Std() >= time.Second && h.HSTS.Std() <= maxHSTS
	f.check(h.HSTS == 0 || isAge, "service.https.hsts", "must be 0 (no header) or between 1s and 17520h (two years)")

	switch {
	case s.Internal != nil: // reported with the rules of internal services
	case s.hasTCP():
		f.add("service.https", "needs HTTP; a tcp listener passes bytes through")
	case len(s.Hosts) == 0:
		f.add("service.hosts", "is required for HTTPS: certificates are for names such as shop.example.com")
	}

	for _, host := range s.Hosts {
		if why := whyNoCertificate(host, h.Secret == ""); why != "" {
			f.add("service.hosts", "has %.64q, %s", host, why)
		}
	}
}

// whyNoCertificate says why a host cannot be served over HTTPS, or "". A malformed host is reported elsewhere.
func whyNoCertificate(host string, isACME bool) string {
	const ownCertificate = "; supply a certificate in a secret (--https-secret)"
	lastLabel := host[strings.LastIndexByte(host, '.')+1:]

	switch {
	case !hostPattern.MatchString(host):
		return ""
	case strings.Trim(lastLabel, "0123456789") == "":
		return "an IP address; HTTPS needs a host name, because clients send no server name for an address"
	case isACME && strings.HasPrefix(host, "*."):
		return "a wildcard, which ACME cannot validate over HTTP or TLS" + ownCertificate
	case isACME && lastLabel == host:
		return "a name without a domain, for which CAs issue no certificates" + ownCertificate
	}
	return ""
}

// HasHTTPS reports whether there is a service, and it is served over HTTPS.
func (s *Service) HasHTTPS() bool { return s != nil && s.HTTPS != nil }

// CertificateSecret returns the name of the secret with the service's certificate; "" if it has none.
func (s *Service) CertificateSecret() string {
	if !s.HasHTTPS() {
		return ""
	}
	return s.HTTPS.Secret
}

// NewCertificateHosts lists the hosts for which the service uses its certificate secret, and old, which may be nil, did not.
func (s *Service) NewCertificateHosts(old *Service) []string {
	secret := s.CertificateSecret()
	if secret == "" {
		return nil
	}
	if old.CertificateSecret() != secret {
		return s.Hosts
	}
	return slices.DeleteFunc(slices.Clone(s.Hosts), func(host string) bool { return slices.Contains(old.Hosts, host) })
}

// checkHTTPS applies the rules above to a group that is about to be written.
func (tx *Tx) checkHTTPS(g *Group) error {
	if g.Service == nil || len(g.Service.Hosts) == 0 {
		return nil
	}
	var old *Service
	if stored, exists := tx.Groups.Get(g.Name); exists {
		old = stored.Service
	}

	_, isSecured := tx.NewestKey()
	if g.Service.HasHTTPS() && !old.HasHTTPS() && !isSecured {
		return Errorf(Conflict, "group", g.Name, "cannot use HTTPS: the cluster is not secured, so it cannot store private keys").
			WithHint("docs/security.md says how to secure the cluster")
	}
	if len(g.Service.NewCertificateHosts(old)) > 0 {
		if err := tx.checkCertificateSecret(g.Service.CertificateSecret()); err != nil {
			return err
		}
	}
	if err := tx.checkTLSHostLimit(g); err != nil {
		return err
	}
	return tx.checkTLSNames(g)
}

func (tx *Tx) checkTLSNames(g *Group) error {
	claims := tx.newClaims(g)
	for name, other := range tx.possibleRivals(g.Service) {
		if name == g.Name || other.Service == nil || tx.pending[Ref{KindGroup, name}] {
			continue
		}
		if !g.Service.HasHTTPS() && !other.Service.HasHTTPS() {
			continue
		}

		if claims != nil && tx.mayTouch("group", name) != nil && claims.overlapsHosts(other.Service) {
			return ErrNotCovered(tx.caller, "group", name).
				WithHint("its hosts overlap with those of group %s, and an HTTPS host has one owner on all ports; choose another host", g.Name)
		}
		if err := checkSharedTLSHost(g, other); err != nil {
			return err
		}
	}
	return nil
}

// checkSharedTLSHost refuses two services that the HTTPS listeners could not tell apart, or could not serve with one certificate.
func checkSharedTLSHost(g, other *Group) error {
	s, o := g.Service, other.Service
	at := slices.IndexFunc(s.Hosts, func(host string) bool { return slices.Contains(o.Hosts, host) })
	if at < 0 || !s.HasHTTPS() || !o.HasHTTPS() {
		return nil
	}

	if strings.TrimSuffix(s.DecodedPathPrefix(), "/") == strings.TrimSuffix(o.DecodedPathPrefix(), "/") {
		return Errorf(Conflict, "group", g.Name, "has a service that overlaps with that of group %q: both serve host %s with the path prefix %q over HTTPS",
			other.Name, s.Hosts[at], cmp.Or(s.PathPrefix, "/")).
			WithHint("all services share the HTTPS port; give one of them another host or path prefix")
	}
	if s.HTTPS.Secret != o.HTTPS.Secret {
		source := "ACME"
		if o.HTTPS.Secret != "" {
			source = "secret " + o.HTTPS.Secret
		}
		return Errorf(Conflict, "group", g.Name, "shares host %s with group %q, whose certificate comes from %s", s.Hosts[at], other.Name, source).
			WithHint("a host has one certificate; use the same source, or change both groups in one paceline apply")
	}
	return nil
}

// checkCertificateSecret refuses a secret as a certificate if it is out of reach, missing, or has another use.
// Earlier versions of templates count, because a rollback launches them.
func (tx *Tx) checkCertificateSecret(secret string) error {
	if err := tx.mayTouch("secret", secret); err != nil {
		return err
	}
	if !tx.Secrets.Has(secret) {
		return Errorf(NotFound, "secret", secret, "does not exist").
			WithHint("store the certificate first: cat fullchain.pem privkey.pem | paceline secret set %s", secret)
	}

	const hint = "store the certificate in a secret of its own"
	if notifiers := tx.NotifiersOfSecret(secret); len(notifiers) > 0 {
		return Errorf(Conflict, "secret", secret, "holds a URL of notifier %s", notifiers[0]).WithHint(hint)
	}
	for _, templates := range []*Table[Template]{&tx.State.Templates, &tx.State.TemplateVersions} {
		for row := range table.Of(templates).Containing(`:"` + secret + `"`) {
			if t := row.(*Template); t.usesSecret(secret) {
				return Errorf(Conflict, "secret", secret, "is used by version %d of template %s, which could disclose the private key", t.Version, t.Name).WithHint(hint)
			}
		}
	}
	return nil
}

// CertificateUsers lists the groups whose service has its certificate in a secret.
func (s *State) CertificateUsers(secret string) (groups []string) {
	for name, g := range s.Groups.All() {
		if secret != "" && g.Service.CertificateSecret() == secret {
			groups = append(groups, name)
		}
	}
	return groups
}

// checkNotCertificateSecret refuses a secret for a template or notifier if it holds a service's certificate.
func (s *State) checkNotCertificateSecret(secret, user string) error {
	groups := s.CertificateUsers(secret)
	if len(groups) == 0 {
		return nil
	}
	return Errorf(Conflict, "secret", secret, "holds the certificate and private key of group %s, so no %s can use it", groups[0], user).
		WithHint("give the %s a secret of its own", user)
}
