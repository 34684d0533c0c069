package acme_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/cert/acme"
)

const (
	fakeDirectory = "https://127.0.0.1:1/dir"
	fakeAccount   = "https://127.0.0.1:1/account"
)

// registered returns a cluster with an account, for tests that run no leader.
func registered(t *testing.T) *cluster {
	c := newCluster(t, "c", nil)
	now := time.Now()
	c.Clock = func() time.Time { return now.Add(time.Duration(c.ahead.Load())) }

	c.configure(fsm.ACMESettings{Directory: fakeDirectory})
	account := fsm.ACMEAccount{Directory: fakeDirectory, URL: fakeAccount, Key: fsm.Sealed{Key: "c", Data: []byte{1}}}
	c.Must(fsm.RecordACMEAccount{Term: fsmtest.Term, Account: account})
	return c
}

func (c *cluster) fence(host string) fsm.CertificateFence {
	return fsm.CertificateFence{Term: fsmtest.Term, Host: host, Revision: c.row(host).Revision}
}

func (c *cluster) recordOrder(host string) {
	key := fsm.Sealed{Key: "c", Data: fmt.Append(nil, c.State().Index())}
	c.Must(fsm.RecordOrder{Fence: c.fence(host), Order: fsm.CertificateOrder{URL: "u", Account: fakeAccount, Key: key}})
}

func (c *cluster) recordCertificate(host string, renewIn time.Duration) {
	c.recordOrder(host)
	issued := fsm.IssuedCertificate{Chain: "chain", NotAfter: c.Now().Add(renewIn + time.Hour)}
	c.Must(fsm.RecordCertificate{Fence: c.fence(host), Certificate: issued, RenewAt: c.Now().Add(renewIn)})
}

// expectPlan compares the number of tasks by kind, or for Wait by the failure's code.
func (c *cluster) expectPlan(facts acme.Facts, want map[acme.Kind]int) {
	c.t.Helper()
	facts.Now = c.Now()

	got := map[acme.Kind]int{}
	for _, task := range acme.Plan(c.State(), facts) {
		if task.Kind == acme.Wait {
			task.Kind = acme.Kind(task.Why.Code)
		}
		got[task.Kind]++
	}
	if !maps.Equal(got, want) {
		c.t.Errorf("planned %v, want %v", got, want)
	}
}

func TestPlanWithoutSettingsOrListeners(t *testing.T) {
	c := newCluster(t, "c", nil)
	c.expectPlan(acme.Facts{}, nil)

	c.serve("web", shop)
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{fsm.FailureNotConfigured: 1})
	c.Must(fsm.RecordCertificateFailure{Fence: c.fence(shop), Failure: fsm.CertificateFailure{Code: fsm.FailureNotConfigured, Waiting: true}})
	c.expectPlan(acme.Facts{}, nil)

	c.configure(fsm.ACMESettings{Directory: fakeDirectory})
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Register: 1})

	c.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 2}})
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Register: 1, fsm.FailureNoListener: 1})
}

func TestPlanKeepsWorkersForRenewalsAndNewHosts(t *testing.T) {
	c := registered(t)
	var failing []string
	for k := range 30 {
		failing = append(failing, fmt.Sprintf("a%d.example.com", k))
	}
	c.serve("failing", failing...)
	for _, host := range failing {
		c.Must(fsm.RecordCertificateFailure{Fence: c.fence(host), Failure: fsm.CertificateFailure{Code: "dns", Count: 1}})
	}
	c.serve("web", shop, "new.example.com")
	c.recordCertificate(shop, 0)

	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Retry: 8, acme.FirstOrder: 1, acme.Renew: 1})
	c.expectPlan(acme.Facts{Running: map[string]acme.Kind{shop: acme.Renew, failing[0]: acme.Retry}}, map[acme.Kind]int{acme.Retry: 7, acme.FirstOrder: 1})
}

func TestBudgetHoldsFirstOrdersButNoRenewal(t *testing.T) {
	c := registered(t)
	c.serve("web", shop, "a.example.com", "b.example.com", "c.example.com")
	c.recordCertificate(shop, 0)
	for range fsm.FirstOrderBudget - 2 {
		c.recordOrder("a.example.com")
	}

	// The order of a is resumed for free, and one of b and c gets the rest.
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Renew: 1, acme.FirstOrder: 2})
	c.expectPlan(acme.Facts{Running: map[string]acme.Kind{"b.example.com": acme.FirstOrder}}, map[acme.Kind]int{acme.Renew: 1, acme.FirstOrder: 1})

	c.recordOrder("b.example.com")
	c.recordOrder(shop)
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Renew: 1, acme.FirstOrder: 2, fsm.FailureBudget: 1})

	c.advanceTo(c.Now().Add(time.Minute))
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Renew: 1, acme.FirstOrder: 3})
}

func TestReleasedHostIsNotRenewedButPruned(t *testing.T) {
	c := registered(t)
	c.serve("web", shop)
	c.recordCertificate(shop, time.Hour)
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Check: 1})
	c.expectPlan(acme.Facts{CheckAt: map[string]time.Time{shop: c.Now().Add(time.Hour)}}, nil)

	c.Group("web", nil)
	c.advanceTo(c.row(shop).RenewAt)
	c.expectPlan(acme.Facts{}, nil)

	c.advanceTo(c.row(shop).Current.NotAfter)
	c.expectPlan(acme.Facts{}, map[acme.Kind]int{acme.Prune: 1})
}

func TestRenewGivesUpOnlyAStuckOrder(t *testing.T) {
	c := registered(t)
	c.serve("web", shop)
	c.recordOrder(shop)

	for _, isStuck := range []bool{false, true} {
		c.Must(fsm.RecordCertificateFailure{Fence: c.fence(shop), Failure: fsm.CertificateFailure{Code: fsm.FailureTimeout}})
		c.Must(fsm.RenewCertificate{Host: shop})
		if order := c.row(shop).Order; (order == nil) != isStuck {
			t.Errorf("stuck: %t, order: %+v", isStuck, order)
		}
		c.advanceTo(c.Now().Add(time.Hour))
	}
}

// TestHostsBeyondTheLimitAreRefused proves that the plan never has to leave out a host for good.
func TestHostsBeyondTheLimitAreRefused(t *testing.T) {
	c := newCluster(t, "c", nil)
	var hosts []string
	for k := range fsm.MaxCertificates {
		hosts = append(hosts, fmt.Sprintf("h%d.%s.com", k, strings.Repeat("x", 1+k%60))) // other lengths compare faster
	}
	for some := range slices.Chunk(hosts, 64) {
		name, _, _ := strings.Cut(some[0], ".")
		c.serve(name, some...)
	}

	first, _ := c.State().Groups.Get("h0")
	group := fsm.Group{Name: "api", Template: first.Template, MaxSize: 1, Service: &fsm.Service{Hosts: []string{shop}, PathPrefix: "/api", HTTPS: &fsm.HTTPS{}}}
	if _, err := c.Propose(t.Context(), fsm.PutGroup{Group: group}); err == nil || !strings.Contains(err.Error(), "would make 10001 hosts") {
		t.Errorf("one more host: %v", err)
	}

	group.Service.Hosts = hosts[:1]
	c.Must(fsm.PutGroup{Group: group})
}
