package fsm

import (
	"cmp"
	"fmt"
	"time"
)

const (
	// MaxFailureText is the longest reason or remedy of a [CertificateFailure] in characters.
	MaxFailureText = 600
	// MaxChain is the longest certificate chain in bytes.
	MaxChain = MaxSecret

	maxFailureCode = 64
	// stuckOrderAge is the age from which [RenewCertificate] gives up an order even if the last failure is an earlier one's.
	stuckOrderAge = 10 * time.Minute
)

// RenewCertificate makes the leader order a host's certificate now, and replaces an order that is failing. It ends the
// back-off of the host and of the account, but not a wait that the CA has asked for.
type RenewCertificate struct {
	Host string `json:"host"`
}

// Name implements [Command].
func (RenewCertificate) Name() string { return "RenewCertificate" }

// Apply implements [Command]; its value is the [*Certificate].
func (c RenewCertificate) Apply(tx *Tx) (any, error) {
	if err := tx.mayTouch("certificate", ""); err != nil {
		return nil, err
	}
	row, err := tx.certificateRow(c.Host)
	if err != nil {
		return nil, err
	}
	if row.Secret != "" {
		return nil, Errorf(Conflict, "certificate", c.Host, "comes from secret %s, so the cluster cannot renew it", row.Secret).
			WithHint("store the new chain and key: paceline secret set %s < FILE", row.Secret)
	}

	settings, configured := tx.ACME()
	if !configured || settings.Paused {
		return nil, Errorf(Conflict, "certificate", c.Host, "cannot be ordered, because ACME is not configured for this cluster").
			WithHint("run: paceline certificate configure --acme-email ADDRESS")
	}

	now := tx.Meta.Time
	if account, has := tx.ACMEAccounts.Get(settings.Directory); has && account.Failure != nil {
		// The failure stays, so that the leader checks the account before it orders.
		failure := *account.Failure
		failure.RetryAt = failure.RetryAfter
		tx.edit(&tx.State.ACMEAccounts, account, func(a *ACMEAccount) { a.Failure = &failure })
	}

	if row.hasFailingOrder(now, tx.Level()) {
		row.Order = nil
	}

	row.RenewRequested = true
	row.Failure = row.Failure.withoutBackoff(now)
	row.FailedOrders = 0
	return tx.put(&tx.State.Certificates, &row), nil
}

// hasFailingOrder reports whether an attempt at the order in progress has failed.
func (c *Certificate) hasFailingOrder(now time.Time, level int) bool {
	switch {
	case c.Order == nil || c.Failure == nil:
		return false
	case now.Sub(c.Order.StartedAt) >= stuckOrderAge:
		return true
	}
	return level >= LevelSafeguards && !c.Failure.At.Before(c.Order.StartedAt)
}

// certificateRow returns a copy of the row of a host that a service names, or a new row.
func (tx *Tx) certificateRow(host string) (Certificate, error) {
	secret, isNamed := tx.certificateSource(host)
	if !isNamed {
		return Certificate{}, Errorf(NotFound, "certificate", short(host), "is for no host of a service with HTTPS").
			WithHint("see: paceline certificate list")
	}

	if row, exists := tx.Certificates.Get(host); exists {
		return row.withSource(secret, tx.Meta.Time), nil
	}
	if tx.Certificates.Len() >= MaxCertificates {
		return Certificate{}, Errorf(TooLarge, "certificate", host, "exceeds the limit of %d certificates", MaxCertificates)
	}
	return Certificate{Host: host, Secret: secret}, nil
}

// CertificateFence says what a command of the leader was planned on. The command is refused in another term, or if
// the host's row has changed.
type CertificateFence struct {
	Term uint64 `json:"term"`
	Host string `json:"host"`
	// Revision is that of the row; 0 if there was none.
	Revision uint64 `json:"revision,omitempty"`
	// Secret is the secret that the host's services named; empty for ACME.
	Secret string `json:"secret,omitempty"`
}

// row returns a copy of the host's row if the fence holds.
func (f CertificateFence) row(tx *Tx) (Certificate, error) {
	if err := tx.fence("certificate", f.Host, f.Term); err != nil {
		return Certificate{}, err
	}

	row, err := tx.certificateRow(f.Host)
	switch {
	case err != nil:
		return row, err
	case row.Revision != f.Revision:
		return row, errStale("certificate", f.Host, f.Revision, row.Revision)
	case row.Secret != f.Secret:
		return row, Errorf(Conflict, "certificate", f.Host, "has another source now")
	}
	return row, nil
}

// RecordOrder stores a new ACME order, or the challenge of the one in progress.
type RecordOrder struct {
	Fence CertificateFence `json:"fence"`
	Order CertificateOrder `json:"order"`
}

// Name implements [Command].
func (RecordOrder) Name() string { return "RecordOrder" }

// Apply implements [Command]; its value is the [*Certificate].
func (c RecordOrder) Apply(tx *Tx) (any, error) {
	row, err := c.Fence.row(tx)
	if err != nil {
		return nil, err
	}
	account, err := tx.orderingAccount(&row, c.Order.Account)
	if err != nil {
		return nil, err
	}

	order := c.Order
	if row.Order != nil && row.Order.Key.equal(order.Key) {
		order.StartedAt = row.Order.StartedAt
	} else {
		if err := tx.checkDataKey("certificate", row.Host, order.Key); err != nil {
			return nil, err
		}

		order.StartedAt = tx.Meta.Time
		if !row.Current.IssuedBy(account.Directory) {
			tx.edit(&tx.State.ACMEAccounts, account, func(a *ACMEAccount) { a.chargeFirstOrder(tx.Meta.Time) })
		}
	}

	row.Order = &order
	if row.Failure != nil && row.Failure.Waiting {
		row.Failure = nil
	}
	return tx.put(&tx.State.Certificates, &row), nil
}

// orderingAccount returns the account at the configured directory, if it has a URL and the host uses ACME.
func (tx *Tx) orderingAccount(row *Certificate, url string) (*ACMEAccount, error) {
	if settings, configured := tx.ACME(); configured && !settings.Paused && row.Secret == "" {
		if account, has := tx.ACMEAccounts.Get(settings.Directory); has && url != "" && account.URL == url {
			return account, nil
		}
	}
	return nil, Errorf(Conflict, "certificate", row.Host, "was ordered by an account that is not in use")
}

// RecordCertificate makes the nodes serve a certificate: the result of the order in progress, whose key it gets, or
// what the leader has found in the host's secret.
type RecordCertificate struct {
	Fence       CertificateFence  `json:"fence"`
	Certificate IssuedCertificate `json:"certificate"`
	// RenewAt is for an order, and SecretHash for an import.
	RenewAt    time.Time `json:"renewAt,omitzero"`
	SecretHash string    `json:"secretHash,omitempty"`
}

// Name implements [Command].
func (RecordCertificate) Name() string { return "RecordCertificate" }

// Apply implements [Command]; its value is the [*Certificate].
func (c RecordCertificate) Apply(tx *Tx) (any, error) {
	row, err := c.Fence.row(tx)
	if err != nil {
		return nil, err
	}
	if c.Certificate.Chain == "" || len(c.Certificate.Chain) > MaxChain {
		return nil, Errorf(Invalid, "certificate", row.Host, "must have a chain of 1 to %d bytes", MaxChain)
	}

	issued := c.Certificate
	issued.Secret = row.Secret
	issued.ObtainedAt = tx.Meta.Time
	if row.Secret == "" {
		err = c.finishOrder(tx, &row, &issued)
	} else {
		err = c.finishImport(tx, &row, &issued)
	}
	if err != nil {
		return nil, err
	}

	row.Current = &issued
	row.Failure = nil
	return tx.put(&tx.State.Certificates, &row), nil
}

func (c RecordCertificate) finishOrder(tx *Tx, row *Certificate, issued *IssuedCertificate) error {
	if row.Order == nil {
		return Errorf(Conflict, "certificate", row.Host, "has no order in progress")
	}
	account, err := tx.orderingAccount(row, row.Order.Account)
	if err != nil {
		return err
	}

	issued.Key = row.Order.Key
	issued.Directory = account.Directory

	row.Order = nil
	row.RenewAt = c.RenewAt
	row.RenewRequested = false
	row.FailedOrders = 0
	return nil
}

func (c RecordCertificate) finishImport(tx *Tx, row *Certificate, issued *IssuedCertificate) error {
	if err := cmp.Or(tx.checkSecretHash(row, c.SecretHash), tx.checkDataKey("certificate", row.Host, issued.Key)); err != nil {
		return err
	}

	issued.Directory = ""
	row.SecretHash = c.SecretHash
	row.retireACMECertificate()
	return nil
}

// checkSecretHash refuses the result of an import if the secret has another value by now.
func (tx *Tx) checkSecretHash(row *Certificate, hash string) error {
	var have string
	if secret, exists := tx.Secrets.Get(row.Secret); exists {
		have = SecretHash(secret)
	}

	if have != hash {
		return Errorf(Conflict, "secret", row.Secret, "has changed since it was read")
	}
	return nil
}

// RecordCertificateFailure stores why a host gets no new certificate. The one that it has stays.
type RecordCertificateFailure struct {
	Fence   CertificateFence   `json:"fence"`
	Failure CertificateFailure `json:"failure"`
	// OrderFailed ends the order and counts it as failed. Otherwise the next attempt resumes it.
	OrderFailed bool `json:"orderFailed,omitempty"`
	// Challenge is the type of the challenge that failed, if one did.
	Challenge string `json:"challenge,omitempty"`
	// SecretHash is the value that an import refused; empty if the secret is missing.
	SecretHash string `json:"secretHash,omitempty"`
}

// Name implements [Command].
func (RecordCertificateFailure) Name() string { return "RecordCertificateFailure" }

// Apply implements [Command]; its value is the [*Certificate].
func (c RecordCertificateFailure) Apply(tx *Tx) (any, error) {
	row, err := c.Fence.row(tx)
	if err != nil {
		return nil, err
	}

	if row.Secret != "" {
		if err := tx.checkSecretHash(&row, c.SecretHash); err != nil {
			return nil, err
		}
		row.SecretHash = c.SecretHash
	}
	if c.OrderFailed {
		row.Order = nil
		row.FailedOrders++
	}

	failure := c.Failure
	if c.Challenge != "" && tx.Level() >= LevelSafeguards {
		failure.Challenge = c.Challenge
		failure.OtherChallenge = row.Failure.besides(c.Challenge)
	}

	row.FailedChallenge = cmp.Or(c.Challenge, row.FailedChallenge)
	row.Failure = failure.bounded()
	return tx.put(&tx.State.Certificates, &row), nil
}

// besides returns what a failure, which may be nil, says of the other type of challenge. Behind a CDN one type always
// fails, and only the other's error helps.
func (f *CertificateFailure) besides(challenge string) string {
	switch {
	case f == nil || f.Challenge == "":
		return ""
	case f.Challenge == challenge:
		return f.OtherChallenge
	}
	return f.Challenge + ": " + f.Reason
}

// bounded returns a copy of a failure whose texts are within their limits.
func (f *CertificateFailure) bounded() *CertificateFailure {
	if f == nil {
		return nil
	}

	cut := *f
	cut.Code = fmt.Sprintf("%.*s", maxFailureCode, f.Code)
	cut.Reason = fmt.Sprintf("%.*s", MaxFailureText, f.Reason)
	cut.Remedy = fmt.Sprintf("%.*s", MaxFailureText, f.Remedy)
	cut.OtherChallenge = fmt.Sprintf("%.*s", MaxFailureText, f.OtherChallenge)
	return &cut
}

// ScheduleRenewal moves the renewal of an ACME certificate, after the CA has suggested another time.
type ScheduleRenewal struct {
	Fence   CertificateFence `json:"fence"`
	RenewAt time.Time        `json:"renewAt"`
}

// Name implements [Command].
func (ScheduleRenewal) Name() string { return "ScheduleRenewal" }

// Apply implements [Command]; its value is the [*Certificate].
func (c ScheduleRenewal) Apply(tx *Tx) (any, error) {
	row, err := c.Fence.row(tx)
	if err != nil {
		return nil, err
	}
	if row.Current == nil || row.Current.supplied() {
		return nil, Errorf(Conflict, "certificate", row.Host, "is not from ACME")
	}

	row.RenewAt = c.RenewAt
	return tx.put(&tx.State.Certificates, &row), nil
}

// PruneCertificates removes the rows that [State.PrunableCertificates] lists.
type PruneCertificates struct {
	Term uint64 `json:"term"`
}

// Name implements [Command].
func (PruneCertificates) Name() string { return "PruneCertificates" }

// Apply implements [Command]; it has no value.
func (c PruneCertificates) Apply(tx *Tx) (any, error) {
	if err := tx.fence("certificates", "", c.Term); err != nil {
		return nil, err
	}

	for _, host := range tx.PrunableCertificates(tx.Meta.Time) {
		tx.del(&tx.State.Certificates, host)
	}
	return nil, nil
}
