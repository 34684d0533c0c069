package store

import (
	"encoding/json"
	"maps"
	"math"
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
	// Revision is that state's. Earlier has such pairs of older states, in order; a record of one state leaves them out.
	Revision uint64      `json:"revision,omitempty"`
	Earlier  []stateMark `json:"earlier,omitzero"`
	// Handled has the IDs of the losses of the Raft log that the store has dealt with.
	Handled []string `json:"handled,omitempty"`
	// Keyspaces, by ID, add to those of earlier records.
	Keyspaces map[uint64]keyspaceOrigin `json:"keyspaces,omitempty"`
}

// stateMark is the index and the revision of a state.
type stateMark struct {
	Index    uint64 `json:"i"`
	Revision uint64 `json:"r"`
}

// maxMarks bounds [lineageRecord.Earlier].
const maxMarks = 256

// advance makes a state the newest one. It drops the marks that the state's index proves to be of a lost history, and thins out
// the oldest ones if there are too many.
func (r *lineageRecord) advance(to stateMark) {
	if r.Revision != 0 {
		r.Earlier = append(r.Earlier, stateMark{r.Index, r.Revision})
	}
	r.Earlier = slices.DeleteFunc(r.Earlier, func(m stateMark) bool { return m.Index >= to.Index })
	r.Index, r.Revision = to.Index, to.Revision

	if len(r.Earlier) > maxMarks {
		var kept []stateMark
		for n, m := range r.Earlier {
			if n%2 == 0 || n >= maxMarks/2 {
				kept = append(kept, m)
			}
		}
		r.Earlier = kept
	}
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
func (l *lineage) replay(raw []byte) error {
	var record lineageRecord
	if err := json.Unmarshal(raw, &record); err != nil {
		return err
	}

	if record.Index != 0 {
		l.known.advance(stateMark{record.Index, record.Revision})
	}
	if record.Earlier != nil {
		l.known.Earlier = record.Earlier
	}
	if record.Handled != nil {
		l.known.Handled = record.Handled
	}
	maps.Copy(l.known.Keyspaces, record.Keyspaces)
	return nil
}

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

	record := lineageRecord{Index: st.Index(), Revision: st.Revision(), Handled: l.known.Handled} // 0.5.0 may trim the older records
	if isNew {
		record.Keyspaces = map[uint64]keyspaceOrigin{k.ID: {name, k.CreatedAt}}
	}
	l.known.advance(stateMark{record.Index, record.Revision})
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

	from, hasLoss := l.firstUnhandled(losses)
	return hasLoss && from <= l.known.Index
}

// sharedRevision returns the newest revision that the store has seen before all losses that it has not dealt with. It returns 0
// if it knows none, or does not know where the histories part.
func (l *lineage) sharedRevision(losses map[string]uint64) (revision uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	from, hasLoss := l.firstUnhandled(losses)
	if !hasLoss || from > l.known.Index { // only the epochs on the disk show the loss
		return 0
	}

	for _, m := range l.known.Earlier {
		if m.Index < from {
			revision = m.Revision
		}
	}
	return revision
}

// firstUnhandled returns the first lost index of the losses that the store has not dealt with. The caller has the lock.
func (l *lineage) firstUnhandled(losses map[string]uint64) (first uint64, hasLoss bool) {
	first = math.MaxUint64
	for id, from := range losses {
		if !slices.Contains(l.known.Handled, id) {
			first, hasLoss = min(first, from), true
		}
	}
	return first, hasLoss
}

// noteHandled logs that the store has dealt with these losses. The cluster uses their indexes again.
func (l *lineage) noteHandled(w *writer, losses map[string]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	from, hasLoss := l.firstUnhandled(losses)
	if !hasLoss {
		return
	}

	for id := range losses {
		if !slices.Contains(l.known.Handled, id) {
			l.known.Handled = append(l.known.Handled, id)
		}
	}
	if from <= l.known.Index { // a later loss must not take a revision of this one for shared
		l.known.Revision = 0
		l.known.Earlier = append([]stateMark{}, slices.DeleteFunc(l.known.Earlier, func(m stateMark) bool { return m.Index >= from })...)
	}
	w.identify(l.known.encode())
}

// originOf returns what a keyspace's ID stood for when the store last saw it.
func (l *lineage) originOf(id uint64) (origin keyspaceOrigin, isKnown bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	origin, isKnown = l.known.Keyspaces[id]
	return origin, isKnown
}
