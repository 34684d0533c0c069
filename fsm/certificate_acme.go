package fsm

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"
)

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
	EABKey *Sealed `json:"eabKey,omitempty"`
	// Paused stops all orders. Settings from another cluster's snapshot are paused until they are configured again.
	Paused bool `json:"paused,omitempty"`
	// ClusterID is the ID of the cluster in which they were configured.
	ClusterID string    `json:"clusterId,omitempty"`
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
	// Email and EABKeyID are the settings with which it was registered or last updated.
	Email    string `json:"email,omitempty"`
	EABKeyID string `json:"eabKeyId,omitempty"`
	// Exposed is true from `paceline cluster reset-access` until the CA no longer accepts Key.
	Exposed bool `json:"exposed,omitempty"`
	// NextKey replaces an exposed key. It is stored before the CA learns it.
	NextKey *Sealed `json:"nextKey,omitempty"`
	// BudgetFullAt is when the budget of first orders will be whole again.
	BudgetFullAt time.Time `json:"budgetFullAt,omitzero"`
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

// acmeKind has no deletion: without settings, every certificate would expire.
var acmeKind = declare(kindSpec[ACMESettings]{
	name: KindACME, path: "/v1/acme", role: RoleAdmin, level: LevelSafeguards,
	status:   []string{"eabKey", "paused", "clusterId", "updatedAt", "revision"},
	table:    &acmeSettingsTable,
	rows:     func(s *State) *Table[ACMESettings] { return &s.ACMESettings },
	commands: []commandEntry{entry[ConfigureACME]()},
	restore:  restoreRule{order: 5, merge: (*Tx).mergeRestoredCertificates, discards: nothing},

	puts: func(c *ApplyDescriptions) []applyStep {
		if c.ACME == nil {
			return nil
		}
		return []applyStep{{Name: clusterKey, put: describedACME(*c.ACME)}}
	},
	explainWrite: (*PlanItem).explainACMEWrite,
})

func (s *ACMESettings) revision() *uint64 { return &s.Revision }

var acmeAccountTable = tableSpec[ACMEAccount]{
	Name: TableACMEAccounts, Noun: "ACME account", Key: func(a *ACMEAccount) string { return a.Directory },
}

func (a *ACMEAccount) revision() *uint64 { return &a.Revision }

// ACME returns the cluster's ACME settings, if it has any.
func (s *State) ACME() (*ACMESettings, bool) { return s.ACMESettings.Get(clusterKey) }

// The budget of first orders, which are those for hosts without a certificate from the account's CA. It is a token
// bucket like the CA's own limit (300 orders in 3 hours at Let's Encrypt), and leaves the rest of that to renewals.
const (
	FirstOrderBudget = 200
	FirstOrderPeriod = 3 * time.Hour

	firstOrderCost = FirstOrderPeriod / FirstOrderBudget
)

// FirstOrdersLeft returns how many first orders the budget allows now.
func (a *ACMEAccount) FirstOrdersLeft(now time.Time) int {
	spent := max(0, a.BudgetFullAt.Sub(now))
	return max(0, int((FirstOrderPeriod-spent)/firstOrderCost))
}

func (a *ACMEAccount) chargeFirstOrder(now time.Time) {
	if a.BudgetFullAt.Before(now) {
		a.BudgetFullAt = now
	}
	a.BudgetFullAt = a.BudgetFullAt.Add(firstOrderCost)
}

const (
	// MaxRootCAs is the longest [ACMESettings].RootCAs in bytes.
	MaxRootCAs = 64 << 10
	// MaxACMEURL is the longest URL of a directory, an account or an order in bytes.
	MaxACMEURL = 2048

	maxEmail        = 254
	maxEABKeyID     = 256
	maxEABKey       = 4096
	maxACMEAccounts = 8
)

// Validate checks the fields that users set, as far as that needs no X.509.
func (s *ACMESettings) Validate() error {
	var f fieldErrors

	rest, isHTTPS := strings.CutPrefix(s.Directory, "https://")
	host, _, _ := strings.Cut(rest, "/")
	f.check(isHTTPS && host != "" && visibleASCII(s.Directory), "directory", "must be a URL that begins with https://")
	f.check(!strings.Contains(host, "@"), "directory", "must not contain a user name or password")
	f.check(len(s.Directory) <= MaxACMEURL, "directory", "is longer than %d bytes", MaxACMEURL)

	f.check(s.Email == "" || validEmail(s.Email), "email", "must be one address, such as ops@example.com")

	f.check(len(s.RootCAs) <= MaxRootCAs, "rootCas", "is longer than %d bytes", MaxRootCAs)
	f.check(!strings.Contains(s.RootCAs, "PRIVATE KEY"), "rootCas", "must hold certificates only, but has a private key")

	f.check(len(s.EABKeyID) <= maxEABKeyID && visibleASCII(s.EABKeyID), "eabKeyId", "must be at most %d visible ASCII characters", maxEABKeyID)
	f.check((s.EABKeyID == "") == (s.EABKey == nil), "eabKeyId", "and eabKey must be given together")
	f.check(s.EABKey == nil || len(s.EABKey.Data) <= maxEABKey, "eabKey", "is too long")

	return f.err("ACME settings", "")
}

func visibleASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}

func validEmail(s string) bool {
	local, domain, _ := strings.Cut(s, "@")
	isOneAddress := !strings.ContainsAny(local+domain, "@,;:<>?")
	return local != "" && domain != "" && isOneAddress && len(s) <= maxEmail && visibleASCII(s)
}

// ConfigureACME replaces the ACME settings, which starts the ordering of certificates. It also ends a pause and the
// account's back-off.
type ConfigureACME struct {
	// Settings has the fields that users set. Its EABKey is newly sealed, or the stored one.
	Settings ACMESettings `json:"settings"`
	// Reissue confirms a change of the directory that replaces existing certificates.
	Reissue    bool    `json:"reissue,omitempty"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (ConfigureACME) Name() string { return "ConfigureACME" }

// Apply implements [Command]; its value is the [*ACMESettings].
func (c ConfigureACME) Apply(tx *Tx) (any, error) { return c.store(tx, false) }

func (c ConfigureACME) store(tx *Tx, paused bool) (any, error) {
	old, exists := tx.ACME()
	if !exists {
		old = &ACMESettings{}
	}
	if err := c.check(tx, old); err != nil {
		return nil, err
	}

	settings := c.Settings
	settings.Paused = paused
	settings.ClusterID = tx.ClusterID()
	settings.UpdatedAt = tx.Meta.Time
	tx.created = !exists
	row := tx.put(&tx.State.ACMESettings, &settings)

	if account, has := tx.ACMEAccounts.Get(settings.Directory); has && account.Failure != nil {
		tx.edit(&tx.State.ACMEAccounts, account, func(a *ACMEAccount) { a.Failure = a.Failure.withoutBackoff(tx.Meta.Time) })
	}
	tx.forgetFailures(settings.Directory != old.Directory)
	return row, nil
}

func (c ConfigureACME) check(tx *Tx, old *ACMESettings) error {
	if tx.caller != nil && tx.caller.Role != RoleAdmin {
		return Errorf(Forbidden, "ACME settings", "", "require role %s, but the token has role %s", RoleAdmin, tx.caller.Role)
	}
	if _, secured := tx.NewestKey(); !secured {
		return Errorf(Conflict, "", "", "the cluster has no cluster key, so it cannot store the keys of certificates").
			WithHint("see docs/security.md for how to secure the cluster")
	}
	if err := cmp.Or(c.Settings.Validate(), tx.checkRevision("ACME settings", "", c.IfRevision, old.Revision)); err != nil {
		return err
	}

	if key := c.Settings.EABKey; key != nil && (old.EABKey == nil || !key.equal(*old.EABKey)) {
		if err := tx.checkDataKey("ACME settings", "", *key); err != nil {
			return err
		}
	}

	if c.Reissue || c.Settings.Directory == old.Directory {
		return nil
	}
	if count := tx.ReissuedBy(c.Settings.Directory); count > 0 {
		return Errorf(Conflict, "", "", "changing the ACME directory replaces the certificates of all hosts (%d) with ones from the new CA", count).
			WithHint("browsers do not trust those of a staging CA; to confirm, repeat with --yes")
	}
	return nil
}

// ReissuedBy returns how many certificates in use would be replaced if the settings named a directory.
func (s *State) ReissuedBy(directory string) (count int) {
	for _, host := range s.TLSHosts() {
		row, has := s.Certificates.Get(host.Host)
		if !has || host.Secret != "" {
			continue
		}
		if row.Current.Unexpired(s.Time()) && !row.Current.supplied() && !row.Current.IssuedBy(directory) {
			count++
		}
	}
	return count
}

// forgetFailures drops what new settings outdate: the reasons for which hosts waited, and with a new CA also the
// orders and back-off at the old one.
func (tx *Tx) forgetFailures(newCA bool) {
	for _, old := range collect(tx.Certificates.All()) {
		row := *old
		if row.Secret == "" && row.Failure != nil && (newCA || row.Failure.Waiting) {
			row.Failure = nil
		}
		if newCA {
			row.Order = nil
			row.FailedOrders = 0
		}
		if newCA && row.Standby != nil {
			row.Standby = &CertificateStandby{Certificate: row.Standby.Certificate, RenewAt: row.Standby.RenewAt}
		}

		if row != *old {
			tx.put(&tx.State.Certificates, &row)
		}
	}
}

func (s Sealed) equal(o Sealed) bool { return s.Key == o.Key && bytes.Equal(s.Data, o.Data) }

// checkDataKey refuses a new value that is sealed with an earlier key, which a removed member may have.
func (tx *Tx) checkDataKey(noun, key string, value Sealed) error {
	if newest, secured := tx.NewestKey(); !secured || newest.DataKey != value.Key {
		return Errorf(Unavailable, noun, key, "was sealed with a key that has been renewed meanwhile").WithHint("retry")
	}
	if len(value.Data) == 0 || len(value.Data) > maxSealed {
		return Errorf(Invalid, noun, key, "must have a key of 1 to %d bytes", MaxSecret)
	}
	return nil
}

// RecordACMEAccount stores the account at the configured directory. Its Revision is the one that the leader has
// read, 0 for none. The budget stays as it is.
type RecordACMEAccount struct {
	Term    uint64      `json:"term"`
	Account ACMEAccount `json:"account"`
}

// Name implements [Command].
func (RecordACMEAccount) Name() string { return "RecordACMEAccount" }

// Apply implements [Command]; its value is the [*ACMEAccount].
func (c RecordACMEAccount) Apply(tx *Tx) (any, error) {
	const noun = "ACME account"

	account := c.Account
	old, exists := tx.ACMEAccounts.Get(account.Directory)
	if !exists {
		old = &ACMEAccount{}
	}
	if err := tx.fence(noun, "", c.Term); err != nil {
		return nil, err
	}
	if account.Revision != old.Revision {
		return nil, errStale(noun, "", account.Revision, old.Revision)
	}
	if settings, has := tx.ACME(); !has || settings.Directory != account.Directory {
		return nil, Errorf(Conflict, noun, "", "is not at the configured directory")
	}
	isNext := old.NextKey != nil && account.Key.equal(*old.NextKey) // the CA has it, however it is sealed
	if !isNext && (!exists || !account.Key.equal(old.Key)) {
		if err := tx.checkDataKey(noun, "", account.Key); err != nil {
			return nil, err
		}
	}

	if !exists && tx.ACMEAccounts.Len() >= maxACMEAccounts {
		oldest := slices.MinFunc(collect(tx.ACMEAccounts.All()), func(a, b *ACMEAccount) int { return cmp.Compare(a.Revision, b.Revision) })
		tx.del(&tx.State.ACMEAccounts, oldest.Directory)
	}

	account.BudgetFullAt = old.BudgetFullAt
	account.Failure = account.Failure.bounded()
	return tx.put(&tx.State.ACMEAccounts, &account), nil
}

// purgeCertificates removes all certificates, accounts and settings.
func (tx *Tx) purgeCertificates() {
	tx.delPrefix(&tx.State.Certificates, "")
	tx.delPrefix(&tx.State.ACMEAccounts, "")
	tx.delPrefix(&tx.State.ACMESettings, "")
}
