package password

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"net/netip"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// WaitsAfterACrowdOfGuessers returns how long the right password must wait after more clients have failed than a service
// tells apart: for a user who has logged in before, and for a first login from the next address.
func WaitsAfterACrowdOfGuessers(user netip.Addr, stride uint32) (known, unknown time.Duration) {
	var g guesses
	g.count(user, 0, true)

	for k := range uint32(3 * maxGuessers) {
		guesser, _ := netip.AddrFromSlice(binary.BigEndian.AppendUint32(nil, 10<<24+k*stride))
		g.count(guesser, 0, false)
	}
	return g.count(user, 0, true), g.count(user.Next(), 0, true)
}

// SlowLogins returns a function that logs in to a service, and returns the status of a refusal or 0. All users have the
// password "right", and checking a hash takes a time on the clock.
func SlowLogins(ctx context.Context, perHash time.Duration, names ...string) func(client netip.Addr, login string) int {
	l := &Logins{checker: NewChecker(ctx, timed.NewClock(), nil, nil), guesses: &guesses{}, queue: &hashQueue{}}
	l.checker.CompareHash = func(hash, sent []byte) error {
		<-time.After(perHash)
		if !bytes.Equal(hash, sent) {
			return errors.New("wrong")
		}
		return nil
	}

	users := map[string]*login{}
	for _, name := range names {
		users[name] = &login{hash: []byte("right")}
	}
	l.users.Store(&users)

	return func(client netip.Addr, login string) int {
		_, refusal := l.Authenticate(client, []byte("Basic "+base64.StdEncoding.EncodeToString([]byte(login))))
		return refusal.Status
	}
}
