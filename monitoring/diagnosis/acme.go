package diagnosis

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The rules of this file find what holds back all orders. Each reports once, however many hosts there are.

// acmeHosts lists the hosts whose certificates come from ACME, and those of them that have no valid one.
func (d *diagnosis) acmeHosts() (all, unserved []string) {
	for _, h := range d.tlsHosts {
		if h.Secret != "" {
			continue
		}

		all = append(all, h.Host)
		if !h.current.Unexpired(d.Now) {
			unserved = append(unserved, h.Host)
		}
	}
	return all, unserved
}

// accountFailure returns the failure of the account in use, or nil.
func (d *diagnosis) accountFailure() *fsm.CertificateFailure {
	settings, configured := d.State.ACME()
	if !configured || settings.Paused {
		return nil
	}

	account, exists := d.State.ACMEAccounts.Get(settings.Directory)
	if !exists {
		return nil
	}
	return account.Failure
}

func acmeNotConfigured(d *diagnosis) {
	hosts, _ := d.acmeHosts()
	_, configured := d.State.ACME()
	if len(hosts) > 0 && !configured {
		d.report("", time.Time{}, "give the service a certificate with --https-secret, or: paceline certificate configure --acme-email ADDRESS",
			"ACME is not configured: no certificate is ordered for %s", listNames(hosts))
	}
}

func acmePaused(d *diagnosis) {
	hosts, _ := d.acmeHosts()
	settings, configured := d.State.ACME()
	if len(hosts) > 0 && configured && settings.Paused {
		d.report("", time.Time{}, "if this cluster replaces that one, resume: paceline certificate configure --yes",
			"ACME is paused, because its settings were restored from another cluster: no certificate is ordered or renewed for %s", listNames(hosts))
	}
}

func acmeFailed(d *diagnosis) {
	_, unserved := d.acmeHosts()
	failure := d.accountFailure()
	if failure != nil && len(unserved) > 0 {
		d.report("", time.Time{}, accountRemedy(failure), "no certificate can be ordered for %s: %s", listNames(unserved), failure.Reason)
	}
}

func acmeRenewalFailed(d *diagnosis) {
	hosts, unserved := d.acmeHosts()
	failure := d.accountFailure()
	switch {
	case failure == nil || len(hosts) == 0:
	case len(unserved) > 0:
		d.markUnknown("") // it has not ended, but become acme_failed
	default:
		d.report("", time.Time{}, accountRemedy(failure), "no certificate can be renewed: %s", failure.Reason)
	}
}

func accountRemedy(f *fsm.CertificateFailure) string {
	return cmp.Or(f.Remedy, "check the CA and the settings: paceline certificate configure --help")
}
