package fsm

import "time"

// resetAccess revokes what a compromised machine may know. The leader's loops replace the keys, so that a new leader
// continues where the last one stopped.
func (tx *Tx) resetAccess() {
	tx.delPrefix(&tx.State.Tokens, "")
	if tx.Level() < LevelSafeguards {
		return
	}

	tx.sessions().DropCookieKeys()
	for _, account := range collect(tx.ACMEAccounts.All()) {
		tx.edit(&tx.State.ACMEAccounts, account, func(a *ACMEAccount) { a.Exposed = true })
	}
	for _, row := range collect(tx.Certificates.All()) {
		tx.edit(&tx.State.Certificates, row, (*Certificate).abandonKeys)
	}
}

// abandonKeys asks for a certificate with a new key, and drops the keys that are not being served.
func (c *Certificate) abandonKeys() {
	c.Order = nil
	c.RenewRequested = c.Secret == ""
	c.RenewAt = time.Time{} // a move to a secret and back forgets the request
	if c.Standby != nil {
		c.Standby = &CertificateStandby{Failure: c.Standby.Failure}
	}
}
