package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// newerFields is the rule for older clients (ADR 62): a field above the client's feature level
// that a write omits keeps its stored value. It works on decoded JSON, guided by the Go type.
type newerFields struct {
	level int
	kept  []string // the paths of the fields that were added
}

// fieldLevel returns the feature level of a field of a struct, or 0 if clients cannot set it.
func fieldLevel(t reflect.Type, index []int, name string) int {
	if slices.Contains(notes[t.Name()].readOnly, name) {
		return 0
	}
	if len(index) > 1 { // it is listed under the embedded struct
		t = t.FieldByIndex(index[:len(index)-1]).Type
	}
	return fsm.LevelOf("field " + strings.TrimPrefix(t.String(), "fsm.") + "." + name)
}

// existIn reports whether a type has a newer field at any depth.
func (n *newerFields) existIn(t reflect.Type) bool {
	if kind := t.Kind(); kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map {
		return n.existIn(t.Elem())
	}

	s := shapeOf(t)
	for k, level := range s.levels {
		if level > n.level || (level != 0 && n.existIn(t.FieldByIndex(s.index[k]).Type)) {
			return true
		}
	}
	return false
}

// areSetIn reports whether a value has a newer field that is not zero, at any depth.
func (n *newerFields) areSetIn(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Pointer:
		return n.areSetIn(v.Elem())
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			if n.areSetIn(element) {
				return true
			}
		}
	case reflect.Struct:
		s := shapeOf(v.Type())
		for k, level := range s.levels {
			field := v.FieldByIndex(s.index[k])
			if level != 0 && !field.IsZero() && (level > n.level || n.areSetIn(field)) {
				return true
			}
		}
	}
	return false
}

// keep adds the newer fields of a stored value of type t to the one that was sent. In a merge patch
// only lists need that, because only they are replaced whole. A sent value of the wrong type is left to the decoder.
func (n *newerFields) keep(t reflect.Type, path string, sent, stored any, isPatch bool) {
	object, isObject := sent.(map[string]any)
	storedObject, _ := stored.(map[string]any)

	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		n.keep(t.Elem(), path, sent, stored, isPatch)
	case kind == reflect.Slice:
		list, _ := sent.([]any)
		storedList, _ := stored.([]any)
		n.keepInList(t.Elem(), path, list, storedList)
	case kind == reflect.Map:
		for _, key := range slices.Sorted(maps.Keys(object)) {
			n.keep(t.Elem(), path+"."+key, object[key], storedObject[key], isPatch)
		}
	case isObject:
		n.keepInStruct(t, path, object, storedObject, isPatch)
	}
}

func (n *newerFields) keepInStruct(t reflect.Type, path string, sent, stored map[string]any, isPatch bool) {
	s := shapeOf(t)
	for k, name := range s.names {
		if stored[name] == nil || s.levels[k] == 0 {
			continue
		}

		fieldType := t.FieldByIndex(s.index[k]).Type
		fieldPath := strings.TrimPrefix(path+"."+name, ".")
		value, isSent := sent[name]
		switch {
		case isSent:
			n.keep(fieldType, fieldPath, value, stored[name], isPatch)
		case isPatch:
		case s.levels[k] > n.level:
			sent[name] = stored[name]
			n.kept = append(n.kept, fieldPath)
		case n.isSection(fieldType, stored[name]):
			section := map[string]any{}
			n.keep(fieldType, fieldPath, section, stored[name], false)
			if len(section) > 0 {
				sent[name] = section
			}
		}
	}
}

// isSection reports whether omitting an object only asks for the defaults of its fields. Omitting
// any other removes it, with its newer fields.
func (n *newerFields) isSection(t reflect.Type, stored any) bool {
	switch t {
	case reflect.TypeFor[*fsm.Stop](), reflect.TypeFor[*fsm.Networking]():
		return true
	case reflect.TypeFor[*fsm.Service](): // to a client that knows no internal services, no service means no public one
		service, _ := stored.(map[string]any)
		return service["internal"] != nil && n.level < fsm.LevelOf("field Service.internal")
	case reflect.TypeFor[fsm.BackupBucket](): // the alternative to a directory
		return false
	}
	return t.Kind() == reflect.Struct
}

// elementKeys names the field that identifies an element, for each type of which a resource has a list.
var elementKeys = map[string]string{
	"Dependency": "group", "FileMount": "path", "Link": "group", "Listener": "port",
	"Step": "threshold", "Tmpfs": "path", "Ulimit": "name", "VolumeMount": "name",
}

// keepInList pairs the elements that have the same key, in order.
func (n *newerFields) keepInList(element reflect.Type, path string, sent, stored []any) {
	field, hasKey := elementKeys[element.Name()]
	if !hasKey {
		return
	}

	unpaired := slices.Clone(stored)
	for k, value := range sent {
		key := keyOf(value, field)
		at := slices.IndexFunc(unpaired, func(other any) bool { return keyOf(other, field) == key })
		if at >= 0 {
			n.keep(element, fmt.Sprintf("%s[%d]", path, k), value, unpaired[at], false)
			unpaired = slices.Delete(unpaired, at, at+1)
		}
	}
}

// keyOf returns a field of an object as a string or a float64. An omitted number is 0.
func keyOf(value any, field string) any {
	object, _ := value.(map[string]any)
	if text, isText := object[field].(string); isText {
		return text
	}

	number, _ := object[field].(json.Number)
	key, _ := number.Float64() // the decoder reports what is no number
	return key
}

// note tells the user what was kept.
func (n *newerFields) note() string {
	return fmt.Sprintf("keeps settings that are newer than this client (%s); use a newer client to change them", strings.Join(n.kept, ", "))
}

// explain adds the note to a validation error, which may be about a field that the client has not sent.
func (n *newerFields) explain(err error) error {
	e, ok := errors.AsType[*fsm.Error](err)
	if !ok || e.Kind != fsm.Invalid || e.Hint != "" || len(n.kept) == 0 {
		return err
	}

	explained := *e
	explained.Hint = "the write " + n.note()
	return &explained
}

// mayOmitNewer reports whether the resource has fields that a cluster at some level knows, but the client does not.
func (r resource[T]) mayOmitNewer(c *call, clusterLevel int) bool {
	n := newerFields{level: c.level}
	return c.level < clusterLevel && n.existIn(reflect.TypeFor[T]())
}

// readKeepingNewer reads a description, with the newer fields that the resource has in a state.
// The command must be applied only if that resource is still the same.
func (r resource[T]) readKeepingNewer(c *call, s *fsm.State, raw []byte) (func(*uint64) fsm.Command, *newerFields, error) {
	n := &newerFields{level: c.level}
	old, exists := r.table(s).Get(r.key(c))

	// Encoding a description again would hide that it is malformed, or repeats a field.
	f := &faults{}
	if exists && r.mayOmitNewer(c, s.Level()) && f.read(raw, new(T)) == nil && len(f.twice) == 0 {
		sent, stored := objectOf(json.RawMessage(raw)), objectOf(old)
		if r.inherit != nil {
			stored = r.inherit(c, s, old, sent)
		}
		if sent != nil {
			n.keep(reflect.TypeFor[T](), "", sent, stored, false)
		}
		if len(n.kept) > 0 {
			raw, _ = json.Marshal(sent) // it was decoded from JSON
		}
	}

	command, err := r.read(c, decoderOf(raw))
	return command, n, n.explain(err)
}

// patchKeepingNewer returns a copy of a merge patch whose lists have the newer fields of a row, which may be nil.
func patchKeepingNewer[T any](c *call, old *T, patch map[string]any) map[string]any {
	patch = objectOf(patch)
	n := &newerFields{level: c.level}
	n.keep(reflect.TypeFor[T](), "", patch, objectOf(old), true)
	return patch
}

// objectOf returns a copy of a value as a JSON object with exact numbers, or nil if it is not an object.
func objectOf(v any) (object map[string]any) {
	raw, _ := json.Marshal(v) // rows and decoded JSON can be encoded
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	_ = d.Decode(&object)
	return object
}
