package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// AppliedSecret is a new or changed value of a secret in an [ApplyDescriptions].
type AppliedSecret struct {
	Put PutSecret `json:"put"`
	// Digest is a keyed hash of the value. The plan's hash covers it instead of the ciphertext, which differs each time.
	Digest string `json:"digest,omitempty"`
}

// FieldSecretValue is the field that differs in the [PlanItem] of a changed secret.
const FieldSecretValue = "value"

// storeSecrets stores the command's secrets, and returns their items. It precedes the other writes, so that the old
// values are held for a rollback, and a group's new version supersedes its restart.
func (c ApplyDescriptions) storeSecrets(tx *Tx) (items []PlanItem, _ error) {
	if err := CheckApplied(len(c.Secrets)); err != nil {
		return nil, err
	}

	for _, secret := range c.Secrets {
		name := secret.Put.Secret
		item := PlanItem{Ref: Ref{KindSecret, name}, Result: PlanCreated, facts: []any{secret.Digest}}
		if err := c.CheckMaySetSecret(tx.State, tx.caller, name); err != nil {
			return nil, locate(err, item.Ref)
		}

		for _, put := range c.Templates {
			if variable := put.Template.variableOf(name); variable != "" {
				item.say("holds the variable %s of template %s", variable, put.Template.Name)
			}
		}
		if old, exists := tx.Secrets.Get(name); exists {
			item.explainNewValue(tx.State, old)
		}

		if _, err := secret.Put.Apply(tx); err != nil {
			return nil, locate(err, item.Ref)
		}
		items = append(items, item)
	}
	return items, nil
}

func (i *PlanItem) explainNewValue(s *State, old *Secret) {
	i.Result, i.Changes = PlanChanged, []Difference{{Field: FieldSecretValue}}
	i.facts = append(i.facts, old.Version, old.UpdatedAt)

	i.say("overwrites the value that %s set at %s", cmp.Or(old.UpdatedBy, "an admin"), old.UpdatedAt.UTC().Format(time.RFC3339))
	for _, name := range s.UsersOfSecret(old.Name) {
		if g, _ := s.Groups.Get(name); !g.Deleting && !s.HasCompleted(g) {
			i.say("replaces the instances of group %s", name)
		}
	}
}

// CheckMaySetSecret returns an error unless a token may give a secret a value in this command; nil is the cluster itself.
// Any token but an admin's is judged as a deployer's, so the caller must check the role. A deployer may set only a secret that
// it could read anyway, and whose users it could change anyway.
func (c ApplyDescriptions) CheckMaySetSecret(s *State, caller *Token, name string) error {
	if caller == nil || (caller.Role == RoleAdmin && s.CheckReach(caller, Ref{KindSecret, name}) == nil) {
		return nil
	}

	isGiven := slices.ContainsFunc(c.Templates, func(put PutTemplate) bool {
		return put.Template.givesSecret(name) && s.checkReachesSecret(caller, &put.Template, name) == nil
	})
	reason := "it is outside the token's scope, or no applied template gives it to its instances"
	if isGiven {
		reason = s.whySecretIsProtected(caller, name)
	}
	if reason == "" {
		return nil
	}
	return Errorf(Forbidden, KindSecret, short(name), "can be set only by an admin, because %s", reason).
		WithHint("with an admin's token: paceline secret set %s < FILE", short(name))
}

// whySecretIsProtected names a use of a secret that a deployer's token must not affect, or returns "".
func (s *State) whySecretIsProtected(caller *Token, name string) string {
	switch {
	case len(s.NotifiersOfSecret(name)) > 0:
		return "a notifier uses it"
	case s.checkNotBackupSecret(name, "set") != nil:
		return "a backup schedule uses it"
	case len(s.CertificateUsers(name)) > 0:
		return "it holds a certificate"
	case len(s.PasswordUsers(name)) > 0:
		return "it holds the passwords of a service"
	}

	// Earlier versions count, because a rollback launches them.
	for _, templates := range []*Table[Template]{&s.Templates, &s.TemplateVersions} {
		for row := range table.Of(templates).Containing(`:"` + name + `"`) {
			switch t := row.(*Template); {
			case t.RegistrySecret == name:
				return "it holds the login of a registry"
			case t.givesSecret(name) && s.CheckReach(caller, Ref{KindTemplate, t.Name}) != nil:
				return "template " + t.Name + " uses it"
			}
		}
	}

	for _, group := range s.UsersOfSecret(name) {
		if s.CheckReach(caller, Ref{KindGroup, group}) != nil {
			return "group " + group + " uses it"
		}
	}
	return ""
}
