package proxy

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"net/netip"
	"time"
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
	_, logIn := SlowSite(ctx, perHash, names...)
	return logIn
}

// SlowSite is [SlowLogins], and also returns a proxy that has the service as the group "site".
func SlowSite(ctx context.Context, perHash time.Duration, names ...string) (*Proxy, func(client netip.Addr, login string) int) {
	l := &logins{env: &env{life: ctx, clock: clock{time.Now()}, hashing: make(chan struct{}, 1)}, guesses: &guesses{}, queue: &hashQueue{}}
	l.compareHash = func(hash, password []byte) error {
		<-time.After(perHash)
		if !bytes.Equal(hash, password) {
			return errors.New("wrong")
		}
		return nil
	}

	users := map[string]*login{}
	for _, name := range names {
		users[name] = &login{hash: []byte("right")}
	}
	l.users.Store(&users)

	p := &Proxy{env: l.env, plans: &planner{}}
	p.plans.current.Store(&plan{targets: map[string]*target{"site": {site: site{logins: l}}, "public": {}}})

	return p, func(client netip.Addr, login string) int {
		_, refusal := l.authenticate(client, []byte("Basic "+base64.StdEncoding.EncodeToString([]byte(login))))
		return refusal.status
	}
}
