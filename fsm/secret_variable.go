package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// A variable secret holds the whole value of one variable of one template, and belongs to that template. Its name is its
// only mark, so restores and exports need nothing else. The name ends in two dashes, a hash of the template, and a hash of the variable.
//
// A token with patterns reaches it through that template and in no other way, whatever the patterns say of its name. So a
// token for exactly "shop-db" has the secrets of shop-db. One for "shop-db-*" can neither read them nor create them in advance.

const (
	variableSecretMark = "--"
	// templateHashDigits is large enough that nobody finds a template name with the hash of another.
	templateHashDigits = 20
	// variableHashDigits separates a template's variables whose names differ only in case or after the readable part.
	variableHashDigits = 6
)

// VariableSecretName returns the name of the secret that holds a variable of a template.
func VariableSecretName(template, variable string) string {
	end := variableSecretMark + hexHash(template)[:templateHashDigits] + hexHash(variable)[:variableHashDigits]

	readable := Slug(template + "-" + variable)
	return readable[:min(len(readable), maxName-len(end))] + end
}

func hexHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// ownerHashOf returns the hash of the template in the name of a variable secret, or "" for any other name.
func ownerHashOf(secret string) string {
	at := len(secret) - templateHashDigits - variableHashDigits
	if at <= 0 || !strings.HasSuffix(secret[:at], variableSecretMark) || strings.Trim(secret[at:], "0123456789abcdef") != "" {
		return ""
	}
	return secret[at : at+templateHashDigits]
}

func isVariableSecretName(name string) bool { return ownerHashOf(name) != "" }

// HasSecretVariable reports whether the template gets a variable from a secret that belongs to it.
func (t *Template) HasSecretVariable(variable string) bool {
	use, exists := t.Secrets[variable]
	return exists && !use.InFile() && use.Secret == VariableSecretName(t.Name, variable)
}

// OwnsSecret reports whether a secret holds one of the template's variables, and belongs to it.
func (t *Template) OwnsSecret(name string) bool { return t.variableOf(name) != "" }

// variableOf returns the variable that a secret of the template's own holds, or "".
func (t *Template) variableOf(secret string) string {
	for _, variable := range sortedKeys(t.Secrets) {
		if t.Secrets[variable].Secret == secret && t.HasSecretVariable(variable) {
			return variable
		}
	}
	return ""
}

// checkReachesSecret is [State.CheckReach] for a secret that a template uses.
func (s *State) checkReachesSecret(caller *Token, t *Template, name string) error {
	if s.Level() >= LevelDefaults && t.OwnsSecret(name) {
		return s.CheckReach(caller, Ref{KindTemplate, t.Name})
	}
	return s.CheckReach(caller, Ref{KindSecret, name})
}

// deleteVariableSecrets deletes the secrets of a deleted template, unless something else uses them. It finds them by their
// names, because the versions that used them may be gone already.
func (tx *Tx) deleteVariableSecrets(template string) {
	if tx.Level() < LevelDefaults {
		return
	}

	owner := hexHash(template)[:templateHashDigits]
	var names []string
	for name := range tx.Secrets.All() {
		if ownerHashOf(name) == owner {
			names = append(names, name)
		}
	}

	for _, name := range names {
		_, _ = DeleteSecret{Secret: name}.Apply(tx) // a refusal changes nothing
	}
}
