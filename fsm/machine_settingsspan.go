package fsm

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// settingsSpan says that a resource had the same settings at all its revisions from Since to Until, so a conditional
// write accepts any of them. It counts only while Until is the resource's revision: one that is out of date accepts nothing.
type settingsSpan struct {
	// Resource is the resource's noun and key; see spanKey.
	Resource string `json:"resource"`
	Since    uint64 `json:"since"`
	Until    uint64 `json:"until"`
}

var settingsSpanTable = tableSpec[settingsSpan]{
	Name: "settingsSpans", Noun: "span of revisions", Private: true, Key: func(s *settingsSpan) string { return s.Resource },
}

func spanKey(noun, key string) string { return noun + "/" + key }

// volatileKinds are those whose rows change while their settings stay.
var volatileKinds = slices.DeleteFunc(slices.Clone(kinds), func(k *kind) bool { return len(k.volatile) == 0 })

// CheckRevision is like the function [CheckRevision], but also accepts an earlier revision of a resource
// if only its status has changed since. Below [LevelSafeguards] there is no difference.
func (s *State) CheckRevision(noun, key string, want *uint64, have uint64) error {
	if want != nil && *want < have && !s.MayBeLost(*want) { // no span has seen the entries that a recovery lost
		span, exists := s.settingsSpans.Get(spanKey(noun, key))
		if exists && span.Until == have && span.Since <= *want {
			return nil
		}
	}
	return CheckRevision(noun, key, want, have)
}

// followSettings updates the spans for the changes since mark, which must not be rolled back afterwards.
func (tx *Tx) followSettings(mark int) {
	if tx.reset { // the changes are not all there
		return
	}

	for _, c := range tx.changes[mark:] {
		for _, k := range volatileKinds {
			if k.Table == c.Table && tx.Level() >= LevelSafeguards {
				tx.followSetting(k, c)
			}
		}
	}
}

func (tx *Tx) followSetting(k *kind, c Change) {
	// A span takes no revision, and no watcher hears of it.
	unrecorded := table.Journal{Generation: tx.State.generation, Revision: new(uint64), Changes: new([]Change)}
	spans, key := table.Of(&tx.State.settingsSpans), spanKey(k.noun, c.Key)
	if c.Created() || c.Removed() || !bytes.Equal(k.settings(c.Old()), k.settings(c.New())) {
		spans.Delete(unrecorded, key)
		return
	}

	span := &settingsSpan{Resource: key, Since: c.OldRevision(), Until: RevisionOf(c.New())}
	if last, exists := tx.settingsSpans.Get(key); exists && last.Until == span.Since {
		span.Since = last.Since
	}
	spans.Put(unrecorded, span)
}

// settings encodes a row without its revision and its volatile fields. Rows are not compared as values,
// because an empty list is nil on a replica that has read it from a snapshot.
func (k *kind) settings(row any) []byte {
	copied := reflect.New(k.Type)
	copied.Elem().Set(reflect.ValueOf(row).Elem())
	for _, index := range k.volatile {
		copied.Elem().Field(index).SetZero()
	}
	*revisionField(copied.Interface()) = 0

	raw, _ := json.Marshal(copied.Interface()) // it is a row
	return raw
}
