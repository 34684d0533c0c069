package logged

import "sync"

// Holds keeps the cleaner from dropping the records that frozen tables read. A read of a dropped record fails, so a missing
// hold costs a backup or a job, and never a value.
type Holds struct {
	mu      sync.Mutex
	records map[*uint64]struct{}
}

// Add holds the records from one on; none for 0. The caller has the lock of the shard that it has frozen. release may be called twice.
func (h *Holds) Add(record uint64) (release func()) {
	if record == 0 {
		return func() {}
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.records == nil {
		h.records = map[*uint64]struct{}{}
	}
	h.records[&record] = struct{}{}

	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.records, &record)
	}
}

// Oldest returns the oldest record that is held; 0 for none.
func (h *Holds) Oldest() (oldest uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for record := range h.records {
		oldest = Older(oldest, *record)
	}
	return oldest
}
