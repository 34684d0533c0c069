package certificateapi

import (
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// shortBackoff is the longest backoff that counts as progress, so that a deploy outlasts a brief outage of the CA.
const shortBackoff = 15 * time.Second

// certificateViewer describes the certificates of one state. It copies fields one by one, so that no key can follow.
type certificateViewer struct {
	state *fsm.State
	now   time.Time
	acme  client.ACMEStatus
	// hasListener is true if some node could response a challenge.
	hasListener bool
}

func newCertificateViewer(s *fsm.State, now time.Time) *certificateViewer {
	v := &certificateViewer{state: s, now: now, acme: acmeStatus(s)}
	for _, n := range s.Nodes.All() {
		if n.State != fsm.NodeStateDown && (n.HTTP != "" || n.HTTPS != "") {
			v.hasListener = true
		}
	}
	return v
}

func (v *certificateViewer) view(host fsm.TLSHost) *client.Certificate {
	row, exists := v.state.Certificates.Get(host.Host)
	if !exists {
		row = &fsm.Certificate{}
	}

	out := &client.Certificate{Host: host.Host, Groups: host.Groups, Secret: host.Secret}
	if c := row.Current; c != nil {
		out.Issuer = c.Issuer
		out.Fingerprint = c.Fingerprint
		out.Chain = c.Chain
		out.NotBefore = c.NotBefore
		out.NotAfter = c.NotAfter
	}

	switch {
	case len(host.Groups) == 0:
	case host.Secret != "":
		v.addImport(out, row)
	default:
		v.addOrder(out, row)
	}
	out.State = v.stateOf(out)
	return out
}

func (v *certificateViewer) stateOf(c *client.Certificate) string {
	switch {
	case len(c.Groups) == 0:
		return client.CertificateUnused
	case c.Fingerprint == "" && c.Failure != nil && !c.Failure.Waiting:
		return client.CertificateFailed
	case c.Fingerprint == "":
		return client.CertificatePending
	case !v.now.Before(c.NotAfter):
		return client.CertificateExpired
	case c.NotAfter.Sub(v.now) < c.NotAfter.Sub(c.NotBefore)/4:
		return client.CertificateExpiring
	}
	return client.CertificateValid
}

// addImport describes how far the leader has got with the present value of the host's secret.
func (v *certificateViewer) addImport(out *client.Certificate, row *fsm.Certificate) {
	var hash string
	if secret, exists := v.state.Secrets.Get(out.Secret); exists {
		hash = fsm.SecretHash(secret)
	}
	isRead := row.Secret == out.Secret && row.SecretHash == hash

	switch {
	case isRead && row.Failure != nil:
		out.Failure = row.Failure
		out.Blocked = true
	case !isRead || row.Current == nil:
		out.Progress = "the leader is importing secret " + out.Secret
	}
	out.Outdated = row.Current != nil && (out.Blocked || !isRead || row.Current.Secret != out.Secret)
}

// addOrder describes what the host's next ACME certificate is waiting for, if one is due.
func (v *certificateViewer) addOrder(out *client.Certificate, row *fsm.Certificate) {
	out.RenewAt = row.RenewAt
	out.Outdated = row.Current != nil && (row.Current.Secret != "" || (v.acme.Configured && !row.Current.IssuedBy(v.acme.Directory)))

	isDue := row.Current == nil || out.Outdated || row.RenewRequested || row.Order != nil || !v.now.Before(row.RenewAt)
	if !isDue {
		return
	}

	out.Failure, out.Blocked = v.obstacle(row)
	switch {
	case out.Blocked && !out.Failure.Waiting && out.Failure.RetryAt.Sub(v.now) <= shortBackoff:
		out.Blocked = false
		out.Progress = "retrying shortly after a failure: " + out.Failure.Reason
	case out.Blocked:
	case row.Order == nil:
		out.Progress = "waiting for the leader to place the order"
	case row.Order.Challenge == nil:
		out.Progress = "the order is placed"
	default:
		out.Progress = "the CA is validating the " + row.Order.Challenge.Type + " challenge"
	}
}

// obstacle returns the failure that matters most to an order, and whether it holds the order back now. What needs no
// attempt is derived from the state, so that users learn it before the leader has looked.
func (v *certificateViewer) obstacle(row *fsm.Certificate) (failure *fsm.CertificateFailure, blocks bool) {
	waiting := func(code, reason, remedy string) *fsm.CertificateFailure {
		return &fsm.CertificateFailure{Code: code, Reason: reason, Remedy: remedy, At: v.now, Waiting: true}
	}
	own, account := row.Failure, v.acme.Failure
	if own != nil && own.Waiting && own.Code != fsm.FailureBudget {
		own = nil
	}

	switch {
	case !v.acme.Configured:
		return waiting(fsm.FailureNotConfigured, "ACME is not configured", "run: paceline certificate configure --acme-email ADDRESS"), true
	case v.acme.Paused:
		return waiting(fsm.FailurePaused, "the ACME settings were restored from another cluster, so orders are paused",
			"if DNS points at this cluster, run: paceline certificate configure --yes"), true
	case !v.hasListener:
		return waiting(fsm.FailureNoListener, "no node has a listener for the CA's challenge", "start the nodes with --http-addr :80 --https-addr :443"), true
	case account != nil && account.RetryAt.After(v.now):
		return account, true
	case own != nil:
		return own, own.Waiting || own.RetryAt.After(v.now)
	}
	return account, false
}
