package source

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// newTurnSecret returns the secret that all children of a program check. It is not an instance's, because the relay holds
// turns while children and instances are replaced, and a replay may begin before there is an instance.
func newTurnSecret() string { return fsm.TurnSecret([]byte(rand.Text())) }

// checkTurns guards a relay with its instance's secret, which is empty without turns.
// A turn that passes gets the children's secret instead.
func checkTurns(secret, childSecret string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		given := r.Header.Get(durablekeys.TurnSecretHeader)
		mustMatch := secret != "" && r.Method == http.MethodPost
		if mustMatch && subtle.ConstantTimeCompare([]byte(given), []byte(secret)) != 1 {
			http.Error(w, "this port accepts only turns from the cluster's proxy", http.StatusForbidden)
			return
		}

		if given != "" && r.Method == http.MethodPost { // the proxy removes a client's copy
			r.Header.Set(durablekeys.TurnSecretHeader, childSecret)
		}
		next.ServeHTTP(w, r)
	})
}
