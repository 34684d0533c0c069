package acme_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const shop = "shop.example.com"

// TestLeaderStoppedAtEachStep stops the first leader before and after each of its commands, and after each request
// that the CA has carried out, whose response is then lost.
func TestLeaderStoppedAtEachStep(t *testing.T) {
	ca := newPebble(t)

	for step := int64(1); ; step++ {
		host := fmt.Sprintf("step%d.example.com", step)
		c := newCluster(t, "c", ca)
		c.configure(ca.settings())
		c.serve("web", host)
		accountsBefore := ca.count(pathNewAccount, "termsOfServiceAgreed")

		first, kill := context.WithCancel(t.Context())
		var steps atomic.Int64
		c.onPropose = func() {
			if steps.Add(1) == step {
				kill()
			}
		}
		ca.inject(func(w http.ResponseWriter, r *http.Request, _ request, next http.Handler) bool {
			next.ServeHTTP(w, r) // the response is sent on return
			c.onPropose()
			return true
		})

		stop := c.lead(first)
		c.holds(first, func() bool { return c.row(host).Current != nil })
		stop()
		wasKilled := steps.Load() >= step
		wasCommitted := c.row(host).Order != nil || c.row(host).Current != nil
		wantOrders := ca.orders(host)
		if !wasCommitted {
			wantOrders++
		}

		stop = c.start()
		c.certificate(host, nil)
		stop()
		kill()

		c.expectOrders(host, min(wantOrders, 2))
		if n := ca.count(pathNewAccount, "termsOfServiceAgreed") - accountsBefore; n != 1 {
			t.Errorf("step %d: %d accounts were registered", step, n)
		}
		if !wasKilled {
			if step < 18 {
				t.Errorf("an order took only %d steps", step)
			}
			return
		}
	}
}

func TestManyHostsLoseAtMostOneOrderPerStop(t *testing.T) {
	const hosts, stops = 30, 3
	c := configured(t)
	for k := range hosts {
		c.serve(fmt.Sprint("g", k), fmt.Sprintf("h%d.example.com", k))
	}

	for range stops {
		ctx, kill := context.WithCancel(t.Context())
		var orders atomic.Int64
		c.ca.inject(func(_ http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
			if seen.path == pathNewOrder && orders.Add(1) == 6 {
				kill()
			}
			return false
		})

		stop := c.lead(ctx)
		c.holds(ctx, func() bool { return false })
		stop()
		kill()
	}

	c.start()
	for k := range hosts {
		c.certificate(fmt.Sprintf("h%d.example.com", k), nil)
	}
	if n := c.ca.count(pathNewOrder, ""); n > hosts+stops {
		t.Errorf("%d orders for %d hosts and %d stops", n, hosts, stops)
	}
}

func TestWrongDNSFailsOnlyItsHost(t *testing.T) {
	tier.RequireLoopbackRange(t)
	c := configured(t)
	c.serve("web", "closed.example.com", "elsewhere.example.com", shop)
	stop := c.start()

	c.certificate(shop, nil)
	closed := c.failure("closed.example.com", "connection")
	elsewhere := c.failure("elsewhere.example.com", "unauthorized")
	stop()

	if !strings.Contains(closed.Reason, "closed.example.com") {
		t.Errorf("%+v", closed)
	}
	if elsewhere.Remedy == "" || !elsewhere.RetryAt.After(elsewhere.At) {
		t.Errorf("%+v", elsewhere)
	}
	if c.account().Failure != nil {
		t.Errorf("the account backs off: %+v", c.account().Failure)
	}
}

func TestOtherChallengeFollowsFailedValidation(t *testing.T) {
	const host = "only443.example.com"
	c := configured(t)
	c.serve("web", host)
	c.start()

	c.advanceTo(c.failure(host, "unauthorized").RetryAt)
	first := c.certificate(host, nil)
	c.Must(fsm.RenewCertificate{Host: host})
	c.certificate(host, first)

	c.expectOrders(host, 3) // the renewal does not try port 80 again
}

func TestFailedValidationsStayWithinTheLimitAcrossLeaders(t *testing.T) {
	const host = "elsewhere.example.com"
	c := configured(t)
	c.serve("web", host)
	end := c.Now().Add(time.Hour)

	for n := 1; c.Now().Before(end) && n < 7; n++ {
		stop := c.start()
		c.until("another failure", func() bool { return c.row(host).FailedOrders >= n })
		stop()
		c.advanceTo(c.row(host).Failure.RetryAt)
	}

	c.expectOrders(host, 4)
}

func TestFrozenNodeDoesNotStopAnOrder(t *testing.T) {
	c := configured(t)
	c.frozen = true
	c.timing.Nodes = 20 * time.Millisecond
	c.serve("web", shop)
	c.onPropose = func() { // the other node is never late, however slow the machine is
		if order := c.row(shop).Order; order != nil && order.Challenge != nil {
			c.ca.challenges.Store(shop, *order.Challenge)
		}
	}
	c.start()

	c.certificate(shop, nil)
}

func TestRateLimitHoldsOnlyItsHostUntilRetryAfter(t *testing.T) {
	const limited = "limited.example.com"
	c := configured(t)
	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
		if !strings.Contains(seen.payload, limited) {
			return false
		}
		w.Header().Set("Retry-After", "7200")
		return problem(w, http.StatusTooManyRequests, "rateLimited", "too many\x1b[2J\ncertificates\u202e "+strings.Repeat("x", 5000))
	})
	c.serve("limited", limited)
	c.start()

	failure := c.failure(limited, "rateLimited")
	if !strings.HasPrefix(failure.Reason, "too many [2J certificates xx") || len([]rune(failure.Reason)) > fsm.MaxFailureText {
		t.Errorf("reason %q", failure.Reason)
	}
	if failure.RetryAt.Sub(failure.At) < time.Hour {
		t.Errorf("%+v", failure)
	}

	c.ca.inject(nil)
	c.Must(fsm.RenewCertificate{Host: limited})
	c.serve("web", shop)
	c.certificate(shop, nil)
	c.expectOrders(limited, 1)

	c.advanceTo(failure.RetryAt)
	c.certificate(limited, nil)
}

func TestOutageResumesTheSameOrder(t *testing.T) {
	c := configured(t)
	var badNonces atomic.Int64
	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
		if !strings.HasPrefix(seen.path, pathFinalize) {
			return false
		}
		if badNonces.Add(1) == 1 {
			return problem(w, http.StatusBadRequest, "badNonce", "stale")
		}
		return problem(w, http.StatusServiceUnavailable, "serverInternal", "down for maintenance")
	})
	c.serve("web", shop)
	c.start()

	failure := c.failure(shop, "serverInternal")
	c.ca.inject(nil)
	c.advanceTo(failure.RetryAt)

	c.certificate(shop, nil)
	c.expectOrders(shop, 1)
}

func TestHangingRequestDoesNotHoldUpOtherHosts(t *testing.T) {
	c := configured(t)
	c.timing.Turn = 10 * time.Millisecond
	hanging := make(chan struct{}, 1)
	c.ca.inject(func(_ http.ResponseWriter, r *http.Request, seen request, _ http.Handler) bool {
		if !strings.Contains(seen.payload, "slow.example.com") {
			return false
		}
		hanging <- struct{}{}
		<-r.Context().Done()
		return true
	})
	c.serve("slow", "slow.example.com")
	stop := c.start()
	<-hanging

	c.serve("web", shop)
	c.certificate(shop, nil)
	if failure := c.row("slow.example.com").Failure; failure != nil {
		t.Errorf("the other host waited for this: %+v", failure)
	}
	stop()

	c.ca.inject(func(_ http.ResponseWriter, r *http.Request, _ request, _ http.Handler) bool {
		<-r.Context().Done()
		return true
	})
	c.timing.Task = 20 * time.Millisecond
	c.start()
	c.failure("slow.example.com", fsm.FailureTimeout)
}

func TestCertificateForAnotherKeyIsRefused(t *testing.T) {
	c := configured(t)
	c.serve("web", shop)
	c.start()
	first := c.certificate(shop, nil)

	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
		if !strings.HasPrefix(seen.path, pathCertificate) {
			return false
		}
		w.Header().Set("Content-Type", "application/pem-certificate-chain")
		_, _ = fmt.Fprint(w, first.Chain)
		return true
	})
	c.Must(fsm.RenewCertificate{Host: shop})

	if failure := c.failure(shop, fsm.FailureBadResponse); !strings.Contains(failure.Reason, "does not match") {
		t.Errorf("%+v", failure)
	}
	if c.row(shop).Current != first {
		t.Error("the last good certificate is gone")
	}
}

func TestShortLivedCertificateIsRenewedInTime(t *testing.T) {
	c := configured(t)
	c.ca.lifeSeconds = 600
	c.ca.reset(t)
	c.serve("web", shop)
	c.start()
	first := c.certificate(shop, nil)

	renewAt := c.row(shop).RenewAt
	if left := first.NotAfter.Sub(renewAt); left < 150*time.Second || left > 400*time.Second {
		t.Errorf("renews with %s left", left)
	}

	c.advanceTo(renewAt)
	second := c.certificate(shop, first)
	if n := c.ca.count(pathNewOrder, `"replaces"`); n != 1 {
		t.Errorf("%d orders name the certificate that they replace", n)
	}
	if string(second.Key.Data) == string(first.Key.Data) {
		t.Error("the key was used again")
	}
}

func TestRenewalInformationMovesTheRenewal(t *testing.T) {
	c := configured(t)
	c.serve("web", shop)
	c.start()
	first := c.certificate(shop, nil)

	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
		switch {
		case strings.HasPrefix(seen.path, pathRenewalInfo):
			w.Header().Set("Content-Type", "application/json")
			_, _ = fmt.Fprint(w, `{"suggestedWindow":{"start":"2020-01-01T00:00:00Z","end":"2020-01-02T00:00:00Z"}}`)
			return true
		case strings.Contains(seen.payload, `"replaces"`):
			return problem(w, http.StatusConflict, "alreadyReplaced", "it has a replacement order")
		}
		return false
	})
	c.advanceTo(c.Now().Add(7 * time.Hour))

	second := c.certificate(shop, first)
	if rest := c.row(shop).RenewAt.Sub(second.ObtainedAt); rest < time.Hour {
		t.Errorf("a window in the past renews again after %s", rest)
	}
}

func TestCAWithoutRenewalInformation(t *testing.T) {
	c := configured(t)
	c.ca.inject(func(w http.ResponseWriter, r *http.Request, seen request, next http.Handler) bool {
		if seen.path != "/plain" {
			return false
		}
		directory := httptest.NewRecorder()
		r.URL.Path = "/dir"
		next.ServeHTTP(directory, r)
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprint(w, strings.Replace(directory.Body.String(), `"renewalInfo"`, `"other"`, 1))
		return true
	})
	settings := c.ca.settings()
	settings.Directory = c.ca.server.URL + "/plain"
	c.configure(settings)
	c.serve("web", shop)
	c.start()

	first := c.certificate(shop, nil)
	if left, life := first.NotAfter.Sub(c.row(shop).RenewAt), first.NotAfter.Sub(first.NotBefore); left != life/3 {
		t.Errorf("renews with %s of %s left", left, life)
	}

	c.advanceTo(c.row(shop).RenewAt)
	c.certificate(shop, first)
	if c.ca.count(pathNewOrder, `"replaces"`) > 0 {
		t.Error("an order has a field that the CA does not know")
	}
}

func TestSlowClockCostsNoSecondCertificate(t *testing.T) {
	c := newClusterAhead(t, "c", newPebble(t), -2*time.Hour)
	c.configure(c.ca.settings())
	c.serve("web", shop)
	c.start()

	if failure := c.failure(shop, fsm.FailureBadResponse); !strings.Contains(failure.Remedy, "clock") {
		t.Errorf("%+v", failure)
	}

	c.advanceTo(time.Now())
	c.certificate(shop, nil)
	c.expectOrders(shop, 1)
}

func TestLateCertificateCostsNoSecondOne(t *testing.T) {
	c := configured(t)
	var downloads atomic.Int64
	c.ca.inject(func(w http.ResponseWriter, _ *http.Request, seen request, _ http.Handler) bool {
		return strings.HasPrefix(seen.path, pathCertificate) && downloads.Add(1) == 1 && problem(w, http.StatusNotFound, "malformed", "Certificate not found")
	})
	c.serve("web", shop)
	c.start()

	c.until("a download", func() bool { return c.row(shop).Failure != nil || c.row(shop).Current != nil })
	c.advanceTo(c.Now().Add(time.Minute))
	c.certificate(shop, nil)
	c.expectOrders(shop, 1)
}

func TestChallengeThatIsBeingValidatedIsNoFailure(t *testing.T) {
	c := configured(t)
	c.ca.inject(func(w http.ResponseWriter, r *http.Request, seen request, next http.Handler) bool {
		if !strings.HasPrefix(seen.path, pathChallenge) {
			return false
		}
		next.ServeHTTP(httptest.NewRecorder(), r)
		return problem(w, http.StatusConflict, "conflict", "Authorization is already being validated")
	})
	c.serve("web", shop)
	c.start()

	c.until("a result", func() bool { return c.row(shop).Failure != nil || c.row(shop).Current != nil })
	if failure := c.row(shop).Failure; failure != nil {
		t.Errorf("%+v", failure)
	}
}
