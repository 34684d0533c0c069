package httpapi_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

// vaultWithKey has digests that depend on a key.
type vaultWithKey struct {
	unsealed
	key string
}

func (v vaultWithKey) DigestSecret(ctx context.Context, name string, value []byte) (string, error) {
	return v.unsealed.DigestSecret(ctx, v.key+name, value)
}

// newWithVault returns the API of a secured cluster that stores secrets.
func newWithVault(t *testing.T, key string) *api {
	a := newAPI(t, func(c *httpapi.Config) { c.Secrets, c.TokenFile = vaultWithKey{key: key}, tokenFile(t, goodTokens) })
	a.cluster.Must(cookieKey(1), fsm.CloseCluster{Key: make([]byte, 32)})
	return a
}

// fingerprintOf sends a write to a new cluster with a key, and returns the fingerprint that the state keeps.
func fingerprintOf(t *testing.T, key, method, path, body string) (fingerprint uint64) {
	a := newWithVault(t, key)
	a.mustWrite(method, path, body, asAdmin, "Idempotency-Key: once")

	for _, r := range a.cluster.State().Requests.All() {
		fingerprint = max(fingerprint, r.Fingerprint)
	}
	if fingerprint == 0 {
		t.Fatal("no request has a fingerprint")
	}
	return fingerprint
}

func TestASecretCannotBeGuessedFromItsFingerprint(t *testing.T) {
	const path = "/v1/secrets/db"
	if fingerprintOf(t, "a", "PUT", path, "hunter22") == fingerprintOf(t, "b", "PUT", path, "hunter22") {
		t.Error("the fingerprint does not depend on the cluster's key")
	}

	a := newWithVault(t, "a")
	a.mustWrite("PUT", path, "hunter22", asAdmin, "Idempotency-Key: once")
	if w := a.do("PUT", path, "hunter23", asAdmin, "Idempotency-Key: once"); w.Code == http.StatusOK {
		t.Error("another value passes as a repetition")
	}
}
