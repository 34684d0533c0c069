package acme_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	pathAuthorization = "/authZ/"
	pathRollover      = "/rollover-account-key"
)

// keepsPending makes the CA show every authorization as pending, with its challenges as they are or as change leaves them.
func keepsPending(change func(challenge map[string]any)) fault {
	return func(w http.ResponseWriter, r *http.Request, seen request, next http.Handler) bool {
		if !strings.HasPrefix(seen.path, pathAuthorization) {
			return false
		}
		recorded := httptest.NewRecorder()
		next.ServeHTTP(recorded, r)

		var authz map[string]any
		_ = json.Unmarshal(recorded.Body.Bytes(), &authz) // Pebble has written it
		authz["status"] = "pending"
		challenges, _ := authz["challenges"].([]any)
		for _, c := range challenges {
			change(c.(map[string]any))
		}

		w.Header().Set("Replay-Nonce", recorded.Header().Get("Replay-Nonce"))
		w.Header().Set("Content-Type", "application/json")
		return json.NewEncoder(w).Encode(authz) == nil
	}
}

func TestErrorOnAPendingAuthorizationEndsTheOrder(t *testing.T) {
	for _, status := range []string{"invalid", "pending", "processing"} {
		t.Run(status, func(t *testing.T) {
			c := configured(t)
			c.ca.inject(keepsPending(func(challenge map[string]any) {
				if challenge["error"] != nil {
					challenge["status"] = status
				}
			}))

			const host = "only443.example.com"
			c.serve("web", host)
			c.start()
			failure := c.failure(host, "unauthorized")
			if row := c.row(host); row.FailedChallenge != fsm.ChallengeHTTP {
				t.Errorf("%+v", row)
			}

			c.ca.inject(nil)
			c.advanceTo(failure.RetryAt)
			c.certificate(host, nil)
		})
	}
}

func TestStuckValidationIsPolledPolitelyAndReplaced(t *testing.T) {
	c := configured(t)
	c.timing.Task = 250 * c.timing.Poll
	c.ca.inject(keepsPending(func(challenge map[string]any) { challenge["status"] = "processing" }))
	c.serve("web", shop)
	stop := c.start()

	c.until("a timeout of the validation", func() bool {
		failure := c.row(shop).Failure
		return failure != nil && strings.Contains(failure.Reason, "still validating")
	})
	stop()
	if polls, attempts := c.ca.count(pathAuthorization, ""), c.row(shop).Failure.Count+1; polls > 10*attempts {
		t.Errorf("%d polls in %d attempts", polls, attempts)
	}

	orders := c.ca.orders(shop)
	c.ca.inject(nil)
	c.timing.Task = 0
	c.Must(fsm.RenewCertificate{Host: shop})
	c.start()
	c.certificate(shop, nil)
	c.expectOrders(shop, orders+1)
}

// expose marks the account as `paceline cluster reset-access` does.
func (c *cluster) expose() {
	account := *c.account()
	account.Exposed = true
	c.Must(fsm.RecordACMEAccount{Term: c.term, Account: account}, fsm.RenewCertificate{Host: shop})
}

func TestExposedAccountKeyIsReplaced(t *testing.T) {
	for _, refusal := range []int{0, http.StatusNotImplemented, http.StatusBadRequest, http.StatusMethodNotAllowed} {
		canRollOver := refusal == 0
		c := configured(t)
		c.serve("web", shop)
		stop := c.start()
		first := c.certificate(shop, nil)
		stop()

		var isLost atomic.Bool
		c.ca.inject(func(w http.ResponseWriter, r *http.Request, seen request, next http.Handler) bool {
			switch {
			case seen.path != pathRollover:
				return false
			case refusal == http.StatusMethodNotAllowed: // from a proxy, without a problem document
				w.WriteHeader(refusal)
				return true
			case !canRollOver:
				return problem(w, refusal, "malformed", "no")
			case isLost.CompareAndSwap(false, true): // the CA has acted, but the leader does not learn it
				next.ServeHTTP(httptest.NewRecorder(), r)
			}
			return problem(w, http.StatusInternalServerError, "serverInternal", "lost")
		})

		before := c.account()
		c.expose()
		c.start()
		c.until("a new key", func() bool {
			if failure := c.account().Failure; failure != nil {
				c.advanceTo(failure.RetryAt)
			}
			return !c.account().Exposed
		})
		c.certificate(shop, first)

		after, deactivations := c.account(), c.ca.count(pathAccount, "deactivated")
		if after.Exposed || after.NextKey != nil || string(after.Key.Data) == string(before.Key.Data) {
			t.Errorf("rollover %t: %+v", canRollOver, after)
		}
		if (after.URL == before.URL) != canRollOver || (deactivations == 0) != canRollOver {
			t.Errorf("rollover %t: account %s became %s, with %d deactivations", canRollOver, before.URL, after.URL, deactivations)
		}
	}
}

func TestRenewalWithoutTheIntermediateKeepsIt(t *testing.T) {
	c := configured(t)
	c.serve("web", shop)
	c.start()
	first := c.certificate(shop, nil)

	const end = "-----END CERTIFICATE-----\n"
	c.ca.inject(func(w http.ResponseWriter, r *http.Request, seen request, next http.Handler) bool {
		if !strings.HasPrefix(seen.path, pathCertificate) {
			return false
		}
		recorded := httptest.NewRecorder()
		next.ServeHTTP(recorded, r)

		leaf, _, _ := strings.Cut(recorded.Body.String(), end)
		w.Header().Set("Replay-Nonce", recorded.Header().Get("Replay-Nonce"))
		w.Header().Set("Content-Type", recorded.Header().Get("Content-Type"))
		_, _ = w.Write([]byte(leaf + end))
		return true
	})
	c.Must(fsm.RenewCertificate{Host: shop})

	_, issuers, _ := strings.Cut(first.Chain, end)
	if second := c.certificate(shop, first); issuers == "" || !strings.HasSuffix(second.Chain, issuers) {
		t.Errorf("the renewed chain is:\n%s", second.Chain)
	}
}
