package fsm

import (
	"bytes"
	"slices"
	"time"
)

// mergeRestoredCertificates runs on a restored state, and brings back from the live one what a snapshot must not
// undo: the ACME settings, working certificates with their secrets, orders and back-off.
func (tx *Tx) mergeRestoredCertificates(live *State) {
	tx.mergeRestoredSettings(live)

	named := tx.tlsHostsByName()
	hosts := slices.Concat(live.Certificates.Keys(""), tx.Certificates.Keys(""))
	slices.Sort(hosts)

	for _, host := range slices.Compact(hosts) {
		liveRow, _ := live.Certificates.Get(host)
		restored, _ := tx.Certificates.Get(host)
		row := mergeCertificate(liveRow, restored, named[host].Secret, tx.Meta.Time)

		if named[host].Host == "" && row.keptUntil().IsZero() {
			tx.del(&tx.State.Certificates, host)
			continue
		}

		tx.put(&tx.State.Certificates, &row)
		if liveRow != nil && row.Current == liveRow.Current && row.Current.supplied() {
			tx.keepLiveSecret(live, row.Current.Secret)
		}
	}
}

// mergeRestoredSettings prefers the live settings. Those of another cluster are paused: a drill must not order
// production's certificates.
func (tx *Tx) mergeRestoredSettings(live *State) {
	if settings, has := live.ACME(); has {
		tx.put(&tx.State.ACMESettings, new(*settings))
		return
	}

	if settings, has := tx.ACME(); has && settings.ClusterID != tx.ClusterID() {
		tx.edit(&tx.State.ACMESettings, settings, func(s *ACMESettings) { s.Paused = true })
	}
}

// mergeCertificate returns the row of a host whose restored services name a secret, or none. One of the two rows may
// be nil.
func mergeCertificate(live, restored *Certificate, secret string, now time.Time) Certificate {
	if live == nil {
		row := Certificate{Host: restored.Host, Secret: restored.Secret, Current: restored.Current, RenewAt: restored.RenewAt}
		if restored.Standby != nil {
			row.Standby = &CertificateStandby{Certificate: restored.Standby.Certificate, RenewAt: restored.Standby.RenewAt}
		}
		return row.withSource(secret, now)
	}

	row := *live
	row.dropForeignCertificate(secret)
	row = row.withSource(secret, now)

	if restored != nil && restored.Current.supersedes(row.Current, now) {
		row.Current = restored.Current
		row.RenewAt = restored.RenewAt
		row.SecretHash = ""
	}
	return row
}

// supersedes reports whether a snapshot's certificate replaces the live one. A working one yields only to a newer one
// of the same source whose key is sealed alike: another may be from a staging CA, or impossible to open.
func (c *IssuedCertificate) supersedes(live *IssuedCertificate, now time.Time) bool {
	switch {
	case c == nil:
		return false
	case live == nil:
		return true
	case !live.Unexpired(now):
		return c.NotAfter.After(live.NotAfter)
	}

	isAlike := c.Secret == live.Secret && c.Directory == live.Directory && c.Key.Key == live.Key.Key
	return isAlike && c.NotBefore.After(live.NotBefore)
}

// keepLiveSecret undoes the restore of a secret whose certificate stays. The leader would import the older one.
func (tx *Tx) keepLiveSecret(live *State, name string) {
	secret, exists := live.Secrets.Get(name)
	if !exists {
		return
	}

	if restored, has := tx.Secrets.Get(name); !has || !bytes.Equal(restored.Sealed, secret.Sealed) {
		tx.put(&tx.State.Secrets, new(*secret))
	}
}
