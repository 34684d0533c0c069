package store

import (
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/internal/insync"
)

const (
	// With more than maxFewStores stores, patience grows to latenessFactor times the slowest response of the last
	// latenessLasts, and at most to maxPatience.
	maxFewStores   = 8
	latenessFactor = 4
	latenessLasts  = time.Minute
	maxPatience    = 6 * time.Second
)

// lateness remembers how late other stores have responded. Each replica that is dropped and added again costs all
// nodes two log entries, so in a large cluster on busy machines, dropping late ones would make more of them late.
type lateness struct {
	mu    sync.Mutex
	worst time.Duration
	at    time.Time
}

// note records how long a store has taken to respond.
func (l *lateness) note(took time.Duration) {
	if took*latenessFactor <= insync.MinPatience {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); took >= l.worst || now.Sub(l.at) > latenessLasts {
		l.worst, l.at = took, now
	}
}

// patience returns how long an entry waits for a store now.
func (l *lateness) patience(st *fsm.State, now time.Time) time.Duration {
	if st.Stores.Len() <= maxFewStores {
		return insync.MinPatience
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.at) > latenessLasts {
		return insync.MinPatience
	}
	return min(latenessFactor*l.worst, maxPatience)
}
