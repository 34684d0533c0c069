package password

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
	// maxGuessers bounds the clients that a service tells apart. Further ones count by their network, for as many
	// networks, and all others as one. Clients that have logged in before always count by themselves.
	maxGuessers = 4096
)

// guesserOf returns the addresses that count as one client. Anybody can get an IPv6 network of this size.
func guesserOf(client netip.Addr) netip.Prefix { return prefixOf(client, 32, 48) }

// guesserNetworkOf returns the addresses around a client that one provider is likely to have.
func guesserNetworkOf(client netip.Addr) netip.Prefix { return prefixOf(client, 16, 32) }

func prefixOf(client netip.Addr, bits4, bits6 int) netip.Prefix {
	if client.Is6() {
		return netip.PrefixFrom(client, bits6).Masked()
	}
	return netip.PrefixFrom(client, bits4).Masked()
}

// guesses limits the failed logins of each client of a service. The zero value is ready.
type guesses struct {
	mu sync.Mutex
	// paidAt is when a client's failures will be forgotten. The zero Prefix stands for the clients that found the map full.
	paidAt  map[netip.Prefix]time.Duration
	sweptAt time.Duration
	// admitted has clients that have logged in, so that a crowd of guessers does not lock them out.
	admitted map[netip.Prefix]bool
}

// debt returns how long it takes until a client's failures are forgotten.
func (g *guesses) debt(client netip.Addr, now time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.paidAt[g.keyOf(client, now)]-now, 0)
}

// count records an attempt. If the client has failed too often, it returns how long the client must wait, even with
// the right password: otherwise the response would reveal which guess was right.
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
	} else if key == guesserOf(client) && !g.admitted[key] {
		if len(g.admitted) >= maxGuessers {
			clear(g.admitted)
		}
		g.admitted[key] = true
	}
	return 0
}

// keyOf returns under which addresses a client's failures count. g.mu is held.
func (g *guesses) keyOf(client netip.Addr, now time.Duration) netip.Prefix {
	if g.paidAt == nil {
		g.paidAt, g.admitted = map[netip.Prefix]time.Duration{}, map[netip.Prefix]bool{}
	}
	if now-g.sweptAt > guessInterval {
		g.sweptAt = now
		maps.DeleteFunc(g.paidAt, func(_ netip.Prefix, at time.Duration) bool { return at <= now })
	}

	own, network := guesserOf(client), guesserNetworkOf(client)
	if _, isKnown := g.paidAt[own]; isKnown || g.admitted[own] || len(g.paidAt) < maxGuessers {
		return own
	}
	if _, isKnown := g.paidAt[network]; isKnown || len(g.paidAt) < 2*maxGuessers {
		return network
	}
	return netip.Prefix{}
}
