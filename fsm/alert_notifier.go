package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// Notifier posts the cluster's problems, and failed rollouts and runs, to a webhook. Notifiers require feature
// level 11.
type Notifier struct {
	Name string `json:"name"`
	// URLSecret is the name of the secret that holds the webhook's URL. No template may use that secret.
	URLSecret string `json:"urlSecret"`
	// Format is "json", the default, or "slack" for Slack-compatible incoming webhooks.
	Format string `json:"format,omitempty"`
	// MinSeverity is "warning", the default, or "problem" to leave warnings out.
	MinSeverity string `json:"minSeverity,omitempty"`
	// HeartbeatURLSecret is the name of a secret that holds a URL which the leader requests every minute.
	HeartbeatURLSecret string `json:"heartbeatUrlSecret,omitempty"`
	// ClusterName is what messages call this cluster, such as "production". They always include its ID.
	ClusterName string `json:"clusterName,omitempty"`
	// Paused stops messages and heartbeats. A notifier restored from another cluster's snapshot starts paused.
	Paused bool `json:"paused,omitempty"`
	// ClusterID is the ID of the cluster in which the notifier was last changed.
	ClusterID string    `json:"clusterId,omitempty"`
	CreatedAt time.Time `json:"createdAt,omitzero"`
	UpdatedAt time.Time `json:"updatedAt,omitzero"`
	Revision  uint64    `json:"revision,omitempty"`
}

// The formats of a [Notifier].
const (
	FormatJSON  = "json"
	FormatSlack = "slack"
)

// TableNotifiers is the name of [State.Notifiers] in a [Change].
const TableNotifiers = "notifiers"

const maxNotifiers = 10

var notifierTable = tableSpec[Notifier]{
	Name: TableNotifiers, Noun: "notifier", Key: func(n *Notifier) string { return n.Name },
}

var notifierKind = declare(kindSpec[Notifier]{
	name: KindNotifier, path: "/v1/notifiers/{notifier}", role: RoleAdmin, level: LevelOperations,
	status:   []string{"clusterId", "createdAt", "updatedAt", "revision"},
	table:    &notifierTable,
	rows:     func(s *State) *Table[Notifier] { return &s.Notifiers },
	commands: []commandEntry{entry[PutNotifier](), entry[DeleteNotifier]()},
	restore:  restoreRule{order: 1, merge: (*Tx).adoptRestoredNotifiers},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.Notifiers, func(p PutNotifier) string { return p.Notifier.Name })
	},
	deletion: func(name string) Command { return DeleteNotifier{Notifier: name} },
	explainDeletion: func(i *PlanItem, _ *State, n *Notifier) {
		i.facts = append(i.facts, n.CreatedAt)
		i.say("its messages and heartbeats stop, and undelivered events are dropped")
	},
})

func (n *Notifier) revision() *uint64 { return &n.Revision }

// Validate checks the fields that users set. Its error quotes none but the name, in case one is a URL.
func (n *Notifier) Validate() error {
	const notSecret = "must be the name of a secret that holds the URL, not the URL itself"

	var f fieldErrors
	f.name("name", n.Name)
	if n.URLSecret == "" {
		f.add("urlSecret", "is required")
	} else {
		f.check(ValidName(n.URLSecret), "urlSecret", notSecret)
		f.check(n.HeartbeatURLSecret != n.URLSecret, "heartbeatUrlSecret", "must differ from urlSecret")
	}
	f.check(n.HeartbeatURLSecret == "" || ValidName(n.HeartbeatURLSecret), "heartbeatUrlSecret", notSecret)
	f.check(n.Format == "" || n.Format == FormatJSON || n.Format == FormatSlack, "format", "must be %q or %q", FormatJSON, FormatSlack)
	f.check(n.MinSeverity == "" || validSeverity(n.MinSeverity), "minSeverity", "must be %q or %q", SeverityWarning, SeverityProblem)
	if n.ClusterName != "" {
		f.name("clusterName", n.ClusterName)
	}
	return f.err("notifier", short(n.Name))
}

// Secrets lists the names of the secrets that hold the notifier's URLs.
func (n *Notifier) Secrets() []string {
	if n.HeartbeatURLSecret == "" {
		return []string{n.URLSecret}
	}
	return []string{n.URLSecret, n.HeartbeatURLSecret}
}

// wants reports whether a notifier is sent the events of an alert. It is not told of its own failure.
func (n *Notifier) wants(a *Alert) bool {
	isOwnFailure := a.Code == CodeNotifierFailing && a.Name == n.Name
	isSevereEnough := a.Severity == SeverityProblem || n.MinSeverity == SeverityWarning
	return !n.Paused && !isOwnFailure && isSevereEnough
}

// NotifiersOfSecret lists the notifiers that read a URL from a secret.
func (s *State) NotifiersOfSecret(secret string) (names []string) {
	for name, n := range s.Notifiers.All() {
		if slices.Contains(n.Secrets(), secret) {
			names = append(names, name)
		}
	}
	return names
}

// checkNotNotifierSecret refuses a secret for instances if it holds a notifier's URL.
func (s *State) checkNotNotifierSecret(secret string) error {
	users := s.NotifiersOfSecret(secret)
	if len(users) == 0 {
		return nil
	}
	return Errorf(Conflict, "secret", secret, "holds a URL of notifier %s, so no template can use it", users[0]).
		WithHint("give the instances a secret of their own")
}

// checkURLSecret refuses a secret for a notifier if it is missing, or if an instance could be launched with it.
// Earlier versions of templates count, because a rollback launches them.
func (s *State) checkURLSecret(secret string) error {
	if !s.Secrets.Has(secret) {
		return Errorf(NotFound, "secret", secret, "does not exist").WithHint("store the URL in it first: paceline secret set %s", secret)
	}
	if err := s.checkNotCertificateSecret(secret, "notifier"); err != nil {
		return err
	}

	for _, templates := range []*Table[Template]{&s.Templates, &s.TemplateVersions} {
		for row := range table.Of(templates).Containing(`:"` + secret + `"`) {
			if t := row.(*Template); t.usesSecret(secret) {
				return Errorf(Conflict, "secret", secret, "is used by version %d of template %s, whose instances could read the URL", t.Version, t.Name).
					WithHint("store the URL in a secret of its own")
			}
		}
	}
	return nil
}

// requireAdmin refuses a change of a notifier by a token of another role.
func (tx *Tx) requireAdmin(notifier string) error {
	if tx.caller == nil || tx.caller.Role == RoleAdmin {
		return nil
	}
	return Errorf(Forbidden, "notifier", short(notifier), "requires role %s, but the token has role %s", RoleAdmin, tx.caller.Role)
}

// PutNotifier creates or replaces a notifier. The same description again changes nothing.
type PutNotifier struct {
	Notifier   Notifier `json:"notifier"`
	IfRevision *uint64  `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (PutNotifier) Name() string { return "PutNotifier" }

// Apply implements [Command]; its value is the [*Notifier].
func (c PutNotifier) Apply(tx *Tx) (any, error) {
	n := c.Notifier
	n.Format = cmp.Or(n.Format, FormatJSON)
	n.MinSeverity = cmp.Or(n.MinSeverity, SeverityWarning)
	n.ClusterID = tx.ClusterID()
	if err := cmp.Or(tx.requireAdmin(n.Name), n.Validate()); err != nil {
		return nil, err
	}

	old, exists := tx.Notifiers.Get(n.Name)
	if !exists {
		old = &Notifier{CreatedAt: tx.Meta.Time, Paused: true} // it has been sent nothing
	}
	if err := tx.checkRevision("notifier", n.Name, c.IfRevision, old.Revision); err != nil {
		return nil, err
	}
	if !exists && tx.Notifiers.Len() >= maxNotifiers {
		return nil, Errorf(TooLarge, "notifier", n.Name, "exceeds the limit of %d notifiers", maxNotifiers).
			WithHint("delete one first; see: paceline notifier list")
	}

	n.CreatedAt, n.UpdatedAt, n.Revision = old.CreatedAt, old.UpdatedAt, old.Revision
	if n == *old {
		return old, nil
	}
	for _, secret := range n.Secrets() {
		if err := tx.checkURLSecret(secret); err != nil {
			return nil, err
		}
	}

	n.UpdatedAt = tx.Meta.Time
	tx.created = !exists
	row := tx.put(&tx.State.Notifiers, &n)
	tx.adjustOutbox(old, row)
	return row, nil
}

// DeleteNotifier removes a notifier with its undelivered events.
type DeleteNotifier struct {
	Notifier   string  `json:"notifier"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteNotifier) Name() string { return "DeleteNotifier" }

// Apply implements [Command]; it has no value.
func (c DeleteNotifier) Apply(tx *Tx) (any, error) {
	n, err := tx.Notifiers.Lookup(c.Notifier)
	if err := cmp.Or(tx.requireAdmin(c.Notifier), err); err != nil {
		return nil, err
	}
	if err := tx.checkRevision("notifier", n.Name, c.IfRevision, n.Revision); err != nil {
		return nil, err
	}

	tx.del(&tx.State.Notifiers, n.Name)
	tx.dropUnusedOutboxes()
	return nil, nil
}

// purgeNotifiers removes all notifiers.
func (tx *Tx) purgeNotifiers() {
	tx.delPrefix(&tx.State.Notifiers, "")
	tx.dropUnusedOutboxes()
}

// adoptRestoredNotifiers fits the outboxes, which a restore keeps, to the restored notifiers. Those of another
// cluster are paused: a test cluster must not page production, or feed its watchdog and so hide an outage.
func (tx *Tx) adoptRestoredNotifiers(before *State) {
	tx.dropUnusedOutboxes()

	for _, n := range collect(tx.Notifiers.All()) {
		if n.ClusterID != tx.ClusterID() && !n.Paused {
			n = tx.edit(&tx.State.Notifiers, n, func(n *Notifier) { n.Paused = true })
		}

		old, existed := before.Notifiers.Get(n.Name)
		if !existed {
			old = &Notifier{Paused: true}
		}
		tx.adjustOutbox(old, n)
	}
}
