package agent

import (
	"crypto/rand"
	"maps"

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
