package store

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// lineage remembers which part of the cluster's history a store has acted on. It is in the store's log, so that the store
// notices when the Raft log has lost that part. See ADR 117.
type lineage struct {
	mu    sync.Mutex
	known lineageRecord
}

// lineageRecord is logged as a layout without a keyspace, which releases up to 0.5.0 ignore.
type lineageRecord struct {
	// Index is that of the newest state in which the store has seen a row of its shards change.
	Index uint64 `json:"index,omitempty"`
	// Handled has the IDs of the losses of the Raft log that the store has dealt with.
	Handled []string `json:"handled,omitempty"`
	// Keyspaces, by ID, add to those of earlier records.
	Keyspaces map[uint64]keyspaceOrigin `json:"keyspaces,omitempty"`
}

// keyspaceOrigin tells a keyspace from one that has got the same ID in another history.
type keyspaceOrigin struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
}

func (r lineageRecord) encode() []byte {
	raw, _ := json.Marshal(r) // numbers, texts and the cluster's times always encode
	return append([]byte{recordLayout}, raw...)
}

func newLineage() *lineage {
	return &lineage{known: lineageRecord{Keyspaces: map[uint64]keyspaceOrigin{}}}
}

// replay takes the fields that a record has, and keeps the others.
func (l *lineage) replay(raw []byte) error { return json.Unmarshal(raw, &l.known) }

// note logs that the store acts on a keyspace's rows in a state. That must precede all that it does because of them.
func (l *lineage) note(w *writer, st *fsm.State, k *fsm.Keyspace) {
	l.mu.Lock()
	defer l.mu.Unlock()

	name := k.Name
	if k.Staged != nil {
		name = k.Staged.Name
	}

	noted := l.known.Keyspaces[k.ID]
	isNew := noted.Name != name || !noted.Created.Equal(k.CreatedAt)
	if !isNew && l.known.Index == st.Index() {
		return
	}

	record := lineageRecord{Index: st.Index(), Handled: l.known.Handled} // 0.5.0 may trim the older records
	if isNew {
		record.Keyspaces = map[uint64]keyspaceOrigin{k.ID: {name, k.CreatedAt}}
	}
	l.known.Index = record.Index
	maps.Copy(l.known.Keyspaces, record.Keyspaces)
	w.identify(record.encode())
}

// rewrite logs everything again, before older records are dropped, except the keyspaces that were deleted.
func (l *lineage) rewrite(w *writer, st *fsm.State) {
	l.mu.Lock()
	defer l.mu.Unlock()

	maps.DeleteFunc(l.known.Keyspaces, func(id uint64, _ keyspaceOrigin) bool {
		return id <= st.Revision() && keyspaceWithID(st, id) == nil && !st.MayBeLost(id)
	})
	w.identify(l.known.encode())
}

// isAffectedBy reports whether the store has acted on entries of a loss that it has not dealt with. It has never seen
// a tail that was not committed.
func (l *lineage) isAffectedBy(losses map[string]uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	for id, from := range losses {
		if from <= l.known.Index && !slices.Contains(l.known.Handled, id) {
			return true
		}
	}
	return false
}

// noteHandled logs that the store has dealt with these losses. The cluster uses their indexes again.
func (l *lineage) noteHandled(w *writer, losses map[string]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	before := len(l.known.Handled)
	for id := range losses {
		if !slices.Contains(l.known.Handled, id) {
			l.known.Handled = append(l.known.Handled, id)
		}
	}
	if len(l.known.Handled) > before {
		w.identify(lineageRecord{Handled: l.known.Handled}.encode())
	}
}

// originOf returns what a keyspace's ID stood for when the store last saw it.
func (l *lineage) originOf(id uint64) (origin keyspaceOrigin, isKnown bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	origin, isKnown = l.known.Keyspaces[id]
	return origin, isKnown
}
