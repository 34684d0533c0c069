package proxy

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pacelinehq/paceline/fsm"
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

// plainSecrets stores secrets unencrypted.
type plainSecrets []byte

func (s plainSecrets) OpenSecret(context.Context, *fsm.Secret) ([]byte, error) { return s, nil }

// SlowSite returns a proxy with the group "site", and a function that logs in to it and returns the status of a refusal or 0.
// All users have the password "right", and checking a hash takes a time on the clock.
func SlowSite(ctx context.Context, perHash time.Duration, names ...string) (*Proxy, func(client netip.Addr, login string) int) {
	hash, _ := bcrypt.GenerateFromPassword([]byte("right"), bcrypt.MinCost) // both are valid
	var users plainSecrets
	for _, name := range names {
		users = fmt.Appendf(users, "%s:%s\n", name, hash)
	}

	c := newChecker(ctx, newClock(), slog.New(slog.DiscardHandler), users)
	c.CompareHash = func(_, sent []byte) error {
		<-time.After(perHash)
		if string(sent) != "right" {
			return errors.New("wrong")
		}
		return nil
	}
	l := c.Open("site", &fsm.Secret{}, nil)

	p := &Proxy{plans: &planner{}}
	p.plans.current.Store(&plan{targets: map[string]*target{"site": {site: site{logins: l}}, "public": {}}})

	return p, func(client netip.Addr, login string) int {
		_, refusal := l.authenticate(client, []byte("Basic "+base64.StdEncoding.EncodeToString([]byte(login))))
		return refusal.status
	}
}
