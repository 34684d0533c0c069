package fsm

import (
	"slices"
	"strings"
	"time"
)

// Secret is a value that is provided only to instances whose template references it.
type Secret struct {
	Name string `json:"name"`
	// Version increases with each new value.
	Version int `json:"version"`
	// Key identifies the key that the value is encrypted with. Neither it nor the value is ever returned.
	Key string `json:"key,omitempty"`
	// Sealed is the value, encrypted.
	Sealed []byte `json:"sealed,omitempty"`
	// UpdatedBy identifies who last set the value.
	UpdatedBy string    `json:"updatedBy,omitempty"`
	UpdatedAt time.Time `json:"updatedAt"`
	Revision  uint64    `json:"revision"`
}

const (
	maxSecrets = 10_000
	// MaxSecret is the longest value of a secret in bytes.
	MaxSecret = 64 << 10
	// maxSealed leaves room for what sealing adds.
	maxSealed          = MaxSecret + 256
	maxTemplateSecrets = 64
)

var secretTable = tableSpec[Secret]{
	Name: TableSecrets, Noun: "secret", Key: func(s *Secret) string { return s.Name },
}

var secretKind = declare(kindSpec[Secret]{
	name: KindSecret, path: "/v1/secrets/{secret}", role: RoleAdmin,
	table:    &secretTable,
	rows:     func(s *State) *Table[Secret] { return &s.Secrets },
	commands: []commandEntry{entry[PutSecret](), entry[DeleteSecret]()},
})

func (s *Secret) revision() *uint64 { return &s.Revision }

// SecretUse specifies how a secret is provided to an instance.
type SecretUse struct {
	// Secret is the name of the secret.
	Secret string `json:"secret"`
	// As is "env", the default, or "file": a file that only the instance can read, in the
	// directory that $PACELINE_SECRETS names.
	As string `json:"as,omitempty"`
	// Path is where a container also finds the file, such as /run/secrets/password.
	Path string `json:"path,omitempty"`
}

// How an instance gets a secret.
const (
	SecretAsVariable = "env"
	SecretAsFile     = "file"
)

// InFile reports whether the secret is a file.
func (u SecretUse) InFile() bool { return u.As == SecretAsFile }

// secrets checks which secrets a template uses, and under which names.
func (f *fieldErrors) secrets(field string, uses map[string]SecretUse, env map[string]string, rules environmentRules) {
	f.check(len(uses) <= maxTemplateSecrets, field, "has more than %d entries", maxTemplateSecrets)
	for _, as := range sortedKeys(uses) {
		at, u := field+"."+as, uses[as]
		f.check(ValidName(u.Secret), at+".secret", "must be the name of a secret")
		switch u.As {
		case "", SecretAsVariable:
			f.check(rules.names.MatchString(as), at, "is not a name of an environment variable; a file needs `as: file`")
		case SecretAsFile:
			f.check(fileName(as), at, "must be a file's name of at most 64 letters, digits, dots, dashes and underscores")
		default:
			f.add(at+".as", "must be %q or %q", SecretAsVariable, SecretAsFile)
		}
		f.check(rules.loadersAreSafe || len(Loaders(map[string]string{as: ""})) == 0, at, "makes programs load code, and cannot be a secret")
		if _, twice := env[as]; twice {
			f.add(at, "is in the environment as well")
		}
	}
}

func fileName(s string) bool {
	return s != "" && len(s) <= 64 && s[0] != '.' && !strings.ContainsFunc(s, func(r rune) bool {
		return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", r)
	})
}

// secretsExist refuses a template whose secrets are missing, or are out of reach for who
// writes it.
func (tx *Tx) secretsExist(t *Template) error {
	if t.CopyOf != "" { // below LevelApplications, mayTouch lets a pattern match the name of a copy
		if err := tx.mayTouch("group", ""); err != nil {
			return err
		}
	}

	for _, name := range t.secretNames() {
		if err := tx.checkReachesSecret(tx.caller, t, name); err != nil {
			return err
		}
		if !tx.Secrets.Has(name) {
			return errNoSecret(name, t)
		}
		if err := tx.checkNotNotifierSecret(name); err != nil {
			return err
		}
		if err := tx.checkNotBackupSecret(name, "used by a template"); err != nil {
			return err
		}
		if err := tx.checkNotCertificateSecret(name, "template"); err != nil {
			return err
		}
	}
	return nil
}

func errNoSecret(name string, t *Template) error {
	return Errorf(NotFound, "secret", name, "does not exist; template %q cannot use it", t.Name).
		WithHint("set it first: paceline secret set %s < FILE", name)
}

// secretNames lists the secrets that a template needs: those of its instances, then its registry's.
func (t *Template) secretNames() (names []string) {
	for _, as := range sortedKeys(t.Secrets) {
		names = append(names, t.Secrets[as].Secret)
	}
	if t.RegistrySecret != "" {
		names = append(names, t.RegistrySecret)
	}
	return names
}

func (t *Template) usesSecret(name string) bool { return slices.Contains(t.secretNames(), name) }

// givesSecret reports whether the template's instances get a secret. They do not get the registry's.
func (t *Template) givesSecret(name string) bool {
	for _, as := range sortedKeys(t.Secrets) {
		if t.Secrets[as].Secret == name {
			return true
		}
	}
	return false
}

func (s *State) releaseGives(r Release, secret string) bool {
	t, err := s.TemplateAt(r.Template, r.Version)
	return err == nil && t.givesSecret(secret)
}

// UsersOfSecret lists the groups whose instances get a secret, or would after a rollback.
func (s *State) UsersOfSecret(name string) (groups []string) {
	return s.groupsLaunching(func(t *Template) bool { return t.givesSecret(name) })
}

// groupsLaunching lists the groups that launch a matching template, or would after a rollback.
func (s *State) groupsLaunching(matches func(*Template) bool) (groups []string) {
	launches := func(r Release) bool {
		t, err := s.TemplateAt(r.Template, r.Version)
		return err == nil && matches(t)
	}

	for group, g := range s.Groups.All() {
		r := s.ActiveRollout(group)
		if launches(g.Release()) || (r != nil && launches(r.From)) {
			groups = append(groups, group)
		}
	}
	return groups
}

// newestSecret returns the revision of the newest secret of a group's template.
func (s *State) newestSecret(g *Group) (revision uint64) {
	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil {
		return 0
	}
	for _, as := range sortedKeys(t.Secrets) {
		if secret, has := s.Secrets.Get(t.Secrets[as].Secret); has {
			revision = max(revision, secret.Revision)
		}
	}
	return revision
}

// PutSecret gives a secret a value. It reaches each group that uses it by a [Rollout].
type PutSecret struct {
	Secret string `json:"secret"`
	Key    string `json:"key"`
	Sealed []byte `json:"sealed"`
}

// Name implements [Command].
func (PutSecret) Name() string { return "PutSecret" }

// Apply implements [Command]; its value is the [*Secret].
func (c PutSecret) Apply(tx *Tx) (any, error) {
	var f fieldErrors
	f.name("name", c.Secret)
	f.check(len(c.Sealed) > 0 && len(c.Sealed) <= maxSealed, "value", "must have 1 to %d bytes", MaxSecret)
	if err := f.err("secret", c.Secret); err != nil {
		return nil, err
	}
	return c.store(tx)
}

// store writes a secret whose name and size are checked.
func (c PutSecret) store(tx *Tx) (any, error) {
	if newest, closed := tx.NewestKey(); !closed || newest.DataKey != c.Key {
		return nil, Errorf(Unavailable, "secret", c.Secret, "was sealed with a key that has been renewed meanwhile").WithHint("retry")
	}
	old, exists := tx.Secrets.Get(c.Secret)
	if !exists && tx.Secrets.Len() >= maxSecrets {
		return nil, Errorf(TooLarge, "secrets", "", "are %d already, which is the most", maxSecrets)
	}
	s := &Secret{Name: c.Secret, Version: 1, Key: c.Key, Sealed: c.Sealed, UpdatedBy: tx.Meta.Actor, UpdatedAt: tx.Meta.Time}
	if tx.created = !exists; exists {
		s.Version = old.Version + 1
	}
	tx.put(&tx.State.Secrets, s)
	for _, name := range tx.UsersOfSecret(c.Secret) {
		g, _ := tx.Groups.Get(name)
		if tx.Level() < LevelDeployments {
			tx.edit(&tx.State.Groups, g, func(g *Group) { g.SecretsAt = s.Revision })
		} else if !g.Deleting {
			tx.rollOutSecret(g, c.Secret, old)
		}
		tx.record(name, Activity{Type: ActivitySecretChanged, Cause: "secret " + c.Secret + " has a new value"})
	}
	return s, nil
}

// heldSecret is an earlier value of a secret. A group's last good release keeps getting it
// until a rollout has succeeded with the new value.
type heldSecret struct {
	Group   string `json:"group"`
	Rollout int    `json:"rollout"`
	Secret  Secret `json:"secret"`
}

var heldSecretTable = tableSpec[heldSecret]{Name: "heldSecrets", Noun: "secret", Private: true, Key: (*heldSecret).key}

func (h *heldSecret) key() string { return RolloutKey(h.Group, h.Rollout) + "/" + h.Secret.Name }

// rollOutSecret brings a secret's new value to a group, and holds the old one, which may be
// nil, for the way back.
func (tx *Tx) rollOutSecret(g *Group, name string, old *Secret) {
	if tx.HasCompleted(g) { // nothing runs with the old value, and a rollout would repeat the work
		return
	}

	if back := tx.LastGood(g); old != nil && tx.releaseGives(back, name) {
		if h := (&heldSecret{g.Name, back.Rollout, *old}); !tx.heldSecrets.Has(h.key()) {
			tx.put(&tx.State.heldSecrets, h)
		}
	}
	if tx.releaseGives(g.Release(), name) {
		tx.restart(g, "secret "+name+" has a new value")
	}
}

// SecretFor returns the value of a secret that an instance is launched with.
func (s *State) SecretFor(i *Instance, name string) (*Secret, error) {
	if h, held := s.heldSecrets.Get(RolloutKey(i.Group, i.Rollout) + "/" + name); held {
		return &h.Secret, nil
	}
	return s.Secrets.Lookup(name)
}

// HeldSecrets lists the secrets of which a group uses an earlier value, because the rollout of
// the new one was taken back.
func (s *State) HeldSecrets(g *Group) (names []string) {
	for _, h := range s.heldSecrets.Prefix(RolloutKey(g.Name, g.Rollout) + "/") {
		names = append(names, h.Secret.Name)
	}
	return names
}

// DeleteSecret removes a secret that no template, service or notifier uses.
type DeleteSecret struct {
	Secret string `json:"secret"`
}

// Name implements [Command].
func (DeleteSecret) Name() string { return "DeleteSecret" }

// Apply implements [Command]; it has no value.
func (c DeleteSecret) Apply(tx *Tx) (any, error) {
	if _, err := tx.Secrets.Lookup(c.Secret); err != nil {
		return nil, err
	}
	if notifiers := tx.NotifiersOfSecret(c.Secret); len(notifiers) > 0 {
		return nil, Errorf(Conflict, "secret", c.Secret, "is used by notifier %s", strings.Join(notifiers, ", ")).
			WithHint("delete the notifier, or give it another secret, first")
	}
	if err := tx.checkNotBackupSecret(c.Secret, "deleted"); err != nil {
		return nil, err
	}
	if groups := tx.CertificateUsers(c.Secret); len(groups) > 0 {
		return nil, Errorf(Conflict, "secret", c.Secret, "holds the certificate of group %s", strings.Join(groups, ", ")).
			WithHint("give the service another certificate first: paceline group update %s --https-secret NAME", groups[0])
	}
	if groups := tx.PasswordUsers(c.Secret); len(groups) > 0 {
		return nil, Errorf(Conflict, "secret", c.Secret, "holds the passwords of group %s", strings.Join(groups, ", ")).
			WithHint("give the service of group %s another secret first, with --basic-auth", groups[0])
	}
	var users []string
	for _, group := range tx.groupsLaunching(func(t *Template) bool { return t.usesSecret(c.Secret) }) {
		users = append(users, "group "+group)
	}
	for name, t := range tx.Templates.All() {
		if t.usesSecret(c.Secret) {
			users = append(users, "template "+name)
		}
	}
	if len(users) > 0 {
		return nil, Errorf(Conflict, "secret", c.Secret, "is used by %s", strings.Join(users, ", ")).
			WithHint("update the templates without it, and the groups to their new versions")
	}
	tx.del(&tx.State.Secrets, c.Secret)
	return nil, nil
}
