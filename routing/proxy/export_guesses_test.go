package proxy

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/password"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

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

	c := password.NewChecker(ctx, timed.NewClock(), slog.New(slog.DiscardHandler), users)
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
		_, refusal := l.Authenticate(client, []byte("Basic "+base64.StdEncoding.EncodeToString([]byte(login))))
		return refusal.Status
	}
}
