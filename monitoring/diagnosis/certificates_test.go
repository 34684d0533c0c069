package diagnosis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

const (
	shop      = "shop.example.com"
	directory = "https://127.0.0.1:1/directory"
	accountID = "https://127.0.0.1:1/account"
	day       = 24 * time.Hour
)

var sealed = fsm.Sealed{Key: "k", Data: []byte{1}}

// newSecured returns a cluster with an HTTPS listener on n1, and a service with HTTPS for shop.
func newSecured(t *testing.T) *cluster {
	c := newCluster(t)
	c.Must(fsm.CloseCluster{Key: make([]byte, 32), DataKey: sealed.Key})
	c.Group("shop", &fsm.Service{Hosts: []string{shop}, HTTPS: &fsm.HTTPS{}})
	c.expect("no_https_listener", "acme_not_configured")

	c.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process"}, Traffic: "n1:7780", HTTPS: "n1:443"}})
	c.expect("acme_not_configured")

	c.Must(fsm.ConfigureACME{Settings: fsm.ACMESettings{Directory: directory}})
	c.setAccountFailure(nil)
	c.expect()
	return c
}

func (c *cluster) setAccountFailure(f *fsm.CertificateFailure) {
	account := fsm.ACMEAccount{Directory: directory, Key: sealed, URL: accountID, Failure: f}
	if old, exists := c.State().ACMEAccounts.Get(directory); exists {
		account.Revision = old.Revision
	}
	c.Must(fsm.RecordACMEAccount{Term: fsmtest.Term, Account: account})
}

func (c *cluster) fence(host string) fsm.CertificateFence {
	f := fsm.CertificateFence{Term: fsmtest.Term, Host: host}
	if row, exists := c.State().Certificates.Get(host); exists {
		f.Revision, f.Secret = row.Revision, row.Secret
	}
	return f
}

func (c *cluster) order(host string) {
	c.Must(fsm.RecordOrder{Fence: c.fence(host), Order: fsm.CertificateOrder{URL: "https://127.0.0.1:1/order", Account: accountID, Key: sealed}})
}

// issue gives a host a certificate for 80 days, of which some are left.
func (c *cluster) issue(host string, left time.Duration) {
	end := c.in.Now.Add(left)
	c.order(host)
	c.Must(fsm.RecordCertificate{Fence: c.fence(host), Certificate: fsm.IssuedCertificate{Chain: "pem", NotBefore: end.Add(-80 * day), NotAfter: end}})
}

func (c *cluster) failOrder(host string, f fsm.CertificateFailure) {
	c.Must(fsm.RecordCertificateFailure{Fence: c.fence(host), Failure: f, OrderFailed: !f.Waiting})
}

var noRecord = fsm.CertificateFailure{Code: "dns", Reason: "NXDOMAIN\n\x1b[2J", Remedy: "add an A record\x1b[2J"}

func TestLifeOfACertificate(t *testing.T) {
	c := newSecured(t)
	c.failOrder(shop, noRecord)
	failed := c.expect("certificate_failed " + shop)[0]
	contains(t, failed.Message, "has no certificate: NXDOMAIN")
	contains(t, failed.Hint, "add an A record")
	if strings.ContainsAny(failed.Message+failed.Hint, "\n\x1b") {
		t.Errorf("the CA's text has control characters: %+v", failed)
	}

	c.order(shop) // a retry does not end it
	c.expect("certificate_failed " + shop)

	c.issue(shop, 20*day+time.Minute)
	c.expect()
	c.failOrder(shop, noRecord)
	c.expect("certificate_renewal_failed " + shop)

	c.pass(time.Minute)
	contains(t, c.expect("certificate_expiring " + shop)[0].Message, "expires on 2100-01-22 at 12:11 UTC: NXDOMAIN")
	if !c.diagnose().Unknown("certificate_renewal_failed", shop) {
		t.Error("the failed renewal would be notified as resolved")
	}

	c.issue(shop, time.Minute)
	c.pass(time.Minute)
	c.expect("certificate_expired " + shop)

	c.Group("shop", nil)
	c.expect()
}

func TestUnusableSecret(t *testing.T) {
	c := newSecured(t)
	c.Must(fsm.PutSecret{Secret: "tls", Key: sealed.Key, Sealed: sealed.Data})
	c.Group("shop", &fsm.Service{Hosts: []string{shop}, HTTPS: &fsm.HTTPS{Secret: "tls"}})

	secret, _ := c.State().Secrets.Get("tls")
	fence := c.fence(shop)
	fence.Secret = "tls"
	c.Must(fsm.RecordCertificateFailure{Fence: fence, SecretHash: fsm.SecretHash(secret), Failure: fsm.CertificateFailure{Reason: "the key does not match"}})
	c.setAccountFailure(&fsm.CertificateFailure{Reason: "no host needs the account"})

	found := c.expect("certificate_failed " + shop)[0]
	contains(t, found.Message, "has no certificate: the key does not match")
	contains(t, found.Hint, "paceline secret set tls")
}

func TestAccountFailureIsReportedOnce(t *testing.T) {
	c := newSecured(t)
	down := fsm.CertificateFailure{Code: fsm.FailureUnreachable, Reason: "connection refused"}
	c.issue(shop, 30*day)
	c.failOrder(shop, down)
	c.setAccountFailure(&down)
	c.expect("acme_renewal_failed")

	c.Group("blog", &fsm.Service{Hosts: []string{"a.example.com", "b.example.com"}, HTTPS: &fsm.HTTPS{}})
	c.failOrder("a.example.com", down)
	c.failOrder("b.example.com", fsm.CertificateFailure{Code: fsm.FailureBudget, Reason: "the budget is spent", Waiting: true})
	contains(t, c.expect("acme_failed")[0].Message, "for a.example.com, b.example.com: connection refused")

	c.issue("a.example.com", 30*day)
	c.issue(shop, 30*day)
	c.setAccountFailure(nil)
	contains(t, c.expect("certificates_waiting")[0].Message, "b.example.com: the budget is spent")
}

func TestManyFailingHosts(t *testing.T) {
	c := newSecured(t)
	var hosts, want []string
	for k := range 100 {
		hosts = append(hosts, fmt.Sprintf("h%02d.example.com", k))
	}
	for _, host := range hosts[:10] {
		want = append(want, "certificate_failed "+host)
	}

	c.Group("first", &fsm.Service{Hosts: hosts[:50], HTTPS: &fsm.HTTPS{}})
	c.Group("second", &fsm.Service{Hosts: hosts[50:], HTTPS: &fsm.HTTPS{}})
	for _, host := range hosts {
		c.failOrder(host, noRecord)
	}

	contains(t, c.expect(append(want, "certificate_failed")...)[10].Message, "90 more hosts without a certificate")
	if !c.diagnose().Unknown("certificate_failed", hosts[10]) {
		t.Error("a host that is only counted would be notified as resolved")
	}
}

func TestRestoredACMESettings(t *testing.T) {
	c := newSecured(t)
	settings, _ := c.State().ACME()
	settings.Paused = true // as after a restore; nobody else reads this state
	c.expect("acme_paused")
}
