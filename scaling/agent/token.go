package agent

import (
	"crypto/rand"
	"maps"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// The variables in which programs look for a token of the API.
const (
	tokenVariable     = "PACELINE_TOKEN"
	tokenFileVariable = "PACELINE_TOKEN_FILE"
)

// makeToken makes the token with which the instance calls the API, unless its
// template brings one, and returns the hash that the state gets. A run and a copy get none.
func (w *worker) makeToken() (hash []byte) {
	env := w.template().Environment
	_, given := env[tokenVariable]
	_, inFile := env[tokenFileVariable]
	if given || inFile || w.once != nil || w.template().CopyOf != "" {
		return nil
	}
	var random [16]byte
	_, _ = rand.Read(random[:]) // never fails
	w.token, hash = fsm.NewInstanceToken(w.id, random)
	return hash
}

// withToken gives the instance its token, which nobody else gets.
func (w *worker) withToken(s driver.Spec) driver.Spec {
	if w.token != "" {
		env := map[string]string{tokenVariable: w.token}
		maps.Copy(env, s.Environment)
		s.Environment = env
	}
	return s
}

// withTurnSecret gives an instance with turns their secret, in place of any variable of that name.
//
// The secret comes from the state, as the proxies' does, and not from w.token, whose claim may have lost to an earlier one.
func (w *worker) withTurnSecret(s driver.Spec, row *fsm.Instance) driver.Spec {
	secret := w.agent.cfg.Cluster.State().TurnSecretOf(row)
	if secret == "" {
		return s
	}

	env := map[string]string{}
	maps.Copy(env, s.Environment)
	env[durablekeys.TurnSecretVariable] = secret
	s.Environment = env
	return s
}
