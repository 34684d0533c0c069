package secretapi

import (
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/input/htpasswd"
)

// Apply cannot open secrets, so these checks give users their error at once. Two writes that race can pass them; the
// proxies then admit nobody.

const passwordsHint = "write one USER:PASSWORD per line, or the output of htpasswd -nB USER"

// CheckAccessRules refuses a group whose new password secret has no logins.
func (h *Handlers) CheckAccessRules(c *api.Call, g *fsm.Group) error {
	service := g.Service
	if service == nil || service.IsInternal() || service.BasicAuthSecret == "" {
		return nil
	}

	s, err := c.StrongState()
	if err != nil {
		return err
	}
	old := &fsm.Service{}
	if stored, exists := s.Groups.Get(g.Name); exists && stored.Service != nil {
		old = stored.Service
	}

	name := service.BasicAuthSecret
	if name == old.BasicAuthSecret || h.deps.Secrets == nil || !c.Reaches("secret", name) { // Apply reports the rest
		return nil
	}
	value, exists, err := h.valueFor(c, s, name)
	if err != nil || !exists {
		return err
	}
	if err := checkPasswords(c, name, value); err != nil {
		return fsm.Errorf(fsm.Invalid, "secret", name, "is not usable for the basic authentication of group %s: %v", g.Name, err).WithHint(passwordsHint)
	}
	return nil
}

// checkPasswordsValue refuses a new value for a secret that services check passwords against, unless it has logins.
func checkPasswordsValue(c *api.Call, s *fsm.State, name string, value []byte) error {
	users := s.PasswordUsers(name)
	if len(users) == 0 {
		return nil
	}

	if err := checkPasswords(c, name, value); err != nil {
		return fsm.Errorf(fsm.Invalid, "secret", name, "holds the passwords of group %s, and the new value is not usable: %v", strings.Join(users, ", "), err).
			WithHint("nothing was changed; " + passwordsHint)
	}
	return nil
}

// checkPasswords returns why a secret's value has no usable logins, and sets the call's warning if some are doubtful.
func checkPasswords(c *api.Call, name string, value []byte) error {
	warning, err := htpasswd.Check(value)
	if warning != "" {
		c.PasswordsWarning = "secret " + name + ": " + warning
	}
	return err
}
