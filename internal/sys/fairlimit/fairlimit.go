// Package fairlimit counts the uses of a limited resource, so that no holder can keep the others out.
//
// Up to the limit, anybody gets a place. Above it lies a reserve, in which a holder gets a place only if it has fewer
// than remain free. So one holder can use the whole limit but none of the reserve, a second greedy one gets half of the
// reserve, and holders of a few places get through.
package fairlimit

import (
	"log/slog"
	"sync"
	"time"
)

// fullFor is how long a pool counts as full after it last was at its limit.
const fullFor = 30 * time.Second

// Holder is whom a place is charged to. The zero value is nobody.
type Holder struct {
	// Kind and Name describe the holder in the log, as in "token" and "ci".
	Kind, Name string
	// Key distinguishes holders of the same name.
	Key uint64
}

// Config describes a pool.
type Config struct {
	// Name is the plural noun for the places, such as "blocking reads".
	Name string
	// Reserve comes on top of Limit, and must not exceed it.
	Limit, Reserve int
	Logger         *slog.Logger
}

// ReserveOf returns the usual reserve for a limit.
func ReserveOf(limit int) int { return limit / 4 }

// Pool counts places by holder.
type Pool struct {
	cfg Config

	mu      sync.Mutex
	used    int
	held    map[Holder]int
	refused uint64
	// fullSince and fullAt are the first and the latest moment of an episode at the limit.
	fullSince, fullAt time.Time
	loggedAt          time.Time
}

// New returns a pool whose places are all free.
func New(cfg Config) *Pool { return &Pool{cfg: cfg, held: map[Holder]int{}} }

// Take charges a place to a holder, or reports that it gets none.
func (p *Pool) Take(h Holder) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	free := p.cfg.Limit + p.cfg.Reserve - p.used
	if p.used >= p.cfg.Limit && p.held[h] >= free {
		p.refused++
		p.logLargestHolder()
		return false
	}

	p.used++
	p.held[h]++
	if p.used == p.cfg.Limit && time.Since(p.fullAt) >= fullFor {
		p.fullSince = time.Now()
	}
	return true
}

// Release frees a place that Take has charged to a holder.
func (p *Pool) Release(h Holder) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.used >= p.cfg.Limit {
		p.fullAt = time.Now()
	}

	p.used--
	p.held[h]--
	if p.held[h] == 0 {
		delete(p.held, h)
	}
}

// logLargestHolder now and then names the holder to look at, which a status must not show to every viewer. p.mu is held.
func (p *Pool) logLargestHolder() {
	if time.Since(p.loggedAt) < fullFor {
		return
	}
	p.loggedAt = time.Now()

	var largest Holder
	for h, n := range p.held {
		if n > p.held[largest] {
			largest = h
		}
	}

	// The log may block, and other holders must not wait for it.
	go p.cfg.Logger.Warn("the API is at a limit; refusing the clients that hold the most",
		"of", p.cfg.Name, "limit", p.cfg.Limit, "client", largest.Kind+" "+largest.Name, "holds", p.held[largest])
}

// Usage is the state of a pool.
type Usage struct {
	Name        string
	Used, Limit int
	// Refused counts the places that were not granted.
	Refused uint64
	// FullSince is when the pool reached its limit; zero unless it is at the limit, or has been lately.
	FullSince time.Time
}

// Usage returns the state of the pool now.
func (p *Pool) Usage() Usage {
	p.mu.Lock()
	defer p.mu.Unlock()

	u := Usage{Name: p.cfg.Name, Used: p.used, Limit: p.cfg.Limit, Refused: p.refused}
	if p.used >= p.cfg.Limit || time.Since(p.fullAt) < fullFor {
		u.FullSince = p.fullSince
	}
	return u
}
