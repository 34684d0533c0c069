package store

import (
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// A store that was too slow is banned for minBan, and twice as long each further time, up to maxBan.
const (
	minBan = 10 * time.Second
	maxBan = 10 * time.Minute
)

// banList has the stores that were dropped for being slow. Its zero value is empty.
type banList struct {
	mu      sync.Mutex
	byStore map[uint64]ban
}

type ban struct {
	until  time.Time
	length time.Duration
}

// add bans a store, unless it is banned already: one slow moment drops it from many shards.
func (l *banList) add(store uint64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	b := l.byStore[store]
	if !now.After(b.until) {
		return
	}
	if now.Sub(b.until) > maxBan { // the last ban is too old to count
		b.length = 0
	}
	b.length = async.Backoff{First: minBan, Max: maxBan}.Next(b.length)
	b.until = now.Add(b.length)

	if l.byStore == nil {
		l.byStore = map[uint64]ban{}
	}
	l.byStore[store] = b
}

func (l *banList) has(store uint64, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return now.Before(l.byStore[store].until)
}
