package proxy

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/password"
)

// Secrets decrypts the secrets that hold the passwords of services, with its method OpenSecret.
type Secrets = password.Secrets

// passwordsStamp identifies the value of a service's password secret; "" if it has none.
func passwordsStamp(s *fsm.State, service *fsm.Service) string {
	if service.BasicAuthSecret == "" {
		return ""
	}
	if secret, exists := s.Secrets.Get(service.BasicAuthSecret); exists {
		return secret.Name + "/" + fsm.SecretHash(secret)
	}
	return service.BasicAuthSecret
}

// loginsOf returns the logins of a new target, or nil if it asks for no password. before may be nil.
func (p *planner) loginsOf(s *fsm.State, t, before *target) *password.Logins {
	var earlier *password.Logins
	switch {
	case t.spec.BasicAuthSecret == "":
		return nil
	case before != nil && before.stamp.passwords == t.stamp.passwords:
		return before.logins
	case before != nil:
		earlier = before.logins
	}

	secret, _ := s.Secrets.Get(t.spec.BasicAuthSecret)
	return p.passwords.Open(t.group, secret, earlier)
}

// GroupsRefusingLogins returns the sorted groups at which, within the last 30 seconds, a first login got 429
// because too many passwords waited for bcrypt.
func (p *Proxy) GroupsRefusingLogins() (groups []string) {
	pl := p.plans.current.Load()
	if pl == nil {
		return nil
	}

	for group, t := range pl.targets {
		if t.logins != nil && t.logins.IsRefusing() {
			groups = append(groups, group)
		}
	}
	slices.Sort(groups)
	return groups
}
