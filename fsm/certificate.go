package fsm

import (
	"fmt"
	"time"

	"github.com/zeebo/xxh3"
)

// MaxCertificates is the number of hosts that can have a certificate.
const MaxCertificates = 10_000

// Certificate is the TLS certificate of one host, and the state of the leader's work on the next one.
type Certificate struct {
	// Host is a host name or a wildcard, as a service names it.
	Host string `json:"host"`
	// Secret is the secret that the host's services name; empty for ACME.
	Secret string `json:"secret,omitempty"`
	// SecretHash identifies the value of that secret which was last imported or refused.
	SecretHash string `json:"secretHash,omitempty"`
	// Current is what the nodes serve; nil until the first certificate is there.
	Current *IssuedCertificate `json:"current,omitempty"`
	// RenewAt is when the leader orders the next certificate; zero for one from a secret.
	RenewAt time.Time `json:"renewAt,omitzero"`
	// RenewRequested is true from `paceline certificate renew` until the next certificate is there.
	RenewRequested bool `json:"renewRequested,omitempty"`
	// Order is the ACME order in progress.
	Order *CertificateOrder `json:"order,omitempty"`
	// Failure is why the last order or import failed; nil after a success.
	Failure *CertificateFailure `json:"failure,omitempty"`
	// FailedOrders is the number of orders that have failed since the last success. The back-off grows with it.
	FailedOrders int `json:"failedOrders,omitempty"`
	// FailedChallenge is the type of challenge that failed last. Orders prefer the other type.
	FailedChallenge string `json:"failedChallenge,omitempty"`
	// Standby is what ACME had reached when the host switched to a secret.
	Standby  *CertificateStandby `json:"standby,omitempty"`
	Revision uint64              `json:"revision"`
}

// CertificateStandby keeps a host's ACME certificate and back-off while it uses a secret, so that switching back
// costs no order and ends no back-off.
type CertificateStandby struct {
	Certificate *IssuedCertificate  `json:"certificate,omitempty"`
	RenewAt     time.Time           `json:"renewAt,omitzero"`
	Failure     *CertificateFailure `json:"failure,omitempty"`
}

// IssuedCertificate is a certificate chain with its private key.
type IssuedCertificate struct {
	// Chain is in PEM, the leaf first.
	Chain string `json:"chain"`
	// Key is the private key in PKCS #8, sealed under the name [CertificateKeyName].
	Key Sealed `json:"key"`
	// Fingerprint is the SHA-256 of the leaf, in hex.
	Fingerprint string    `json:"fingerprint"`
	Issuer      string    `json:"issuer"`
	NotBefore   time.Time `json:"notBefore"`
	NotAfter    time.Time `json:"notAfter"`
	// Directory is the ACME directory that issued it; empty if it came from a secret.
	Directory string `json:"directory,omitempty"`
	// Secret is the secret that it came from; empty for ACME.
	Secret string `json:"secret,omitempty"`
	// ObtainedAt is when the cluster received it.
	ObtainedAt time.Time `json:"obtainedAt,omitzero"`
}

// Unexpired reports whether there is a certificate and it has not expired.
func (c *IssuedCertificate) Unexpired(now time.Time) bool { return c != nil && now.Before(c.NotAfter) }

// IssuedBy reports whether there is a certificate and an ACME directory issued it.
func (c *IssuedCertificate) IssuedBy(directory string) bool {
	return c != nil && c.Directory == directory
}

// supplied reports whether there is a certificate and it came from a secret.
func (c *IssuedCertificate) supplied() bool { return c != nil && c.Secret != "" }

// CertificateOrder is what a new leader needs to resume an ACME order.
type CertificateOrder struct {
	URL string `json:"url"`
	// Account is the URL of the account that placed it.
	Account string `json:"account"`
	// Key is the private key of the coming certificate, in the form of [IssuedCertificate].Key.
	Key       Sealed    `json:"key"`
	StartedAt time.Time `json:"startedAt"`
	// Challenge is what every node answers until the order ends.
	Challenge *Challenge `json:"challenge,omitempty"`
}

// Challenge is an ACME challenge (RFC 8555, section 8).
type Challenge struct {
	// Type is "http-01" or "tls-alpn-01".
	Type             string `json:"type"`
	Token            string `json:"token"`
	KeyAuthorization string `json:"keyAuthorization"`
}

// The types of a [Challenge].
const (
	ChallengeHTTP    = "http-01"
	ChallengeTLSALPN = "tls-alpn-01"
)

// CertificateFailure is a failed order or import.
type CertificateFailure struct {
	// Code is the kind of failure: the last part of an ACME problem type, such as "dns" or "rateLimited", or a code of
	// the cluster's own.
	Code string `json:"code"`
	// Reason is what the CA said, or what is wrong with the secret.
	Reason string `json:"reason"`
	// Remedy is what to do about it.
	Remedy string    `json:"remedy,omitempty"`
	At     time.Time `json:"at"`
	// Count is the number of failures in a row.
	Count int `json:"count"`
	// RetryAt is the end of the back-off; zero if only a change by a user helps.
	RetryAt time.Time `json:"retryAt,omitzero"`
	// RetryAfter is the time before which the CA has asked not to be asked again. Users cannot clear it.
	RetryAfter time.Time `json:"retryAfter,omitzero"`
	// Waiting is true if nothing failed for this host, but its order cannot be placed yet.
	Waiting bool `json:"waiting,omitempty"`
	// Challenge is the type of the challenge that failed, if one did.
	Challenge string `json:"challenge,omitempty"`
	// OtherChallenge is the type of the other challenge and why it failed, if it was tried before this one.
	OtherChallenge string `json:"otherChallenge,omitempty"`
}

// The codes of a [CertificateFailure] that are the cluster's own.
const (
	// FailureNotConfigured means that the cluster has no ACME settings.
	FailureNotConfigured = "notConfigured"
	// FailurePaused means that the settings came from another cluster's snapshot.
	FailurePaused = "paused"
	// FailureNoListener means that no node can answer a challenge.
	FailureNoListener = "noListener"
	// FailureBudget means that the budget of first orders is spent for now.
	FailureBudget = "budget"
	// FailureUnreachable means that the leader cannot connect to the CA.
	FailureUnreachable = "caUnreachable"
	// FailureUntrusted means that the leader cannot verify the CA's server.
	FailureUntrusted = "caUntrusted"
	// FailureTimeout means that the CA did not respond, or did not finish, in time.
	FailureTimeout = "caTimeout"
	// FailureBadResponse means that the CA's response was not usable.
	FailureBadResponse = "badResponse"
	// FailureBadSettings means that the ACME settings are not usable.
	FailureBadSettings = "badSettings"
	// FailureBadSecret means that the secret holds no usable certificate for the host.
	FailureBadSecret = "badSecret"
)

// withoutBackoff returns what remains of a failure when a user asks for another attempt: nothing, unless the CA's
// Retry-After still holds.
func (f *CertificateFailure) withoutBackoff(now time.Time) *CertificateFailure {
	if f == nil || !f.RetryAfter.After(now) {
		return nil
	}

	rest := *f
	rest.RetryAt = f.RetryAfter
	return &rest
}

// Sealed is a value that is encrypted like a [Secret]'s.
type Sealed struct {
	// Key identifies the key that it is encrypted with.
	Key  string `json:"key"`
	Data []byte `json:"data"`
}

// Format implements [fmt.Formatter], so that no printed row or command shows the value.
func (Sealed) Format(f fmt.State, _ rune) { _, _ = fmt.Fprint(f, "(sealed)") }

// SecretHash identifies a secret's value. Versions do not, because they repeat after a restore.
func SecretHash(s *Secret) string { return fmt.Sprintf("%016x", xxh3.Hash(s.Sealed)) }

// AsSecret returns the value in the form that a cluster opens, given the name under which it was sealed.
func (s Sealed) AsSecret(name string) *Secret {
	return &Secret{Name: name, Key: s.Key, Sealed: s.Data}
}

// CertificateKeyName is the name under which a host's private keys are sealed. No secret can have it.
func CertificateKeyName(host string) string { return "certificate/" + host }

// TableCertificates is the name of [State.Certificates] in a [Change].
const TableCertificates = "certificates"

var certificateTable = tableSpec[Certificate]{
	Name: TableCertificates, Noun: "certificate", Key: func(c *Certificate) string { return c.Host },
}

func (c *Certificate) revision() *uint64 { return &c.Revision }
