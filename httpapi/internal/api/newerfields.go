package api

import (
	"encoding/json"
	"reflect"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
)

// mayOmitNewer reports whether the resource has fields that a cluster at some level knows, but the client does not.
func (r Resource[T]) mayOmitNewer(c *Call, clusterLevel int) bool {
	n := jsonbody.NewerFields{Level: c.Level}
	return c.Level < clusterLevel && n.ExistIn(reflect.TypeFor[T]())
}

// readKeepingNewer reads a description, with the newer fields that the resource has in a state.
// The command must be applied only if that resource is still the same.
func (r Resource[T]) readKeepingNewer(c *Call, s *fsm.State, raw []byte) (func(*uint64) fsm.Command, *jsonbody.NewerFields, error) {
	n := &jsonbody.NewerFields{Level: c.Level}
	old, exists := r.Table(s).Get(r.Key(c))

	// Encoding a description again would hide that it is malformed, or repeats a field.
	f := &jsonbody.Faults{}
	if exists && r.mayOmitNewer(c, s.Level()) && f.Read(raw, new(T)) == nil && len(f.Twice) == 0 {
		sent, stored := jsonbody.ObjectOf(json.RawMessage(raw)), jsonbody.ObjectOf(old)
		if r.Inherit != nil {
			stored = r.Inherit(c, s, old, sent)
		}
		if sent != nil {
			n.Keep(reflect.TypeFor[T](), "", sent, stored, false)
		}
		if len(n.Kept) > 0 {
			raw, _ = json.Marshal(sent) // it was decoded from JSON
		}
	}

	command, err := r.Read(c, DecoderOf(raw))
	return command, n, n.Explain(err)
}

// PatchKeepingNewer returns a copy of a merge patch whose lists have the newer fields of a row, which may be nil.
func PatchKeepingNewer[T any](c *Call, old *T, patch map[string]any) map[string]any {
	patch = jsonbody.ObjectOf(patch)
	n := &jsonbody.NewerFields{Level: c.Level}
	n.Keep(reflect.TypeFor[T](), "", patch, jsonbody.ObjectOf(old), true)
	return patch
}
