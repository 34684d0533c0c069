package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const mergePatch = "application/merge-patch+json"

// resource is a noun that a description makes or replaces, and a merge patch
// changes.
type resource[T any] struct {
	noun    string
	command string // the name of what read returns
	table   func(*fsm.State) *fsm.Table[T]
	key     func(*call) string
	// read decodes a description, and returns the command that stores it under a
	// condition.
	read func(c *call, body decoder) (func(revision *uint64) fsm.Command, error)
	// keep drops from a row, before a patch is merged into it, the fields that
	// mean nothing beside the patch; nil for none.
	keep func(row, patch map[string]any)
	// inherit returns the stored fields that an older client's description may keep; nil for all of the row.
	inherit func(c *call, s *fsm.State, old *T, sent map[string]any) map[string]any
	// dependsOnRowAlone reports whether an older client's description needs nothing of the state but its row. It must
	// be nil if a kept field can avert a refusal that the command gives before it checks the revision.
	dependsOnRowAlone func(s *fsm.State, key string, description []byte) bool
	guard             guard
	// warn returns the warning about a patch that has left a row, or ""; nil for none.
	warn func(c *call, row *T, patch map[string]any) string
}

// guard keeps a PUT or a PATCH from making a change that it does not name. The zero value does nothing.
type guard struct {
	// concerns reports whether a description leaves out what the guard is about.
	concerns func(description []byte) bool
	// check returns the command that may be proposed on a strong state, with a warning if it is another one.
	check func(c *call, s *fsm.State, cmd fsm.Command) (guarded fsm.Command, warning string, err error)
}

// guardRefusal is the error of a guard, which no command brings into the audit trail.
type guardRefusal struct{ error }

// Unwrap returns the guard's own error.
func (r guardRefusal) Unwrap() error { return r.error }

func (g guard) isNeededFor(description []byte) bool {
	return g.concerns != nil && g.concerns(description)
}

// decoder decodes a description as [call.body] does.
type decoder func(v any, prepare func()) error

func decoderOf(raw []byte) decoder {
	return func(v any, prepare func()) error { return decode(raw, v, prepare) }
}

// patch merges a patch into the row as it is, and puts the result on the
// condition that the row is still that one. When it is not, the patch is
// merged again, unless the client has named the revision that it means.
func (r resource[T]) patch(c *call) error {
	patch, err := c.mergePatch()
	if err != nil {
		return err
	}
	want, err := c.condition(nil)
	if err != nil {
		return err
	}
	for range patchAttempts {
		var w Written[T]
		err := c.confirmRefusal(func(s *fsm.State) (err error) {
			w, err = r.patchOnce(c, s, patch, want)
			return err
		})
		if _, isRefused := errors.AsType[guardRefusal](err); isRefused {
			c.note(err)
		}
		switch {
		case err == nil:
			if r.warn != nil && w.isCurrent() {
				c.warning = r.warn(c, w.Row, patch)
			}
			return reply(c, w, func(row *T) any { return row })
		case want != nil || fsm.KindOf(err) != fsm.StaleRevision:
			return err
		}
	}
	return fsm.Errorf(fsm.Conflict, r.noun, r.key(c), "changed %d times while it was being patched", patchAttempts).
		WithHint("send the patch again")
}

// patchOnce merges the patch into the row of a state. The merged row may
// replace that one only: under any other revision it would undo what a newer
// one has changed.
func (r resource[T]) patchOnce(c *call, s *fsm.State, patch map[string]any, want *uint64) (w Written[T], err error) {
	id, answered, err := patchRequest(c.ctx, s, r.command, want == nil)
	if err != nil {
		return w, err
	}
	key := r.key(c)
	if answered { // what has become of the row since, this node may not know yet
		s, err = c.fresh(c.s.cfg.Cluster.StrongState)
		if err != nil {
			return w, err
		}
		return answeredBefore(s, id, r.table, key), nil
	}
	old, err := r.table(s).Lookup(key)
	if err != nil {
		return w, err
	}
	revision := fsm.RevisionOf(old)
	if err := s.CheckRevision(r.noun, key, want, fsm.RevisionFor(old, want)); err != nil {
		return w, err
	}
	raw, err := r.merged(c, old, patch)
	if err != nil {
		return w, err
	}
	command, err := r.read(c, decoderOf(raw))
	if err != nil {
		return w, err
	}

	cmd := command(&revision)
	if r.guard.isNeededFor(raw) {
		if s, err = c.fresh(c.s.cfg.Cluster.StrongState); err != nil {
			return w, err
		}
		if cmd, _, err = r.guard.check(c, s, cmd); err != nil {
			return w, guardRefusal{err}
		}
	}
	return propose(fsm.WithRequestID(c.ctx, id), c.s.cfg.Cluster, cmd, r.table, key)
}

// merged returns the row with the patch merged in, as a description.
func (r resource[T]) merged(c *call, old *T, patch map[string]any) ([]byte, error) {
	row := objectOf(old)
	if r.keep != nil {
		r.keep(row, patch)
	}
	return json.Marshal(client.MergePatch(row, patchKeepingNewer(c, old, patch)))
}

// patchRequest returns the request id for the next attempt of a patch, or the
// one under which it was answered before. The merged row depends on when it
// was merged, so a patch that is sent again cannot be recognised by its bytes.
// An attempt that came too late is remembered as well; with retry it is no
// answer, and the next attempt has an id of its own.
func patchRequest(ctx context.Context, s *fsm.State, command string, retry bool) (id string, answered bool, err error) {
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
		case !retry || !isOvertaken(r.Err):
			return id, false, r.Err
		}
		id = fmt.Sprintf("%s#%d", key, attempt)
	}
	return "", false, nil
}

// mergePatch reads the patch as an object.
func (c *call) mergePatch() (map[string]any, error) {
	if err := c.checkMedia(mergePatch, "application/json"); err != nil {
		return nil, err
	}
	b := buffers.Get().(*buffer)
	defer putBuffer(b)
	if err := c.readBody(b); err != nil {
		return nil, err
	}
	f := &faults{}
	if err := f.read(b.Bytes(), reflect.New(reflect.TypeOf(c.route.body)).Interface()); err != nil {
		return nil, err
	}
	if len(f.twice) > 0 {
		return nil, &fsm.Error{Kind: fsm.Invalid, Noun: "patch", Message: "is not valid", Fields: f.twice}
	}
	d := json.NewDecoder(b)
	d.UseNumber()
	var patch map[string]any
	if err := d.Decode(&patch); err != nil || patch == nil {
		return nil, fsm.Errorf(fsm.Invalid, "patch", "", "must be a JSON object with the fields to change")
	}
	// One that has every required field may be a description that was read, in which
	// null hides a value and must delete nothing. Other faults are found when it is merged.
	if f.masked && !f.partial {
		return nil, (&fsm.Error{Kind: fsm.Invalid, Noun: "patch", Message: "is not valid", Fields: f.list}).
			WithHint("to delete an entry with null, send only the fields that change")
	}
	return patch, nil
}
