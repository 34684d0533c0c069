package turnhistory

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

const (
	// A history remembers the last maxErasures erasures for at most erasureMemory, for the turns that were under way.
	maxErasures   = 32
	erasureMemory = time.Hour

	// erasedText replaces a text that may have an erased key's data.
	erasedText = "(erased)"
)

// erasure decides what concerns some erased keys.
type erasure struct {
	keys durablekeys.ErasedKeys
	// isErased has the same keys.
	isErased map[string]bool
	names    names
	// at is its time, by the node's clock.
	at time.Time
}

func newErasure(keys durablekeys.ErasedKeys) *erasure {
	e := &erasure{keys: keys, isErased: map[string]bool{}, names: newNames(keys.Keys)}
	for _, key := range keys.Keys {
		e.isErased[string(key)] = true
	}
	return e
}

// has reports whether a key of a group is erased.
func (e *erasure) has(group, key string) bool { return group == e.keys.Group && e.isErased[key] }

// isLinkedBy reports whether a link in a group's record leads to an erased key.
func (e *erasure) isLinkedBy(group string, l *durablekeys.TurnLink) bool {
	return l != nil && isBetweenKeys(l.Kind) && e.has(cmp.Or(l.Group, group), string(l.Key))
}

func isBetweenKeys(kind string) bool {
	return kind == durablekeys.KindMessage || kind == durablekeys.KindQuestion
}

// redact returns the record of another key without what concerns the erased ones. hasTheirData says that this key may have some.
func (e *erasure) redact(group string, data []byte, hasTheirData bool) (_ []byte, hasChanged bool) {
	r := readRecord(data)
	before := encodeRecord(&r)
	isTheirMessage := e.isLinkedBy(group, r.CausedBy)
	concerns := func(text string) bool { return isTheirMessage || e.names.areInShortened(text) }
	listed := len(r.Changed) + len(r.Deleted) + len(r.Indexes) + len(r.Listed) + len(r.Started)

	switch {
	case isTheirMessage:
		r.Cause, r.CausedBy, r.TraceID = r.CausedBy.Kind+" from an erased key", nil, ""
	case !isBetweenKeys(r.Kind) && concerns(r.Cause):
		r.Cause = r.Kind + " " + erasedText
	}
	if r.Error != "" && concerns(r.Error+"…") { // it may end with a cut
		r.Error = erasedText
	}
	if r.TaskEnding != "" && (hasTheirData || concerns(r.TaskEnding)) {
		r.TaskEnding = erasedText
	}

	r.Changed = slices.DeleteFunc(r.Changed, concerns)
	r.Deleted = slices.DeleteFunc(r.Deleted, concerns)
	r.Indexes = slices.DeleteFunc(r.Indexes, concerns)
	r.Listed = slices.DeleteFunc(r.Listed, concerns)
	r.Started = slices.DeleteFunc(r.Started, func(l durablekeys.TurnLink) bool { return e.isLinkedBy(group, &l) })
	r.Omitted += listed - len(r.Changed) - len(r.Deleted) - len(r.Indexes) - len(r.Listed) - len(r.Started)
	for n, l := range r.Started {
		if l.Name != "" && concerns(l.Name) {
			r.Started[n].Name = erasedText
		}
	}

	after := encodeRecord(&r)
	return after, !bytes.Equal(after, before)
}

// Erase removes what concerns some keys, also from the turns that are under way. Without keys, it forgets all turns.
// It searches without the lock, for which turns wait.
func (h *History) Erase(keys durablekeys.ErasedKeys) {
	h.erasing.Lock()
	defer h.erasing.Unlock()

	if len(keys.Keys) == 0 {
		h.clear()
		return
	}

	e := newErasure(keys)
	records, inputs := h.beginErasure(e)
	receivers := e.receiversIn(records)

	var edits []edit
	for _, r := range records {
		if e.has(r.group(), r.key.id.name) {
			edits = append(edits, edit{pooled: r})
		} else if data, hasChanged := e.redact(r.group(), r.data, receivers[r.key.id]); hasChanged {
			edits = append(edits, edit{pooled: r, data: data})
		}
	}
	for _, input := range inputs {
		mayHaveTheirData := receivers[input.key.id] || turnjson.HasAnswers(input.data) // an answer does not name its key
		if e.has(input.group(), input.key.id.name) || mayHaveTheirData || e.names.areIn(string(input.data)) {
			edits = append(edits, edit{pooled: input})
		}
	}
	h.apply(edits)
}

// pooled is an entry and its pool.
type pooled struct {
	*entry
	pool *pool
}

func (p pooled) group() string { return p.key.group.name }

// edit gives an entry other data, or with nil removes it.
type edit struct {
	pooled
	data []byte
}

// receiversIn returns the keys that have got a message from an erased one. Their values may have its data, without its name.
func (e *erasure) receiversIn(records []pooled) map[keyID]bool {
	receivers := map[keyID]bool{}
	for _, r := range records {
		if e.isLinkedBy(r.group(), readRecord(r.data).CausedBy) {
			receivers[r.key.id] = true
		}
	}
	return receivers
}

func (h *History) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.reset()
	h.erasures, h.clearedAt = nil, time.Now()
}

// beginErasure applies an erasure to all turns that end from here on, and returns the entries of the earlier ones.
func (h *History) beginErasure(e *erasure) (records, inputs []pooled) {
	h.mu.Lock()
	defer h.mu.Unlock()

	e.at = time.Now()
	h.erasures = slices.DeleteFunc(h.erasures, func(earlier *erasure) bool { return reflect.DeepEqual(earlier.keys, e.keys) })
	h.erasures = append(h.erasures, e)
	h.forgetErasures()
	return append(h.successes.all(), h.failures.all()...), h.inputs.all()
}

// forgetErasures drops the erasures past their limits. Turns that were under way then leave no record. The caller has the lock.
func (h *History) forgetErasures() {
	for len(h.erasures) > maxErasures || (len(h.erasures) > 0 && time.Since(h.erasures[0].at) >= erasureMemory) {
		h.clearedAt = h.erasures[0].at
		h.erasures = slices.Delete(h.erasures, 0, 1)
	}
}

func (h *History) apply(edits []edit) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, e := range edits {
		switch {
		case e.isRemoved():
		case e.data == nil:
			e.pool.remove(e.entry)
		default:
			e.pool.rewrite(e.entry, e.data)
		}
	}
}
