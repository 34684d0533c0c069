package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

// A variable secret holds the whole value of one variable of one template, and belongs to that template. Its name is its
// only mark, so restores and exports need nothing else. The name ends in two dashes and a hash of the template and the variable.
//
// A token with patterns reaches it through that template and in no other way, whatever the patterns say of its name. So a
// token for exactly "shop-db" has the secrets of shop-db. One for "shop-db-*" can neither read them nor create them in advance.

const (
	variableSecretMark = "--"
	// variableHashDigits is large enough that nobody finds a variable whose secret has the name of another template's.
	variableHashDigits = 20
)

// VariableSecretName returns the name of the secret that holds a variable of a template.
func VariableSecretName(template, variable string) string {
	sum := sha256.Sum256([]byte(template + "\x00" + variable))
	end := variableSecretMark + hex.EncodeToString(sum[:])[:variableHashDigits]

	readable := Slug(template + "-" + variable)
	return readable[:min(len(readable), maxName-len(end))] + end
}

func isVariableSecretName(name string) bool {
	hashAt := len(name) - variableHashDigits
	return hashAt > 0 && strings.HasSuffix(name[:hashAt], variableSecretMark) && strings.Trim(name[hashAt:], "0123456789abcdef") == ""
}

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

// ownSecrets lists the secrets that belong to any stored version of a template.
func (s *State) ownSecrets(newest *Template) (names []string) {
	versions := []*Template{newest}
	for _, t := range s.TemplateVersions.Prefix(newest.Name + "/") {
		versions = append(versions, t)
	}

	for _, t := range versions {
		names = append(names, slices.DeleteFunc(t.secretNames(), func(name string) bool { return !t.OwnsSecret(name) })...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// deleteUnusedSecrets deletes those of some secrets that nothing uses.
func (tx *Tx) deleteUnusedSecrets(names []string) {
	if tx.Level() < LevelDefaults {
		return
	}
	for _, name := range names {
		_, _ = DeleteSecret{Secret: name}.Apply(tx) // a refusal changes nothing
	}
}
