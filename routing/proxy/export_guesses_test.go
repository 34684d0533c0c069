package proxy

import (
	"net/netip"
	"time"
)

// WaitsAfterACrowdOfGuessers returns how long the right password must wait after more clients have failed than a service
// tells apart: for a user who has logged in before, and for an unauthenticated client.
func WaitsAfterACrowdOfGuessers(user netip.Addr) (known, unknown time.Duration) {
	var g guesses
	g.count(user, 0, true)

	guesser := netip.MustParseAddr("10.0.0.0")
	for range 2 * maxGuessers {
		guesser = guesser.Next()
		g.count(guesser, 0, false)
	}
	return g.count(user, 0, true), g.count(user.Next(), 0, true)
}
