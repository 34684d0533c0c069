package secretapi

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// Secrets seals and opens the values of secrets.
type Secrets interface {
	SealSecret(ctx context.Context, name string, value []byte) (fsm.PutSecret, error)
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
	// DigestSecret returns a keyed hash of a name and a value.
	DigestSecret(ctx context.Context, name string, value []byte) (string, error)
	// NewRecoveryKey returns a key that opens the secrets of later snapshots.
	NewRecoveryKey(ctx context.Context, replace bool) (string, error)
	// SetRecoveryKey sets the public half of such a key, unless the cluster has another.
	SetRecoveryKey(ctx context.Context, public []byte) error
}

// Kind returns the API of secrets.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: "secret", Routes: h.secretRoutes,
		Events: api.OneEvent(secretEvent),
	}
}

// maxNamedRollbacks bounds the groups that one warning names.
const maxNamedRollbacks = 3

var secretTarget = &api.Target{Table: fsm.TableSecrets, Key: api.InPath("secret")}

func (h *Handlers) secretRoutes() []*api.Route {
	const tag, one = "secrets", "/v1/secrets/{secret}"
	return []*api.Route{
		{ID: "put-secret", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Set a secret's value, up to 64 KiB; instances that use it are replaced one by one",
			Access: api.Admin, Write: true, Media: api.Octets, Answer: fsm.Secret{}, Headers: []string{client.HeaderWarning}, Target: secretTarget, ETag: api.ETagOfRow, Handle: h.withSecrets(h.putSecret)},
		{ID: "list-secrets", Method: http.MethodGet, Path: "/v1/secrets", Tag: tag, Summary: "List the secrets, without their values",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Secret]{}, Handle: listSecrets},
		{ID: "delete-secret", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a secret that no template, service or notifier uses",
			Access: api.Admin, Write: true, Status: http.StatusNoContent, Headers: []string{client.HeaderWarning}, Target: secretTarget, Handle: deleteSecret},
		{ID: "create-recovery-key", Method: http.MethodPost, Path: "/v1/cluster/recovery-key", Tag: tag, Summary: "Create the key that decrypts a snapshot's secrets in another cluster",
			Access: api.Admin, Write: true, Answer: client.RecoveryKey{}, Status: http.StatusCreated, Handle: h.withSecrets(h.createRecoveryKey),
			Query: []api.Param{{Name: "replace", Kind: "boolean", Doc: "Replace an existing key; the old key then decrypts only earlier snapshots."}}},
		{ID: "set-recovery-key", Method: http.MethodPut, Path: "/v1/cluster/recovery-key", Tag: tag, Summary: "Set the public half of a recovery key, unless the cluster has another key",
			Access: api.Admin, Write: true, Body: client.PublicRecoveryKey{}, Status: http.StatusNoContent, Handle: h.withSecrets(h.setRecoveryKey)},
	}
}

func (h *Handlers) createRecoveryKey(c *api.Call) error {
	key, err := h.deps.Secrets.NewRecoveryKey(c.Ctx, c.Query.Flag("replace"))
	if err != nil {
		return err
	}
	return c.JSON(http.StatusCreated, client.RecoveryKey{Key: key})
}

func (h *Handlers) setRecoveryKey(c *api.Call) error {
	var key client.PublicRecoveryKey
	if err := c.Body(&key, nil); err != nil {
		return err
	}
	if err := h.deps.Secrets.SetRecoveryKey(c.Ctx, key.PublicKey); err != nil {
		return err
	}
	return c.Empty(http.StatusNoContent)
}

// LostSecrets lists the secrets that this cluster cannot open.
func (h *Handlers) LostSecrets(c *api.Call) (names []string) {
	if h.deps.Secrets == nil {
		return nil
	}
	for name, secret := range c.Cluster().State().Secrets.All() {
		if _, err := h.deps.Secrets.OpenSecret(c.Ctx, secret); err != nil {
			names = append(names, name)
		}
	}
	return names
}

// putSecret writes nothing if the secret has this value: its instances need not be replaced.
func (h *Handlers) putSecret(c *api.Call) error {
	name := c.Param("secret")
	value, err := c.SmallBody(fsm.MaxSecret, "value")
	if err != nil {
		return err
	}
	if len(value) == 0 {
		return api.InvalidField("secret", name, "value", "is empty")
	}
	s, err := c.StrongState()
	if err != nil {
		return err
	}
	if old, exists := s.Secrets.Get(name); exists {
		if have, err := h.deps.Secrets.OpenSecret(c.Ctx, old); err == nil && bytes.Equal(have, value) {
			return replySecret(c, api.Written[fsm.Secret]{Row: old, Index: s.Index()})
		}
	}
	cmd, err := h.sealChecked(c, s, name, value)
	if err != nil {
		return err
	}
	if err := h.hideBody(c, value); err != nil {
		return err
	}
	w, err := api.Propose(c.Ctx, c.Cluster(), cmd, secrets, name)
	if err != nil {
		return err
	}

	c.Warning = deploy.SecretSessionsWarning(s, name)
	return replySecret(c, w)
}

// sealChecked returns the command that sets a secret, unless the value does not suit a service that uses it.
func (h *Handlers) sealChecked(c *api.Call, s *fsm.State, name string, value []byte) (fsm.PutSecret, error) {
	if err := cmp.Or(checkCertificateValue(c, s, name, value), checkPasswordsValue(c, s, name, value)); err != nil {
		return fsm.PutSecret{}, err
	}
	return h.deps.Secrets.SealSecret(c.Ctx, name, value)
}

// hideBody keeps an unkeyed hash of a request's body out of the log.
func (h *Handlers) hideBody(c *api.Call, body []byte) error {
	digest, err := h.deps.Secrets.DigestSecret(c.Ctx, c.Route.ID+" request", body)
	if err != nil {
		return err
	}

	c.ReplaceFingerprint(digest)
	return nil
}

func secrets(s *fsm.State) *fsm.Table[fsm.Secret] { return &s.Secrets }

func replySecret(c *api.Call, w api.Written[fsm.Secret]) error {
	w.Created = false // clients expect 200 for a new secret too
	return api.Reply(c, w, func(row *fsm.Secret) any { return hideSecret(row) })
}

// hideSecret leaves out what only nodes have a use for.
func hideSecret(s *fsm.Secret) *fsm.Secret {
	shown := *s
	shown.Key, shown.Sealed = "", nil
	return &shown
}

func listSecrets(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, api.MapRows(s.Secrets.From(p.FirstKey()), hideSecret), nil, nil)
}

func deleteSecret(c *api.Call) error {
	if _, err := c.Cluster().Propose(c.Ctx, fsm.DeleteSecret{Secret: c.Param("secret")}); err != nil {
		return err
	}

	c.Warn(rollbackWarnings(c.Cluster().State(), c.Param("secret")))
	return c.Empty(http.StatusNoContent)
}

// rollbackWarnings names the groups whose previous version cannot be launched without a secret.
func rollbackWarnings(s *fsm.State, secret string) []string {
	var versions []string
	for name, g := range s.Groups.All() {
		r, exists := s.Rollouts.Get(fsm.RolloutKey(name, g.Release().Rollout))
		if !exists || g.Deleting {
			continue
		}

		t, err := s.TemplateAt(r.Previous.Template, r.Previous.Version)
		if err == nil && needsSecret(t, secret) {
			versions = append(versions, fmt.Sprintf("group %s to %s", name, r.Previous))
		}
	}
	if len(versions) == 0 {
		return nil
	}

	if more := len(versions) - maxNamedRollbacks; more > 0 {
		versions = append(versions[:maxNamedRollbacks], fmt.Sprintf("%d more", more))
	}
	return []string{fmt.Sprintf("a rollback of %s needs this secret, also an automatic one; to allow it, set the secret again: paceline secret set %s",
		strings.Join(versions, " and of "), secret)}
}

func needsSecret(t *fsm.Template, secret string) bool {
	for _, use := range t.Secrets {
		if use.Secret == secret {
			return true
		}
	}
	return t.RegistrySecret == secret
}

func secretEvent(c fsm.Change, s *fsm.Secret) (client.Event, bool) {
	return api.AccessEvent(c, "secret", s.Name, "changed", "deleted"), true
}
