package secretapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// AddValues adds the new and changed secrets of a plan or an apply to its command, which must have its templates.
func (h *Handlers) AddValues(b *api.Batch, c *api.Call) error {
	values := b.Request.SecretValues
	if len(values) == 0 {
		return nil
	}
	if err := cmp.Or(h.checkStoresSecrets(c), checkValues(values)); err != nil {
		return err
	}

	request, _ := json.Marshal(b.Request) // it was decoded from JSON
	if err := h.hideBody(c, request); err != nil {
		return err
	}

	b.SecretNotes = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if err := h.addValue(b, c, name, values[name]); err != nil {
			return err
		}
	}
	return nil
}

func checkValues(values map[string][]byte) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !fsm.ValidName(name) {
			return api.InvalidField("body", "", "secretValues", fmt.Sprintf("has %.64q, which is not the name of a secret", name))
		}
		if size := len(values[name]); size == 0 || size > fsm.MaxSecret {
			return api.InvalidField("body", "", "secretValues."+name, fmt.Sprintf("must have 1 to %d bytes", fsm.MaxSecret))
		}
	}
	return fsm.CheckApplied(len(values))
}

// addValue decides what becomes of one value. If the token cannot set the secret, nothing in the response depends on the
// value, not even the plan's hash, which could be compared with a deployer's. So a plan cannot confirm a guess.
func (h *Handlers) addValue(b *api.Batch, c *api.Call, name string, value []byte) error {
	refusal := b.Command.CheckMaySetSecret(b.State, c.Caller, name)
	exists := b.State.Secrets.Has(name)

	switch {
	case refusal == nil && c.HasRole(api.Deployer):
		return h.addIfChanged(b, c, name, value)

	case refusal == nil && exists:
		b.SecretNotes[name] = "is NOT compared with your value; that needs a deployer's token"
		return nil

	case exists:
		b.SecretNotes[name] = "is NOT compared with your value, and keeps its own; to change it, use an admin's token"
		return nil

	case refusal == nil && !c.Route.Write:
		b.SecretNotes[name] = "is not covered by this plan's hash, which apply will refuse; plan with a deployer's token"
		put, err := h.deps.Secrets.SealSecret(c.Ctx, name, []byte("unknown"))
		b.Command.Secrets = append(b.Command.Secrets, fsm.AppliedSecret{Put: put})
		return err

	case refusal == nil:
		refusal = fsm.Errorf(fsm.Forbidden, fsm.KindSecret, name, "requires role %s, but the token has role %s", fsm.RoleDeployer, c.Caller.Role)
	}

	c.Note(refusal)
	return refusal
}

// addIfChanged adds a value that the token may set, unless the secret has it.
func (h *Handlers) addIfChanged(b *api.Batch, c *api.Call, name string, value []byte) error {
	if old, exists := b.State.Secrets.Get(name); exists {
		// One that cannot be opened counts as changed. If the key is what is missing, sealing fails too.
		if have, err := h.deps.Secrets.OpenSecret(c.Ctx, old); err == nil && isSameValue(b, name, have, value) {
			addNote(b, name, heldNote(b.State, name))
			return nil
		}
	}

	put, err := h.sealChecked(c, b.State, name, value)
	if err != nil {
		return err
	}
	digest, err := h.deps.Secrets.DigestSecret(c.Ctx, name, value)
	if err != nil {
		return err
	}

	b.Command.Secrets = append(b.Command.Secrets, fsm.AppliedSecret{Put: put, Digest: digest})
	addNote(b, name, deploy.SecretSessionsWarning(b.State, name))
	return nil
}

func addNote(b *api.Batch, secret, note string) {
	if note != "" {
		b.SecretNotes[secret] = note
	}
}

// isSameValue compares two values of a secret. Unless it holds a variable, a final line end does not count, because
// `printenv NAME | paceline secret set` adds one.
func isSameValue(b *api.Batch, name string, stored, sent []byte) bool {
	if slices.ContainsFunc(b.Command.Templates, func(put fsm.PutTemplate) bool { return put.Template.OwnsSecret(name) }) {
		return bytes.Equal(stored, sent)
	}
	return bytes.Equal(textfile.TrimLineEnd(stored), textfile.TrimLineEnd(sent))
}

// heldNote names a group that lacks a secret's value although the plan has no change, or returns "".
func heldNote(s *fsm.State, secret string) string {
	for _, name := range s.UsersOfSecret(secret) {
		if g, _ := s.Groups.Get(name); slices.Contains(s.HeldSecrets(g), secret) {
			return fmt.Sprintf("group %s was rolled back to an earlier value; to try this one again: paceline group restart %s", name, name)
		}
	}
	return ""
}

// valueFor returns the value that a secret has once a request is applied. Only an admin's apply can set a secret that a
// service uses.
func (h *Handlers) valueFor(c *api.Call, s *fsm.State, name string) (value []byte, exists bool, err error) {
	if sent, isSent := c.SecretValues[name]; isSent && c.HasRole(api.Admin) {
		return sent, true, nil
	}

	secret, exists := s.Secrets.Get(name)
	if !exists {
		return nil, false, nil
	}
	value, err = h.deps.Secrets.OpenSecret(c.Ctx, secret)
	return value, true, err
}
