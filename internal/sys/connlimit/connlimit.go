// Package connlimit caps the connections of a port so that unauthenticated clients cannot fill it.
//
// At the cap, a new connection evicts an unauthenticated one: the oldest from the address that has the most. A
// connection first gets a second to authenticate, so a burst of legitimate clients waits instead of evicting each
// other. Authenticated connections are never evicted.
//
// A port with a reserve also keeps one authenticated client from filling it; see [Conn.Hold].
package connlimit

import (
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

const (
	// grace is how long a connection is safe from eviction after it has arrived or lost its protection.
	grace = time.Second
	// crowdedFor is how long a port counts as crowded after it last had no free place.
	crowdedFor = 30 * time.Second
	// refusalTimeout bounds the write of a refusal.
	refusalTimeout = 100 * time.Millisecond
)

// Config describes one port.
type Config struct {
	// Max is the most open connections, apart from Reserve.
	Max int
	// Reserve comes on top of Max, for the holders that have claimed few connections. Nobody can claim its last quarter,
	// so the port can always accept a connection and learn whose it is.
	Reserve int
	// Refusal is sent to a new client when no connection can be evicted. If it is empty, the client waits.
	Refusal string
	Logger  *slog.Logger
}

// Limiter counts the connections of one port.
type Limiter struct {
	cfg    Config
	claims *fairlimit.Pool

	mu        sync.Mutex
	open      int
	evictable candidates
	// changed is closed when a place may have become available; nil while nobody waits.
	changed chan struct{}

	evicted uint64
	// crowdedSince and crowdedAt are the first and the latest shortage of an episode. fullAt is the latest one in
	// which no connection could be evicted.
	crowdedSince, crowdedAt, fullAt time.Time
}

// New returns a limiter without connections.
func New(cfg Config) *Limiter {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}

	claims := fairlimit.New(fairlimit.Config{Name: "connections", Limit: cfg.Max, Reserve: cfg.Reserve * 3 / 4, Logger: cfg.Logger})
	return &Limiter{cfg: cfg, claims: claims}
}

// Claims returns the state of the connections that are charged to a holder.
func (l *Limiter) Claims() fairlimit.Usage { return l.claims.Usage() }

// Usage is the state of a port.
type Usage struct {
	Open, Max int
	// Evicted counts the connections that were closed for new ones.
	Evicted uint64
	// CrowdedSince is when the port began to run out of places; zero if it has not done so lately.
	CrowdedSince time.Time
	// IsFull says that a client has lately been refused, or has waited, because no connection could be evicted. It also
	// says that holders have lately claimed Max connections.
	IsFull bool
}

// Usage returns the state of the port now.
func (l *Limiter) Usage() Usage {
	l.mu.Lock()
	defer l.mu.Unlock()

	u := Usage{Open: l.open, Max: l.cfg.Max, Evicted: l.evicted, IsFull: time.Since(l.fullAt) < crowdedFor}
	if time.Since(l.crowdedAt) < crowdedFor {
		u.CrowdedSince = l.crowdedSince
	}

	if since := l.claims.Usage().FullSince; !since.IsZero() {
		u.IsFull = true
		u.CrowdedSince = since
	}
	return u
}

// Listen returns a listener whose connections count against the cap. It belongs below TLS, so that it also counts
// clients that never finish a handshake.
func (l *Limiter) Listen(raw net.Listener) net.Listener {
	return &listener{Listener: raw, limiter: l, closed: make(chan struct{})}
}

// shortage is the reason why a connection has no place yet.
type shortage struct {
	// victim has been chosen for eviction, and the caller closes it.
	victim *Conn
	// isFull says that all connections are authenticated or in use.
	isFull bool
	// wait is the longest time until the next attempt, and changed ends that wait early.
	wait    time.Duration
	changed <-chan struct{}
}

// admit gives a connection a place, or returns why there is none.
func (l *Limiter) admit(raw net.Conn, arrived time.Time) (*Conn, shortage) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.open < l.cfg.Max+l.cfg.Reserve {
		c := &Conn{Conn: raw, limiter: l, client: clientOf(raw.RemoteAddr())}
		l.open++
		l.evictable.add(c)
		return c, shortage{}
	}

	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	victim := l.evictable.first()
	if time.Since(arrived) >= grace { // a connection that is still within its grace has been in use meanwhile
		victim = l.evictable.firstPastGrace()
	}
	if victim == nil {
		l.noteCrowding()
		l.fullAt = time.Now()
		return nil, shortage{isFull: true, wait: grace, changed: l.changed}
	}
	if age := time.Since(victim.since); age < grace {
		return nil, shortage{wait: grace - age, changed: l.changed}
	}

	l.noteCrowding()
	l.evicted++
	return nil, shortage{victim: victim}
}

// noteCrowding begins or extends an episode. l.mu is held.
func (l *Limiter) noteCrowding() {
	now := time.Now()
	if now.Sub(l.crowdedAt) >= crowdedFor {
		l.crowdedSince = now
	}
	l.crowdedAt = now
}

// wake ends the waits for a place. l.mu is held.
func (l *Limiter) wake() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

type listener struct {
	net.Listener
	limiter *Limiter
	once    sync.Once
	closed  chan struct{}

	logging  sync.Mutex
	loggedAt time.Time
}

// Accept implements [net.Listener]. It accepts before it looks for a place, so nobody is evicted without need.
func (l *listener) Accept() (net.Conn, error) {
	for {
		raw, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		if c := l.place(raw); c != nil {
			return c, nil
		}
		_ = raw.Close()
	}
}

// place waits for a place. It returns nil if the client is refused, or the listener is closed.
func (l *listener) place(raw net.Conn) *Conn {
	refusal := l.limiter.cfg.Refusal
	arrived := time.Now()
	for {
		c, short := l.limiter.admit(raw, arrived)
		switch {
		case c != nil:
			return c
		case short.victim != nil:
			l.evict(short.victim)
			continue
		case short.isFull && refusal != "":
			_ = raw.SetWriteDeadline(time.Now().Add(refusalTimeout))
			_, _ = io.WriteString(raw, refusal)
			return nil
		}

		select {
		case <-short.changed:
		case <-time.After(short.wait):
		case <-l.closed:
			return nil
		}
	}
}

// evict closes a connection, and now and then logs its address, which a status must not show to every viewer.
func (l *listener) evict(victim *Conn) {
	_ = victim.Close()

	l.logging.Lock()
	defer l.logging.Unlock()
	if time.Since(l.loggedAt) >= crowdedFor {
		l.loggedAt = time.Now()
		l.limiter.cfg.Logger.Warn("a port is at its limit of connections; closing unauthenticated ones",
			"address", l.Addr().String(), "limit", l.limiter.cfg.Max, "client", victim.client)
	}
}

// Close implements [net.Listener].
func (l *listener) Close() error {
	err := l.Listener.Close()
	l.once.Do(func() { close(l.closed) })
	return err
}
