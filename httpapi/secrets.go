package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Secrets seals and opens the values of secrets.
type Secrets interface {
	SealSecret(ctx context.Context, name string, value []byte) (fsm.PutSecret, error)
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
	// NewRecoveryKey returns a key that opens the secrets of later snapshots.
	NewRecoveryKey(ctx context.Context, replace bool) (string, error)
}

var secretAPI = kindAPI{
	name: "secret", routes: secretRoutes,
	events: oneEvent(secretEvent),
}

func secretRoutes() []*route {
	const tag, one = "secrets", "/v1/secrets/{secret}"
	return []*route{
		{id: "put-secret", method: http.MethodPut, path: one, tag: tag, summary: "Set a secret's value, up to 64 KiB; instances that use it are replaced one by one",
			access: Admin, write: true, media: octets, answer: fsm.Secret{}, headers: []string{client.HeaderWarning}, target: secretTarget, etag: etagOfRow, handle: putSecret},
		{id: "list-secrets", method: http.MethodGet, path: "/v1/secrets", tag: tag, summary: "List the secrets, without their values",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Secret]{}, handle: listSecrets},
		{id: "delete-secret", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a secret that no template, service or notifier uses",
			access: Admin, write: true, status: http.StatusNoContent, target: secretTarget, handle: deleteSecret},
		{id: "create-recovery-key", method: http.MethodPost, path: "/v1/cluster/recovery-key", tag: tag, summary: "Create the key that decrypts a snapshot's secrets in another cluster",
			access: Admin, write: true, answer: client.RecoveryKey{}, status: http.StatusCreated, handle: createRecoveryKey,
			query: []param{{name: "replace", kind: "boolean", doc: "Replace an existing key; the old key then decrypts only earlier snapshots."}}},
	}
}

func createRecoveryKey(c *call) error {
	if c.s.cfg.Secrets == nil {
		return unavailable(c.s.cfg.Node + " does not store secrets")
	}
	key, err := c.s.cfg.Secrets.NewRecoveryKey(c.ctx, c.flag("replace"))
	if err != nil {
		return err
	}
	return c.json(http.StatusCreated, client.RecoveryKey{Key: key})
}

// lostSecrets lists the secrets that this cluster cannot open.
func (c *call) lostSecrets() (names []string) {
	if c.s.cfg.Secrets == nil {
		return nil
	}
	for name, secret := range c.s.cfg.Cluster.State().Secrets.All() {
		if _, err := c.s.cfg.Secrets.OpenSecret(c.ctx, secret); err != nil {
			names = append(names, name)
		}
	}
	return names
}

// putSecret writes nothing if the secret has this value: its instances need not be replaced.
func putSecret(c *call) error {
	if c.s.cfg.Secrets == nil {
		return unavailable(c.s.cfg.Node + " does not store secrets")
	}
	name := c.param("secret")
	value, err := c.smallBody(fsm.MaxSecret, "value")
	if err != nil {
		return err
	}
	if len(value) == 0 {
		return invalidField("secret", name, "value", "is empty")
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return err
	}
	if old, exists := s.Secrets.Get(name); exists {
		if have, err := c.s.cfg.Secrets.OpenSecret(c.ctx, old); err == nil && bytes.Equal(have, value) {
			return c.replySecret(Written[fsm.Secret]{Row: old, Index: s.Index()})
		}
	}
	if err := cmp.Or(c.checkCertificateValue(s, name, value), c.checkPasswordsValue(s, name, value)); err != nil {
		return err
	}
	cmd, err := c.s.cfg.Secrets.SealSecret(c.ctx, name, value)
	if err != nil {
		return err
	}
	w, err := propose(c.ctx, c.s.cfg.Cluster, cmd, secrets, name)
	if err != nil {
		return err
	}
	return c.replySecret(w)
}

func secrets(s *fsm.State) *fsm.Table[fsm.Secret] { return &s.Secrets }

func (c *call) replySecret(w Written[fsm.Secret]) error {
	w.Created = false // clients expect 200 for a new secret too
	return reply(c, w, func(row *fsm.Secret) any { return hideSecret(row) })
}

// hideSecret leaves out what only nodes have a use for.
func hideSecret(s *fsm.Secret) *fsm.Secret {
	shown := *s
	shown.Key, shown.Sealed = "", nil
	return &shown
}

func listSecrets(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, each(s.Secrets.From(p.from()), hideSecret), nil, nil)
}

// each changes the rows of a listing.
func each[A, B any](rows iter.Seq2[string, *A], change func(*A) *B) iter.Seq2[string, *B] {
	return func(yield func(string, *B) bool) {
		for name, row := range rows {
			if !yield(name, change(row)) {
				return
			}
		}
	}
}

func deleteSecret(c *call) error {
	if _, err := c.s.cfg.Cluster.Propose(c.ctx, fsm.DeleteSecret{Secret: c.param("secret")}); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}
