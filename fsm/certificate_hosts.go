package fsm

import (
	"slices"
	"time"
)

// This file keeps the rows of certificates in step with the services that name their hosts.

const (
	// keepBackoff is how long the row of a released host outlives its order and its back-off, so that removing and
	// adding a host does not reset them.
	keepBackoff = 24 * time.Hour
	// crowdedCertificates is the number of rows from which those of released hosts are not kept at all.
	crowdedCertificates = MaxCertificates * 9 / 10
)

func (s *State) tlsHostsByName() map[string]TLSHost {
	byName := map[string]TLSHost{}
	for _, host := range s.TLSHosts() {
		byName[host.Host] = host
	}
	return byName
}

// certificateSource returns the secret that a host's services name, which is empty for ACME, and whether there are any.
func (s *State) certificateSource(host string) (secret string, isNamed bool) {
	g, isNamed := find(&s.Groups, func(g *Group) bool { return slices.Contains(httpsHostsOf(g), host) })
	if !isNamed {
		return "", false
	}
	return g.Service.HTTPS.Secret, true
}

// checkTLSHostLimit refuses a group whose hosts could not all get a row. The rows of released hosts make room.
func (tx *Tx) checkTLSHostLimit(g *Group) error {
	if !g.Service.HasHTTPS() {
		return nil
	}

	hosts := slices.Clone(g.Service.Hosts)
	for name, other := range tx.Groups.All() {
		if name != g.Name {
			hosts = append(hosts, httpsHostsOf(other)...)
		}
	}
	if len(hosts) <= MaxCertificates {
		return nil
	}

	slices.Sort(hosts)
	if count := len(slices.Compact(hosts)); count > MaxCertificates {
		return Errorf(Conflict, "group", g.Name, "would make %d hosts with HTTPS, but a cluster can have at most %d", count, MaxCertificates).
			WithHint("remove hosts, or replace those of one domain by a wildcard with --https-secret")
	}
	return nil
}

// followTLSHosts adjusts the rows of the hosts that changed groups name, or named. A supplied certificate goes in the
// entry that releases its host, because the next owner of the host must not serve it.
func (tx *Tx) followTLSHosts() {
	if tx.Certificates.Len() == 0 {
		return
	}

	var named map[string]TLSHost
	for _, change := range slices.Clone(tx.changes) {
		if change.Table != TableGroups {
			continue
		}

		before, after := httpsHostsOf(change.Old()), httpsHostsOf(change.New())
		if named == nil && len(before)+len(after) > 0 {
			named = tx.tlsHostsByName()
		}
		for _, host := range before {
			tx.followTLSHost(host, named[host], !slices.Contains(named[host].Groups, change.Key))
		}
		for _, host := range after {
			tx.followTLSHost(host, named[host], false)
		}
	}
}

func httpsHostsOf(row any) []string {
	g, _ := row.(*Group)
	if g == nil || g.Service == nil || g.Service.HTTPS == nil {
		return nil
	}
	return g.Service.Hosts
}

// followTLSHost fits a row to what services say of its host now, which is zero if none names it. released is true if
// a group has given the host up.
func (tx *Tx) followTLSHost(host string, named TLSHost, released bool) {
	old, exists := tx.Certificates.Get(host)
	if !exists {
		return
	}

	row := *old
	if released {
		row.dropForeignCertificate(named.Secret)
	}
	row = row.withSource(named.Secret, tx.Meta.Time)

	switch {
	case named.Host == "" && row.keptUntil().IsZero():
		tx.del(&tx.State.Certificates, host)
	case row != *old:
		tx.put(&tx.State.Certificates, &row)
	}
}

// dropForeignCertificate removes a supplied certificate unless it came from a certain secret.
func (c *Certificate) dropForeignCertificate(secret string) {
	if c.Current.supplied() && c.Current.Secret != secret {
		c.Current = nil
		c.SecretHash = ""
	}
}

// withSource returns the row for a host whose services name a secret, or none for ACME. The present certificate
// serves until the new source has one.
func (c *Certificate) withSource(secret string, now time.Time) Certificate {
	row := *c
	if secret == c.Secret {
		return row
	}

	row.Secret = secret
	row.SecretHash = ""
	row.Failure = nil

	switch {
	case c.Secret == "":
		row.Standby = &CertificateStandby{Failure: c.Failure}
		row.RenewRequested = false
		row.Order = nil
	case secret == "" && c.Standby != nil:
		row.Standby = nil
		row.Failure = c.Standby.Failure
		if c.Standby.Certificate.Unexpired(now) {
			row.Current = c.Standby.Certificate
			row.RenewAt = c.Standby.RenewAt
		}
	}
	return row
}

// retireACMECertificate moves the present certificate to the standby, if it is from ACME.
func (c *Certificate) retireACMECertificate() {
	if c.Current == nil || c.Current.supplied() {
		return
	}

	standby := CertificateStandby{Certificate: c.Current, RenewAt: c.RenewAt}
	if c.Standby != nil {
		standby.Failure = c.Standby.Failure
	}
	c.Standby = &standby
	c.Current = nil
	c.RenewAt = time.Time{}
}

// keptUntil returns how long the row is worth keeping if no service names its host; zero for not at all.
func (c *Certificate) keptUntil() time.Time {
	times := []time.Time{{}}
	if c.Current != nil {
		times = append(times, c.Current.NotAfter)
	}
	if c.Order != nil {
		times = append(times, c.Order.StartedAt.Add(keepBackoff))
	}
	if c.Failure != nil && !c.Failure.Waiting {
		times = append(times, c.Failure.RetryAt.Add(keepBackoff))
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// PrunableCertificates lists the hosts that no service names and whose certificate and back-off are over. When the
// table is nearly full, it lists all hosts that no service names.
func (s *State) PrunableCertificates(now time.Time) (hosts []string) {
	named := s.tlsHostsByName()
	isCrowded := s.Certificates.Len() >= crowdedCertificates

	for host, row := range s.Certificates.All() {
		_, isNamed := named[host]
		if !isNamed && (isCrowded || !now.Before(row.keptUntil())) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
