package fsm

import "time"

// ACMESettings say from which CA the cluster orders certificates. Without them, it orders none.
type ACMESettings struct {
	// Email is the contact address of the account.
	Email string `json:"email,omitempty"`
	// Directory is the URL of the CA's ACME directory.
	Directory string `json:"directory"`
	// RootCAs are the certificates, in PEM, that the directory's server is verified with; the system's if empty.
	RootCAs string `json:"rootCas,omitempty"`
	// EABKeyID identifies the external account that the CA wants the account to be bound to.
	EABKeyID string `json:"eabKeyId,omitempty"`
	// EABKey is the MAC key of that account as the CA hands it out, in base64url, sealed under the name [EABKeyName].
	EABKey    *Sealed   `json:"eabKey,omitempty"`
	UpdatedAt time.Time `json:"updatedAt,omitzero"`
	Revision  uint64    `json:"revision,omitempty"`
}

// ACMEAccount is the cluster's account at one CA.
type ACMEAccount struct {
	Directory string `json:"directory"`
	// Key is the account's private key in PKCS #8, sealed under the name [AccountKeyName].
	Key Sealed `json:"key"`
	// URL is empty until the CA has registered the key.
	URL string `json:"url,omitempty"`
	// Failure holds back all orders, such as when the CA is unreachable or refuses the account.
	Failure  *CertificateFailure `json:"failure,omitempty"`
	Revision uint64              `json:"revision"`
}

// The names under which the keys of an account are sealed. No secret can have them.
const (
	AccountKeyName = "acme/account"
	EABKeyName     = "acme/eab"
)

// The names of [State.ACMESettings] and [State.ACMEAccounts] in a [Change].
const (
	TableACMESettings = "acmeSettings"
	TableACMEAccounts = "acmeAccounts"
)

var acmeSettingsTable = tableSpec[ACMESettings]{
	Name: TableACMESettings, Noun: "ACME settings", Key: func(*ACMESettings) string { return clusterKey },
}

func (s *ACMESettings) revision() *uint64 { return &s.Revision }

var acmeAccountTable = tableSpec[ACMEAccount]{
	Name: TableACMEAccounts, Noun: "ACME account", Key: func(a *ACMEAccount) string { return a.Directory },
}

func (a *ACMEAccount) revision() *uint64 { return &a.Revision }

// ACME returns the cluster's ACME settings, if it has any.
func (s *State) ACME() (*ACMESettings, bool) { return s.ACMESettings.Get(clusterKey) }
