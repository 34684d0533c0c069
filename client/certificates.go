package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// LetsEncrypt is the ACME directory that [Client.ConfigureACME] selects by default.
const LetsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

// Certificate describes the TLS certificate of a host. It never includes a private key.
type Certificate struct {
	// Host is a host name in ASCII (punycode), or a wildcard.
	Host string `json:"host"`
	// Groups are those whose services serve the host over HTTPS.
	Groups []string `json:"groups,omitempty"`
	// Secret is the secret that these services name; omitted if the certificate comes from ACME.
	Secret string `json:"secret,omitempty"`
	// State is "pending" or "failed" while there is no certificate; then "valid", "expiring" (in the last quarter of
	// its lifetime) or "expired". It is "unused" if no service names the host any more.
	State string `json:"state"`
	// Progress is the step that the cluster has reached on the way to the next certificate; omitted if none is due, or if it is blocked.
	Progress string `json:"progress,omitempty"`
	// Blocked is true if the next certificate is due, but waits for the end of a backoff or for a user. Failure says why.
	Blocked bool `json:"blocked,omitempty"`
	// Failure is why the last order or import failed. An earlier certificate keeps being served.
	Failure *fsm.CertificateFailure `json:"failure,omitempty"`

	// Issuer is the name of the CA that signed the certificate.
	Issuer string `json:"issuer,omitempty"`
	// Fingerprint is the SHA-256 of the certificate, in hex.
	Fingerprint string `json:"fingerprint,omitempty"`
	// NotBefore is when the certificate became valid.
	NotBefore time.Time `json:"notBefore,omitzero"`
	// NotAfter is when it expires.
	NotAfter time.Time `json:"notAfter,omitzero"`
	// RenewAt is when the next certificate is ordered; omitted for one from a secret.
	RenewAt time.Time `json:"renewAt,omitzero"`
	// Outdated is true if the certificate is from an earlier CA or secret, and is served until its replacement is there.
	Outdated bool `json:"outdated,omitempty"`
	// Chain is the certificate and its intermediates in PEM. Listings omit it.
	Chain string `json:"chain,omitempty"`

	// ServedBy lists the nodes that have confirmed that they serve this certificate.
	ServedBy []string `json:"servedBy,omitempty"`
	// NotServedBy lists the other nodes that have an HTTPS listener and are not down, including those that did not respond.
	NotServedBy []string `json:"notServedBy,omitempty"`
}

// The states of a [Certificate].
const (
	CertificatePending  = "pending"
	CertificateFailed   = "failed"
	CertificateValid    = "valid"
	CertificateExpiring = "expiring"
	CertificateExpired  = "expired"
	CertificateUnused   = "unused"
)

// ACMEStatus describes the CA from which the cluster orders certificates. It never includes a key.
type ACMEStatus struct {
	// Configured is false until an admin has stored settings. Nothing is ordered until then.
	Configured bool `json:"configured"`
	// Paused is true if the settings were restored from another cluster. Nothing is ordered until they are stored again.
	Paused bool `json:"paused,omitempty"`
	// Email is the contact address of the account.
	Email string `json:"email,omitempty"`
	// Directory is the URL of the CA's ACME directory.
	Directory string `json:"directory,omitempty"`
	// RootCAs are the certificates, in PEM, that the directory's server is verified with; the system's if omitted.
	RootCAs string `json:"rootCas,omitempty"`
	// EABKeyID identifies the external account.
	EABKeyID string `json:"eabKeyId,omitempty"`
	// Account is the URL of the cluster's account; omitted until the CA has registered it.
	Account string `json:"account,omitempty"`
	// Failure is what holds back all orders, such as a CA that is unreachable.
	Failure   *fsm.CertificateFailure `json:"failure,omitempty"`
	UpdatedAt time.Time               `json:"updatedAt,omitzero"`
}

// ACMERequest changes the ACME settings, and accepts the CA's terms of service. Omitted fields keep their values, and
// empty ones are cleared. A change of the directory clears the root certificates and the external account unless they are given.
type ACMERequest struct {
	// Email is the contact address of the account.
	Email *string `json:"email,omitempty"`
	// Directory is the HTTPS URL of the CA's ACME directory; that of Let's Encrypt by default.
	Directory *string `json:"directory,omitempty"`
	// RootCAs are the certificates, in PEM, to verify the directory's server with, instead of the system's.
	RootCAs *string `json:"rootCas,omitempty"`
	// EABKeyID identifies the external account, for CAs that require external account binding.
	EABKeyID *string `json:"eabKeyId,omitempty"`
	// EABKey is the MAC key of that account in base64url. It is stored encrypted and never returned.
	EABKey *string `json:"eabKey,omitempty"`
	// Reissue confirms a change of the directory that replaces existing certificates.
	Reissue bool `json:"reissue,omitempty"`
}

// ListCertificates lists a page of the certificates, including hosts that have none yet. The filter "group" selects those of one group.
func (c *Client) ListCertificates(ctx context.Context, opts ...Option) (*List[Certificate], error) {
	return c.get[List[Certificate]](ctx, path("certificates"), opts)
}

// GetCertificate reads the certificate of a host.
func (c *Client) GetCertificate(ctx context.Context, host string, opts ...Option) (*Certificate, error) {
	return c.get[Certificate](ctx, path("certificates", host), opts)
}

// RenewCertificate makes the leader order a host's certificate now, unless the CA has asked it to wait. It returns before the order ends.
func (c *Client) RenewCertificate(ctx context.Context, host string, opts ...Option) (*Certificate, error) {
	return c.exchange[Certificate](ctx, http.MethodPost, path("certificates", host, "renew"), nil, opts)
}

// ACME reads the ACME settings and the state of the account.
func (c *Client) ACME(ctx context.Context, opts ...Option) (*ACMEStatus, error) {
	return c.get[ACMEStatus](ctx, path("acme"), opts)
}

// ConfigureACME changes the ACME settings. Doing so accepts the CA's terms of service.
func (c *Client) ConfigureACME(ctx context.Context, req ACMERequest, opts ...Option) (*ACMEStatus, error) {
	return c.exchange[ACMEStatus](ctx, http.MethodPost, path("acme"), req, opts)
}
