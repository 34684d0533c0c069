package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// MergePatch is the media type of a JSON merge patch.
const MergePatch = "application/merge-patch+json"

// Resource describes a noun that PUT creates or replaces, and PATCH changes.
type Resource[T any] struct {
	Noun    string
	Command string // the name of what read returns
	Table   func(*fsm.State) *fsm.Table[T]
	Key     func(*Call) string
	// Read decodes a description, and returns the command that stores it under a
	// condition.
	Read func(c *Call, body Decoder) (func(revision *uint64) fsm.Command, error)
	// Keep drops from a row, before a patch is merged into it, the fields that
	// mean nothing beside the patch; nil for none. It may also replace the patch's fields.
	Keep func(row, patch map[string]any)
	// Kind is set if the kind has dangerous changes, which PUT and PATCH then check.
	Kind  string
	Guard Guard
	// OnInvalid may still respond to a PUT whose command was refused as invalid; nil returns the refusal.
	OnInvalid func(c *Call, put fsm.Command, refusal error) error
	// Warn returns the warning about a patch that has left a row, or ""; nil for none. before is the state that was patched.
	Warn func(c *Call, before *fsm.State, row *T, patch map[string]any) string
}

// Guard keeps a PUT or a PATCH from making a change that it does not name. The zero value does nothing.
type Guard struct {
	// Concerns reports whether a description leaves out what the guard is about.
	Concerns func(description []byte) bool
	// Check returns the command that may be proposed on a strong state, with a warning if it is another one.
	Check func(c *Call, s *fsm.State, cmd fsm.Command) (guarded fsm.Command, warning string, err error)
}

// guardRefusal is the error of a guard, which no command brings into the audit trail.
type guardRefusal struct{ error }

// Unwrap returns the guard's own error.
func (r guardRefusal) Unwrap() error { return r.error }

func (g Guard) isNeededFor(description []byte) bool {
	return g.Concerns != nil && g.Concerns(description)
}

// Decoder decodes a description as [Call.Body] does.
type Decoder func(v any, prepare func()) error

// DecoderOf returns the decoder of a description.
func DecoderOf(raw []byte) Decoder {
	return func(v any, prepare func()) error { return jsonbody.Decode(raw, v, prepare) }
}

// Patch merges a patch into the row as it is, and puts the result on the
// condition that the row is still that one. When it is not, the patch is
// merged again, unless the client has named the revision that it means.
func (r Resource[T]) Patch(c *Call) error {
	patch, err := readMergePatch(c)
	if err != nil {
		return err
	}
	want, err := c.Condition()
	if err != nil {
		return err
	}
	for range limits.PatchAttempts {
		var w Written[T]
		var before *fsm.State
		err := c.ConfirmRefusal(func(s *fsm.State) (err error) {
			before = s
			w, err = r.patchOnce(c, s, patch, want)
			return err
		})
		if _, isRefused := errors.AsType[guardRefusal](err); isRefused {
			c.Note(err)
		}
		switch {
		case err == nil:
			if r.Warn != nil && IsCurrent(w) {
				c.Warning = r.Warn(c, before, w.Row, patch)
			}
			return Reply(c, w, func(row *T) any { return row })
		case want != nil || fsm.KindOf(err) != fsm.StaleRevision:
			return err
		}
	}
	return fsm.Errorf(fsm.Conflict, r.Noun, r.Key(c), "changed %d times while it was being patched", limits.PatchAttempts).
		WithHint("send the patch again")
}

// patchOnce merges the patch into the row of a state. The merged row may
// replace that one only: under any other revision it would undo what a newer
// one has changed.
func (r Resource[T]) patchOnce(c *Call, s *fsm.State, patch map[string]any, want *uint64) (w Written[T], err error) {
	id, answered, err := AttemptID(c.Ctx, s, r.Command, want == nil)
	if err != nil {
		return w, err
	}
	key := r.Key(c)
	if answered { // what has become of the row since, this node may not know yet
		s, err = c.StrongState()
		if err != nil {
			return w, err
		}
		return AnsweredBefore(s, id, r.Table, key), nil
	}
	old, err := r.Table(s).Lookup(key)
	if err != nil {
		return w, err
	}
	revision := fsm.RevisionOf(old)
	if err := s.CheckRevision(r.Noun, key, want, fsm.RevisionFor(old, want)); err != nil {
		return w, err
	}
	raw, err := r.Merged(old, patch)
	if err != nil {
		return w, err
	}
	command, err := r.Read(c, DecoderOf(raw))
	if err != nil {
		return w, err
	}

	cmd, err := r.checkPatched(c, command(&revision), raw, patch)
	if err != nil {
		return w, err
	}
	return Propose(fsm.WithRequestID(c.Ctx, id), c.s.cfg.Cluster, cmd, r.Table, key)
}

// checkPatched returns the command of a patch that may be proposed. It reads a strong state only if a check needs one.
func (r Resource[T]) checkPatched(c *Call, cmd fsm.Command, merged []byte, patch map[string]any) (fsm.Command, error) {
	isGuarded, mayHaveSideEffects := r.Guard.isNeededFor(merged), deploy.MayHaveSideEffects(r.Kind, patch)
	if !isGuarded && !mayHaveSideEffects {
		return cmd, nil
	}
	s, err := c.StrongState()
	if err != nil {
		return nil, err
	}

	if isGuarded {
		cmd, _, err = r.Guard.Check(c, s, cmd)
	}
	if err == nil && mayHaveSideEffects {
		cmd, err = c.CheckDangers(s, cmd, fsm.Ref{Kind: r.Kind, Name: r.Key(c)}, deploy.SideEffects)
	}
	if err != nil && fsm.KindOf(err) != fsm.StaleRevision { // a patch of an old row is merged again
		return nil, guardRefusal{err}
	}
	return cmd, err
}

// Merged returns the row with the patch merged in, as a description.
func (r Resource[T]) Merged(old *T, patch map[string]any) ([]byte, error) {
	row := jsonbody.ObjectOf(old)
	if r.Keep != nil {
		patch = maps.Clone(patch) // the next attempt must see it as it was sent
		r.Keep(row, patch)
	}
	return json.Marshal(client.MergePatch(row, jsonbody.ObjectOf(patch)))
}

// AttemptID returns the request ID for the next attempt of a write that is merged into a row, or the ID under which it has
// succeeded before. The command depends on when it was merged, so a repetition cannot be recognized by its bytes. The log also
// remembers an attempt that lost a race; with retry, that one does not count, and the next attempt gets its own ID.
func AttemptID(ctx context.Context, s *fsm.State, command string, retry bool) (id string, answered bool, err error) {
	key, fingerprint := fsm.RequestIDFrom(ctx), fsm.FingerprintFrom(ctx)
	id = key
	for attempt := 1; key != ""; attempt++ {
		r, used := s.Requests.Get(id)
		switch {
		case !used:
			return id, false, nil
		case r.Command != command, fingerprint != 0 && r.Fingerprint != 0 && r.Fingerprint != fingerprint:
			return id, false, r.Reused()
		case r.Err == nil:
			return id, true, nil
		case !retry || !IsOvertaken(r.Err):
			return id, false, r.Err
		}
		id = fmt.Sprintf("%s#%d", key, attempt)
	}
	return "", false, nil
}

// readMergePatch reads the patch as an object.
func readMergePatch(c *Call) (map[string]any, error) {
	if err := c.CheckMedia(MergePatch, "application/json"); err != nil {
		return nil, err
	}
	b := buffers.Get().(*buffer)
	defer putBuffer(b)
	if err := c.readBody(b); err != nil {
		return nil, err
	}
	f := &jsonbody.Faults{}
	if err := f.Read(b.Bytes(), reflect.New(reflect.TypeOf(c.Route.Body)).Interface()); err != nil {
		return nil, err
	}
	if len(f.Twice) > 0 {
		return nil, &fsm.Error{Kind: fsm.Invalid, Noun: "patch", Message: "is not valid", Fields: f.Twice}
	}
	d := json.NewDecoder(b)
	d.UseNumber()
	var patch map[string]any
	if err := d.Decode(&patch); err != nil || patch == nil {
		return nil, fsm.Errorf(fsm.Invalid, "patch", "", "must be a JSON object with the fields to change")
	}
	// One that has every required field may be a description that was read, in which
	// null hides a value and must delete nothing. Other faults are found when it is merged.
	_, hidesNothing := c.Route.Body.(fsm.Keyspace) // and it has no required field
	if f.Masked && !f.Partial && !hidesNothing {
		return nil, (&fsm.Error{Kind: fsm.Invalid, Noun: "patch", Message: "is not valid", Fields: f.List}).
			WithHint("to delete an entry with null, send only the fields that change")
	}
	return patch, nil
}
