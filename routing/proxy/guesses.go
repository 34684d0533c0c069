package proxy

import (
	"maps"
	"net/netip"
	"sync"
	"time"
)

const (
	// A client may fail to log in 20 times at once, and then once per guessInterval.
	guessInterval = time.Second
	maxGuessDebt  = 19 * guessInterval
	// maxGuessers bounds the clients that a service tells apart. All others then count as one, but for as many
	// that have logged in before.
	maxGuessers = 4096
	// guesserBits is the IPv6 network that counts as one client: anybody can get one of this size.
	guesserBits = 48
)

// guesses limits the failed logins of each client of a service. The zero value is ready.
type guesses struct {
	mu sync.Mutex
	// paidAt is when a client's failures will be forgotten. The zero Addr stands for those who found the map full.
	paidAt  map[netip.Addr]time.Duration
	sweptAt time.Duration
	// admitted has clients that have logged in, so that a crowd of guessers does not lock them out.
	admitted map[netip.Addr]bool
}

// debt returns how long it takes until a client's failures are forgotten.
func (g *guesses) debt(client netip.Addr, now time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.paidAt[g.keyOf(client, now)]-now, 0)
}

// count notes an attempt. If the client has failed too often, it returns how long that must wait, also with the right
// password: otherwise the response would still tell it which guess was right.
func (g *guesses) count(client netip.Addr, now time.Duration, isRight bool) (wait time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()

	key := g.keyOf(client, now)
	debt := max(g.paidAt[key]-now, 0)
	if debt > maxGuessDebt {
		return debt - maxGuessDebt
	}

	if !isRight {
		g.paidAt[key] = now + debt + guessInterval
	} else if key.IsValid() && !g.admitted[key] {
		if len(g.admitted) >= maxGuessers {
			clear(g.admitted)
		}
		g.admitted[key] = true
	}
	return 0
}

// keyOf returns under which address a client's failures count. g.mu is held.
func (g *guesses) keyOf(client netip.Addr, now time.Duration) netip.Addr {
	if g.paidAt == nil {
		g.paidAt, g.admitted = map[netip.Addr]time.Duration{}, map[netip.Addr]bool{}
	}
	if now-g.sweptAt > guessInterval {
		g.sweptAt = now
		maps.DeleteFunc(g.paidAt, func(_ netip.Addr, at time.Duration) bool { return at <= now })
	}

	if client.Is6() {
		client = netip.PrefixFrom(client, guesserBits).Masked().Addr()
	}
	if _, isKnown := g.paidAt[client]; !isKnown && !g.admitted[client] && len(g.paidAt) >= maxGuessers {
		return netip.Addr{}
	}
	return client
}
