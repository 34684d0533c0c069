package diagnosis

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// tlsHost is a host that a service wants to serve over HTTPS, with the state of its certificate.
type tlsHost struct {
	fsm.TLSHost
	// current is nil before the first certificate.
	current *fsm.IssuedCertificate
	// failure is the host's own; waitsFor is why its order cannot be placed. Each may be nil.
	failure, waitsFor *fsm.CertificateFailure
	// sharesFailure is true if the host's order has failed in the same way as the account, which is reported once.
	sharesFailure bool
}

func (d *diagnosis) collectTLSHosts() {
	shared := d.accountFailure()

	for _, named := range d.State.TLSHosts() {
		h := &tlsHost{TLSHost: named}
		d.tlsHosts = append(d.tlsHosts, h)

		row, exists := d.State.Certificates.Get(h.Host)
		if !exists {
			continue
		}

		h.current = row.Current
		switch f := row.Failure; {
		case f == nil:
		case f.Waiting:
			h.waitsFor = f
		case shared != nil && h.Secret == "" && f.Code == shared.Code:
			h.sharesFailure = true
		default:
			h.failure = f
		}
	}
}

func (h *tlsHost) isExpired(now time.Time) bool { return h.current != nil && !h.current.Unexpired(now) }

// isExpiring reports whether the certificate is valid, and in the last quarter of its lifetime.
func (h *tlsHost) isExpiring(now time.Time) bool {
	return h.current.Unexpired(now) && !now.Before(h.lastQuarter())
}

func (h *tlsHost) lastQuarter() time.Time {
	return h.current.NotAfter.Add(-h.current.NotAfter.Sub(h.current.NotBefore) / 4)
}

// cause returns why the host has no new certificate, as the end of a message; "" if nothing of its own has failed.
func (h *tlsHost) cause() string {
	if h.failure == nil {
		return ""
	}
	return because(h.failure.Reason)
}

// remedy says how the host gets a new certificate.
func (h *tlsHost) remedy() string {
	switch {
	case h.failure != nil && h.failure.Remedy != "":
		return h.failure.Remedy
	case h.Secret != "":
		return "store a new chain and its key: cat fullchain.pem privkey.pem | paceline secret set " + h.Secret
	}
	return "see what the next one is waiting for: paceline certificate get " + h.Host
}

// hostFinding is what a rule has found about one host.
type hostFinding struct {
	host    *tlsHost
	since   time.Time
	message string
}

// reportHosts reports the first few findings by host, and the rest as one without a name. Those hosts are marked as
// unknown, so that one that moves to the rest is not notified as resolved. what follows "10 more hosts".
func (d *diagnosis) reportHosts(findings []hostFinding, what string) {
	var rest []string
	for k, f := range findings {
		if k < maxHosts {
			d.report(f.host.Host, f.since, f.host.remedy(), "%s", f.message)
			continue
		}

		d.markUnknown(f.host.Host)
		rest = append(rest, f.host.Host)
	}

	if len(rest) > 0 {
		d.report("", time.Time{}, "see: paceline certificate list", "%s %s: %s", format.Count(len(rest), "more host"), what, listNames(rest))
	}
}

func certificateExpired(d *diagnosis) {
	var findings []hostFinding
	for _, h := range d.tlsHosts {
		if h.isExpired(d.Now) {
			findings = append(findings, hostFinding{h, h.current.NotAfter, "the certificate for " + h.Host + " has expired" + h.cause()})
		}
	}
	d.reportHosts(findings, "with an expired certificate")
}

// certificateFailed reports hosts that have never had a certificate. Its findings have no Since, because a failure
// has only the time of the last attempt.
func certificateFailed(d *diagnosis) {
	var findings []hostFinding
	for _, h := range d.tlsHosts {
		switch {
		case h.current != nil:
		case h.failure != nil:
			findings = append(findings, hostFinding{host: h, message: "host " + h.Host + " has no certificate" + h.cause()})
		default:
			d.markUnknown(h.Host) // a new attempt has cleared the failure, but has not succeeded yet
		}
	}
	d.reportHosts(findings, "without a certificate")
}

func certificateExpiring(d *diagnosis) {
	var findings []hostFinding
	for _, h := range d.tlsHosts {
		switch {
		case h.isExpired(d.Now):
			d.markUnknown(h.Host) // it has not ended, but become certificate_expired
		case h.isExpiring(d.Now):
			message := fmt.Sprintf("the certificate for %s expires on %s UTC%s", h.Host, h.current.NotAfter.UTC().Format("2006-01-02 at 15:04"), h.cause())
			findings = append(findings, hostFinding{h, h.lastQuarter(), message})
		}
	}
	d.reportHosts(findings, "with a certificate that expires soon")
}

func certificateRenewalFailed(d *diagnosis) {
	var findings []hostFinding
	for _, h := range d.tlsHosts {
		switch {
		case h.current == nil:
		case h.isExpired(d.Now) || h.isExpiring(d.Now) || h.sharesFailure:
			d.markUnknown(h.Host) // it has not ended, but another finding names it
		case h.failure != nil:
			findings = append(findings, hostFinding{host: h, message: "host " + h.Host + " keeps its old certificate" + h.cause()})
		}
	}
	d.reportHosts(findings, "whose renewal has failed")
}

// certificatesWaiting reports orders that cannot be placed for a reason that no other rule names, such as the budget.
func certificatesWaiting(d *diagnosis) {
	settings, configured := d.State.ACME()
	if !configured || settings.Paused || d.accountFailure() != nil || !d.hasHTTPSListener() {
		return
	}

	var hosts []string
	var first *fsm.CertificateFailure
	for _, h := range d.tlsHosts {
		if h.waitsFor != nil {
			hosts = append(hosts, h.Host)
			first = cmp.Or(first, h.waitsFor)
		}
	}

	if first != nil {
		d.report("", time.Time{}, cmp.Or(first.Remedy, "see: paceline certificate list"),
			"no certificate can be ordered yet for %s: %s", listNames(hosts), first.Reason)
	}
}

func noHTTPSListener(d *diagnosis) {
	if len(d.tlsHosts) == 0 || d.hasHTTPSListener() {
		return
	}

	var hosts []string
	for _, h := range d.tlsHosts {
		hosts = append(hosts, h.Host)
	}
	d.report("", time.Time{}, "start the nodes that get the traffic with --http-addr :80 --https-addr :443",
		"no running node has an HTTPS listener: %s cannot be reached over HTTPS", listNames(hosts))
}

// hasHTTPSListener reports whether a node that is not down has one. A drained node still routes traffic.
func (d *diagnosis) hasHTTPSListener() bool {
	for _, n := range d.State.Nodes.All() {
		if n.HTTPS != "" && n.State != fsm.NodeStateDown {
			return true
		}
	}
	return false
}
