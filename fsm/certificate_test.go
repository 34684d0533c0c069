package fsm_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	tlsHost      = "shop.example.com"
	caDirectory  = "https://127.0.0.1:1/dir"
	caAccountURL = "https://127.0.0.1:1/account"
)

func sealedWith(dataKey string, value byte) fsm.Sealed {
	return fsm.Sealed{Key: dataKey, Data: []byte{value}}
}

func putHTTPSGroup(name, secret string, hosts ...string) fsm.PutGroup {
	return fsm.PutGroup{Group: fsm.Group{Name: name, Template: "tls", MaxSize: 1, Service: &fsm.Service{Hosts: hosts, HTTPS: &fsm.HTTPS{Secret: secret}}}}
}

func acmeSetup(dataKey string) []fsm.Command {
	return []fsm.Command{
		fsm.PutTemplate{Template: fsm.Template{Name: "tls", Driver: "process", Command: fsm.SampleCommand}},
		fsm.ConfigureACME{Settings: fsm.ACMESettings{Directory: caDirectory}},
		fsm.RecordACMEAccount{Term: 1, Account: fsm.ACMEAccount{Directory: caDirectory, URL: caAccountURL, Key: sealedWith(dataKey, 1)}},
	}
}

// withGoldenCertificates appends entries with every command about certificates. Each depends on a revision.
func withGoldenCertificates(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	m := fsm.NewMachine()
	apply(t, m, log)
	add := func(list ...fsm.Command) {
		log = append(log, entryOf(t, m.State().Index()+1, list...))
		apply(t, m, log[len(log)-1:])
	}
	c := certifying{t, m}

	add(append(acmeSetup("k1"), putHTTPSGroup("tls", "", tlsHost), fsm.RenewCertificate{Host: tlsHost})...)
	add(c.order(1))
	add(fsm.RecordCertificateFailure{Fence: c.fence(), Failure: fsm.CertificateFailure{Code: fsm.FailureTimeout, Count: 1}})
	add(fsm.RecordCertificate{Fence: c.fence(), Certificate: issuedOn(0), RenewAt: start})
	add(fsm.ScheduleRenewal{Fence: c.fence(), RenewAt: start.Add(time.Hour)}, fsm.PruneCertificates{Term: 1})
	return log
}

// certifying is a cluster with an ACME account, and the group "web" that serves tlsHost.
type certifying struct {
	t *testing.T
	*fsm.Machine
}

func newCertifying(t *testing.T, id string) certifying {
	c := newSecured(t, id)
	c.must(acmeSetup(id)...)
	c.must(putHTTPSGroup("web", "", tlsHost))
	return c
}

// newSecured returns an empty cluster whose data key is named like the cluster.
func newSecured(t *testing.T, id string) certifying {
	c := certifying{t, fsm.NewMachine()}
	c.must(fsm.InitCluster{ID: id}, fsm.RaiseLevel{To: fsm.LevelOperations}, fsm.CloseCluster{Key: public(1), Vault: []byte{1}, DataKey: id})
	return c
}

func (c certifying) try(cmd fsm.Command) error {
	return apply(c.t, c.Machine, []fsm.LogEntry{entryOf(c.t, c.State().Index()+1, cmd)})[0].Errs[0]
}

func (c certifying) must(commands ...fsm.Command) {
	c.t.Helper()
	for _, cmd := range commands {
		must(c.t, c.try(cmd))
	}
}

func (c certifying) refuse(cmd fsm.Command, want string) {
	c.t.Helper()
	if err := c.try(cmd); err == nil || !strings.Contains(err.Error(), want) {
		c.t.Errorf("%s: %v, want %q", cmd.Name(), err, want)
	}
}

func (c certifying) row() *fsm.Certificate {
	if row, exists := c.State().Certificates.Get(tlsHost); exists {
		return row
	}
	return &fsm.Certificate{}
}

func (c certifying) dataKey() string {
	keys, _ := c.State().NewestKey()
	return keys.DataKey
}

func (c certifying) fence() fsm.CertificateFence {
	fence := fsm.CertificateFence{Term: 1, Host: tlsHost, Revision: c.row().Revision}
	for _, host := range c.State().TLSHosts() {
		if host.Host == tlsHost {
			fence.Secret = host.Secret
		}
	}
	return fence
}

func (c certifying) order(key byte) fsm.RecordOrder {
	return fsm.RecordOrder{Fence: c.fence(), Order: fsm.CertificateOrder{URL: "order", Account: caAccountURL, Key: sealedWith(c.dataKey(), key)}}
}

// issuedOn returns a certificate whose life begins on a day, counted from the tests' time.
func issuedOn(day int) fsm.IssuedCertificate {
	return fsm.IssuedCertificate{Chain: "chain", Fingerprint: fmt.Sprint("day ", day), NotBefore: start.AddDate(0, 0, day), NotAfter: start.AddDate(0, 0, day+90)}
}

func (c certifying) issue(day int) {
	c.must(c.order(1))
	c.must(fsm.RecordCertificate{Fence: c.fence(), Certificate: issuedOn(day)})
}

func (c certifying) fail(failure fsm.CertificateFailure) {
	c.must(fsm.RecordCertificateFailure{Fence: c.fence(), Failure: failure, OrderFailed: true})
}

// supply stores a certificate in the secret "pem", makes the group use it, and imports it.
func (c certifying) supply(day int) {
	c.must(fsm.PutSecret{Secret: "pem", Key: c.dataKey(), Sealed: []byte{byte(day)}}, putHTTPSGroup("web", "pem", tlsHost))

	secret, _ := c.State().Secrets.Get("pem")
	issued := issuedOn(day)
	issued.Key = sealedWith(c.dataKey(), 1)
	c.must(fsm.RecordCertificate{Fence: c.fence(), Certificate: issued, SecretHash: fsm.SecretHash(secret)})
}

func (c certifying) expectServing(want string) {
	c.t.Helper()
	got := "nothing"
	if current := c.row().Current; current != nil {
		got = current.Fingerprint
	}
	if got != want {
		c.t.Errorf("serves %s, want %s", got, want)
	}
}

func (c certifying) restore(snapshot *fsm.State) { c.must(restoreCommands(snapshot, 1)...) }

func TestCertificateCommandsAreFenced(t *testing.T) {
	c := newCertifying(t, "c")
	for want, change := range map[string]func(*fsm.RecordOrder){
		"leader of term 2":     func(o *fsm.RecordOrder) { o.Fence.Term = 2 },
		"revision 0, not 7":    func(o *fsm.RecordOrder) { o.Fence.Revision = 7 },
		"another source":       func(o *fsm.RecordOrder) { o.Fence.Secret = "pem" },
		"no host of a service": func(o *fsm.RecordOrder) { o.Fence.Host = "other.example.com" },
		"has been renewed":     func(o *fsm.RecordOrder) { o.Order.Key.Key = "old" },
		"not in use":           func(o *fsm.RecordOrder) { o.Order.Account = "other" },
	} {
		order := c.order(1)
		change(&order)
		c.refuse(order, want)
	}

	c.refuse(fsm.RecordCertificate{Fence: c.fence(), Certificate: issuedOn(0)}, "no order in progress")
	c.refuse(fsm.RecordACMEAccount{Term: 2}, "leader of term 2")
	c.refuse(acmeSetup("c")[2], "not 0")
	c.refuse(fsm.PruneCertificates{Term: 2}, "leader of term 2")

	c.supply(0)
	c.refuse(fsm.RecordCertificate{Fence: c.fence(), Certificate: *c.row().Current, SecretHash: "older"}, "has changed")
	c.refuse(fsm.RenewCertificate{Host: tlsHost}, "comes from secret pem")
}

func TestConfigureACME(t *testing.T) {
	c := newCertifying(t, "c")
	for want, settings := range map[string]fsm.ACMESettings{
		"begins with https://": {Directory: "http://127.0.0.1/dir"},
		"user name":            {Directory: "https://a:b@127.0.0.1/dir"},
		"one address":          {Directory: caDirectory, Email: "a@example.com,b@example.com"},
		"has a private key":    {Directory: caDirectory, RootCAs: "-----BEGIN EC PRIVATE KEY-----"},
		"given together":       {Directory: caDirectory, EABKeyID: "kid"},
		"has been renewed":     {Directory: caDirectory, EABKeyID: "kid", EABKey: new(sealedWith("old", 1))},
	} {
		c.refuse(fsm.ConfigureACME{Settings: settings}, want)
	}

	c.issue(0)
	c.fail(fsm.CertificateFailure{Code: "rateLimited", RetryAfter: start.Add(time.Hour)})
	staging := fsm.ConfigureACME{Settings: fsm.ACMESettings{Directory: "https://127.0.0.1:2/dir"}}
	c.refuse(staging, "replaces the certificates")

	staging.Reissue = true
	c.must(staging)
	c.expectServing("day 0")
	if c.row().Failure != nil {
		t.Error("the old CA's back-off holds at the new one")
	}
}

func TestRenewEndsBackoffButNotRetryAfter(t *testing.T) {
	c := newCertifying(t, "c")
	c.fail(fsm.CertificateFailure{RetryAt: start.Add(2 * time.Hour), RetryAfter: start.Add(time.Hour)})
	c.must(fsm.RenewCertificate{Host: tlsHost})
	if failure := c.row().Failure; failure == nil || !failure.RetryAt.Equal(start.Add(time.Hour)) {
		t.Errorf("%+v", failure)
	}

	c.fail(fsm.CertificateFailure{RetryAt: start.Add(2 * time.Hour)})
	c.must(fsm.RenewCertificate{Host: tlsHost})
	if row := c.row(); row.Failure != nil || !row.RenewRequested {
		t.Errorf("%+v", row)
	}
}

func TestTogglingAHostResetsNothing(t *testing.T) {
	c := newCertifying(t, "c")
	c.issue(0)
	c.fail(fsm.CertificateFailure{Code: "dns", RetryAt: start.Add(time.Hour)})

	c.supply(-1)
	c.expectServing("day -1")
	c.must(putHTTPSGroup("web", "", "other.example.com"), fsm.PruneCertificates{Term: 1}, putHTTPSGroup("web", "", tlsHost))

	c.expectServing("day 0")
	if row := c.row(); row.Failure == nil || row.Failure.Code != "dns" || row.FailedOrders != 1 {
		t.Errorf("%+v", row)
	}
}

func TestSuppliedCertificateStaysWithItsService(t *testing.T) {
	c := newCertifying(t, "c")
	c.supply(0)

	c.must(putHTTPSGroup("web", "", tlsHost))
	c.expectServing("day 0") // until ACME has one

	handOver := entryOf(t, c.State().Index()+1, putHTTPSGroup("web", "", "other.example.com"), putHTTPSGroup("next", "", tlsHost))
	must(t, errors.Join(apply(t, c.Machine, []fsm.LogEntry{handOver})[0].Errs...))
	c.expectServing("nothing")
}

func TestRestoreKeepsWorkingCertificates(t *testing.T) {
	c := newCertifying(t, "c")
	c.issue(-30)
	c.must(c.order(2))
	backup := c.State()
	c.issue(0)
	c.fail(fsm.CertificateFailure{Code: "dns"})
	c.must(fsm.ConfigureACME{Settings: fsm.ACMESettings{Directory: caDirectory, Email: "new@example.com"}})

	c.restore(backup)
	c.expectServing("day 0")
	if settings, _ := c.State().ACME(); settings.Email != "new@example.com" || c.row().Order != nil || c.row().Failure == nil {
		t.Errorf("%+v, %+v", settings, c.row())
	}

	foreign := newCertifying(t, "foreign")
	foreign.issue(1)
	c.restore(foreign.State())
	c.expectServing("day 0") // the newer one cannot be opened
	if account, _ := c.State().ACMEAccounts.Get(caDirectory); account.Key.Key != "c" {
		t.Error("the account is the snapshot's")
	}

	twin := newCertifying(t, "c")
	twin.issue(1)
	c.restore(twin.State())
	c.expectServing("day 1")
}

func TestRestoreKeepsTheSecretOfAKeptCertificate(t *testing.T) {
	c := newCertifying(t, "c")
	c.supply(-30)
	backup := c.State()
	c.supply(0)

	c.restore(backup)

	c.expectServing("day 0")
	if secret, _ := c.State().Secrets.Get("pem"); fsm.SecretHash(secret) != c.row().SecretHash {
		t.Error("the leader would import the older certificate")
	}
}

func TestRestoreIntoAnotherClusterPausesACME(t *testing.T) {
	production, drill := newCertifying(t, "production"), newSecured(t, "drill")
	production.issue(0)
	production.fail(fsm.CertificateFailure{Code: "dns"})
	production.must(production.order(2))

	drill.restore(production.State())

	drill.expectServing("day 0")
	if settings, _ := drill.State().ACME(); !settings.Paused || drill.row().Order != nil || drill.row().Failure != nil {
		t.Errorf("%+v, %+v", settings, drill.row())
	}
	if drill.State().ACMEAccounts.Len()+production.State().ForBackup(nil).ACMEAccounts.Len() > 0 {
		t.Error("the account has left its cluster")
	}
}

func TestPurgeRemovesCertificatesAndSettings(t *testing.T) {
	c := newCertifying(t, "c")
	c.issue(0)
	keys, _ := c.State().NewestKey()

	c.must(fsm.CloseCluster{Key: public(2), Vault: []byte{2}, DataKey: "new", Purge: true, Replaces: keys.Revision})

	if s := c.State(); s.Certificates.Len()+s.ACMESettings.Len()+s.ACMEAccounts.Len() > 0 {
		t.Error("a row has survived")
	}
}

func TestSealedValuesAreNotFormatted(t *testing.T) {
	key := fsm.Sealed{Key: "marker"}
	for _, cmd := range []fsm.Command{
		fsm.ConfigureACME{Settings: fsm.ACMESettings{EABKey: &key}}, fsm.RecordACMEAccount{Account: fsm.ACMEAccount{Key: key}},
		fsm.RecordOrder{Order: fsm.CertificateOrder{Key: key}}, fsm.RecordCertificate{Certificate: fsm.IssuedCertificate{Key: key}},
	} {
		if text := fmt.Sprintf("%v %+v %#v", cmd, cmd, cmd); strings.Contains(text, "marker") {
			t.Error(text)
		}
	}
}
