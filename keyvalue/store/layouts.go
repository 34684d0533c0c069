package store

import (
	"encoding/json"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// layouts are the newest layouts of resharded keyspaces that a store has seen. They are in its log, because a recovery of the
// cluster can lose a switch after the store has deleted the old shards.
type layouts struct {
	mu         sync.Mutex
	byKeyspace map[uint64]fsm.StoredLayout
}

type layoutRecord struct {
	Keyspace uint64           `json:"keyspace"`
	Stored   fsm.StoredLayout `json:"stored"`
}

func (r layoutRecord) encode() []byte {
	raw, _ := json.Marshal(r) // numbers and texts always encode
	return append([]byte{recordLayout}, raw...)
}

func (l *layouts) replay(raw []byte) error {
	var r layoutRecord
	if err := json.Unmarshal(raw, &r); err != nil {
		return err
	}

	if r.Keyspace != 0 { // else it is a [lineageRecord]
		l.byKeyspace[r.Keyspace] = r.Stored
	}
	return nil
}

// note logs a keyspace's layout if it is new. That must precede all that the store does because of it.
func (l *layouts) note(w *writer, k *fsm.Keyspace) {
	if k.Generation == 0 || k.IsReshardTarget() {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	old := l.byKeyspace[k.ID]
	wasSplit := k.Generation == old.Generation && k.Shards > old.Layout.Shards
	if k.Generation > old.Generation || wasSplit {
		l.byKeyspace[k.ID] = k.StoredLayout()
		w.identify(layoutRecord{k.ID, k.StoredLayout()}.encode())
	}
}

// rewrite logs the layouts again, before older records are dropped, except those of deleted keyspaces.
func (l *layouts) rewrite(w *writer, st *fsm.State) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for id, stored := range l.byKeyspace {
		if id <= st.Revision() && keyspaceWithID(st, id) == nil {
			delete(l.byKeyspace, id)
		} else {
			w.identify(layoutRecord{id, stored}.encode())
		}
	}
}

func (l *layouts) of(keyspace uint64) (fsm.StoredLayout, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	stored, has := l.byKeyspace[keyspace]
	return stored, has
}

// goneFrom returns the test for the shards that a store must delete when it sees a state. live has its keyspaces by ID.
func goneFrom(st *fsm.State, live map[uint64]*fsm.Keyspace) func(replica.ID) bool {
	needsRecovery := map[uint64]bool{}

	return func(id replica.ID) bool {
		k := live[id.Keyspace]
		switch {
		case k == nil:
			return !st.MayBeLost(id.Keyspace)
		case id.Generation == k.Generation && id.Division != k.Division():
			return replaced(st, k, id)
		case id.Generation <= k.Generation:
			_, isCurrent := id.NumberIn(k)
			return !isCurrent
		case k.IsResharding() && id.Generation == k.Reshard.Generation:
			return false
		}

		// The reshard was aborted, or lost with the end of the cluster's log. Then this may be the only copy.
		if _, known := needsRecovery[k.ID]; !known {
			needsRecovery[k.ID] = st.NeedsRecovery(k.Name)
		}
		return !needsRecovery[k.ID]
	}
}
