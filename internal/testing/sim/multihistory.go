package sim

import (
	"maps"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// MultiWrite is a put or a deletion that a client has sent to a multi-writer keyspace.
type MultiWrite struct {
	Value    string // empty for a deletion
	Revision uint64 // 0 unless the write was acknowledged
}

// LastWriteWon reports whether a key may hold final after the given writes, once its replicas have converged.
//
// Several writes may qualify. Two replicas can assign the same revision, and a write that was
// not acknowledged may have taken effect with any revision. A deleted key has no revision to compare.
func LastWriteWon(writes []MultiWrite, final store.Value) bool {
	var highest uint64
	for _, write := range writes {
		highest = max(highest, write.Revision)
	}

	exists := final.Revision != 0
	if !exists && highest == 0 {
		return true
	}
	if exists && final.Revision < highest {
		return false
	}

	return slices.ContainsFunc(writes, func(write MultiWrite) bool {
		switch {
		case write.Value != string(final.Value):
			return false
		case write.Revision == 0:
			return true
		case exists:
			return write.Revision == final.Revision
		default:
			return write.Revision == highest
		}
	})
}

// multiHistory records the writes to the multi-writer keyspace. It is read only after the clients have stopped.
type multiHistory struct {
	mu     sync.Mutex
	byKey  map[string][]MultiWrite
	hasAck bool
}

func (h *multiHistory) add(key string, write MultiWrite) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.byKey == nil {
		h.byKey = map[string][]MultiWrite{}
	}
	h.byKey[key] = append(h.byKey[key], write)
	h.hasAck = h.hasAck || write.Revision != 0
}

func (h *multiHistory) keys() []string {
	return slices.Sorted(maps.Keys(h.byKey))
}
