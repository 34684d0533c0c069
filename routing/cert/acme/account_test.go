package acme_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/cert/acme"
)

func TestExternalAccountBinding(t *testing.T) {
	c := configured(t)
	c.ca.requireEAB = true
	c.ca.reset(t)
	c.serve("web", shop)
	c.start()

	if failure := c.failure(shop, "externalAccountRequired"); !failure.Waiting || !strings.Contains(failure.Remedy, "--acme-eab-key-id") {
		t.Errorf("%+v", failure)
	}

	settings := c.ca.settings()
	settings.EABKeyID = eabKeyID
	settings.EABKey = &fsm.Sealed{Key: "c", Data: []byte(fsm.EABKeyName + ":" + eabKey + "\n")}
	c.configure(settings)
	c.certificate(shop, nil)
}

func TestUnusableCA(t *testing.T) {
	ca := newPebble(t)
	for code, change := range map[string]func(*fsm.ACMESettings){
		fsm.FailureUntrusted:   func(s *fsm.ACMESettings) { s.RootCAs = string(selfSigned(t, "other.test", 1).chain) },
		fsm.FailureBadSettings: func(s *fsm.ACMESettings) { s.RootCAs = "not PEM" },
		fsm.FailureUnreachable: func(s *fsm.ACMESettings) { s.Directory = strings.Replace(s.Directory, "127.0.0.1", "127.0.0.2", 1) },
		fsm.FailureBadResponse: func(s *fsm.ACMESettings) { s.Directory += "-typo" },
	} {
		t.Run(code, func(t *testing.T) {
			if code == fsm.FailureUnreachable {
				tier.RequireLoopbackRange(t)
			}

			c := newCluster(t, "c", ca)
			settings := ca.settings()
			change(&settings)
			c.configure(settings)
			c.serve("web", shop)
			c.start()

			if failure := c.failure(shop, code); failure.Remedy == "" || !failure.Waiting {
				t.Errorf("%+v", failure)
			}

			c.configure(ca.settings())
			c.certificate(shop, nil)
		})
	}
}

func TestChangedEmailKeepsTheAccount(t *testing.T) {
	c := configured(t)
	c.start()
	c.until("an account", func() bool { return c.account().URL != "" })
	url := c.account().URL

	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
		return strings.Contains(seen.payload, "refused@") && problem(w, http.StatusBadRequest, "invalidContact", "forbidden domain")
	})
	settings := c.ca.settings()
	settings.Email = "refused@example.com"
	c.configure(settings)
	c.accountFailure("invalidContact")
	c.serve("web", shop)
	c.certificate(shop, nil) // a refused address stops no order

	settings.Email = "new@example.com"
	c.configure(settings)
	c.until("the new address", func() bool { return c.account().Email == settings.Email })
	if c.account().URL != url || c.ca.count(pathAccount, "mailto:new@example.com") != 1 {
		t.Errorf("%+v", c.account())
	}
}

func TestForgottenAccountIsRegisteredAgain(t *testing.T) {
	c := configured(t)
	c.serve("web", shop)
	c.start()
	first := c.certificate(shop, nil)

	c.ca.reset(t)
	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool { // Pebble's own 500 takes retries
		return strings.Contains(seen.payload, `"replaces"`) && problem(w, http.StatusBadRequest, "malformed", "unknown certificate")
	})
	c.Must(fsm.RenewCertificate{Host: shop})

	c.certificate(shop, first)
}

func TestDeactivatedAccountIsReplaced(t *testing.T) {
	c := configured(t)
	c.start()
	c.until("an account", func() bool { return c.account().URL != "" })
	old := c.account()

	var isReplaced atomic.Bool
	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
		if string(c.account().Key.Data) != string(old.Key.Data) {
			isReplaced.Store(true)
		}
		return !isReplaced.Load() && seen.payload != "" && problem(w, http.StatusForbidden, "unauthorized", "account is deactivated")
	})
	c.serve("web", shop)

	c.advanceTo(c.failure(shop, "unauthorized").RetryAt)
	c.certificate(shop, nil)
	if c.account().URL == old.URL {
		t.Error("the account is the same")
	}
}

func TestChangedDirectoryReissues(t *testing.T) {
	c := configured(t)
	c.serve("web", shop)
	stop := c.start()
	first := c.certificate(shop, nil)
	stop()

	c.ca = newPebble(t)
	c.configure(c.ca.settings())
	c.start()

	if second := c.certificate(shop, first); second.Directory != c.ca.settings().Directory {
		t.Errorf("issued by %s", second.Directory)
	}
}

func TestAnotherClustersSnapshotOrdersOnlyAfterConfigure(t *testing.T) {
	production := configured(t)
	production.serve("web", shop)
	stop := production.start()
	first := production.certificate(shop, nil)
	stop()

	drill := newCluster(t, "drill", production.ca)
	drill.restore(production.State())
	before := drill.ca.count("", "")
	drill.start()

	drill.failure(shop, fsm.FailurePaused)
	if n := drill.ca.count("", "") - before; n > 0 {
		t.Errorf("%d requests while paused", n)
	}

	drill.configure(drill.ca.settings())
	drill.certificate(shop, first) // the restored key cannot be opened
}

func TestLoopbackTransportDialsNothingElse(t *testing.T) {
	var dialed []string
	transport := acme.LoopbackTransport(func(_ context.Context, _, addr string) (net.Conn, error) {
		dialed = append(dialed, addr)
		return nil, errors.New("a fake")
	})

	for _, addr := range []string{"ca.invalid:443", "127.0.0.1.invalid:443", "192.0.2.1:443", "0.0.0.0:443", ":443", "localhost:1", "[::1]:2", "127.0.0.9:3"} {
		_, _ = transport.DialContext(t.Context(), "tcp", addr)
	}

	if got := strings.Join(dialed, " "); got != "127.0.0.1:1 [::1]:2 127.0.0.9:3" {
		t.Errorf("dialed %s", got)
	}
	if transport.Proxy != nil || acme.InternetTransport().Proxy == nil {
		t.Error("only the real transport may use a proxy, and it must")
	}
}

func TestLoopHasNoDefaultTransport(t *testing.T) {
	if err := new(acme.Loop).Run(t.Context(), 1); err == nil {
		t.Error("it runs")
	}
}
