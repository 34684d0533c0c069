package fsm

import "time"

// Certificate is the TLS certificate of one host, and the state of the leader's work on the next one.
type Certificate struct {
	// Host is a host name or a wildcard, as a service names it.
	Host string `json:"host"`
	// Current is what the nodes serve; nil until the first certificate is there.
	Current *IssuedCertificate `json:"current,omitempty"`
	// RenewAt is when the leader orders the next certificate; zero for one from a secret.
	RenewAt time.Time `json:"renewAt,omitzero"`
	// Order is the ACME order in progress.
	Order *CertificateOrder `json:"order,omitempty"`
	// Failure is why the last order or import failed; nil after a success.
	Failure  *CertificateFailure `json:"failure,omitempty"`
	Revision uint64              `json:"revision"`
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
}

// CertificateOrder is what a new leader needs to resume an ACME order.
type CertificateOrder struct {
	URL string `json:"url"`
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
}

// Sealed is a value that is encrypted like a [Secret]'s.
type Sealed struct {
	// Key identifies the key that it is encrypted with.
	Key  string `json:"key"`
	Data []byte `json:"data"`
}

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
