package store

import (
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// A store that loses the lead by two failures within lossesCountFor does not get it back for steadyAfter. Losses that
// follow each other within sameFailure have one cause.
const (
	lossesCountFor = time.Minute
	steadyAfter    = 30 * time.Second
	sameFailure    = 2 * time.Second
)

// lostLeads remembers which stores have lost the lead of a shard by a failure. Its zero value is empty.
type lostLeads struct {
	mu      sync.Mutex
	byStore map[uint64]lostLead
}

type lostLead struct {
	at         time.Time
	isRepeated bool
}

// see records a change of a shard's row that drops its leader, although that store should keep the shard.
func (l *lostLeads) see(before, after fsm.Replicas, targets []uint64) {
	isFailure := slices.Contains(targets, before.Leader) && !slices.Contains(after.InSync, before.Leader)
	if !isFailure {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	now, last := time.Now(), l.byStore[before.Leader]
	if since := now.Sub(last.at); since > sameFailure {
		last.isRepeated = since < lossesCountFor
	}
	last.at = now

	if l.byStore == nil {
		l.byStore = map[uint64]lostLead{}
	}
	l.byStore[before.Leader] = last
}

// isUnsteady reports whether a store should not get the lead back yet.
func (l *lostLeads) isUnsteady(store uint64, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	last := l.byStore[store]
	return last.isRepeated && now.Sub(last.at) < steadyAfter
}
