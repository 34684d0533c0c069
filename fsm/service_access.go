package fsm

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// The access rules of a service are its allowFrom and basicAuthSecret. They hold for the whole group on every public
// listener. Only a write that names them removes them: a file that omits them needs a reviewed plan, and a restore
// keeps them.

const maxAllowFrom = 1024

// IsRestricted reports whether there is a service, and it admits only some addresses or users.
func (s *Service) IsRestricted() bool {
	return s != nil && (len(s.AllowFrom) > 0 || s.BasicAuthSecret != "")
}

// NeedsPrivateNodes reports whether the service's instances must not listen on public addresses, where clients could
// bypass the proxy.
func (s *Service) NeedsPrivateNodes() bool { return s.IsInternal() || s.IsRestricted() }

// AllowedRanges returns the valid entries of AllowFrom.
func (s *Service) AllowedRanges() (ranges []netip.Prefix) {
	for _, text := range s.AllowFrom {
		if r, ok := parseAddressRange(text); ok {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// parseAddressRange reads an address, or a range in CIDR notation.
func parseAddressRange(text string) (netip.Prefix, bool) {
	if strings.Contains(text, "/") {
		r, err := netip.ParsePrefix(text)
		return r, err == nil
	}

	addr, err := netip.ParseAddr(text)
	return netip.PrefixFrom(addr, addr.BitLen()), err == nil && addr.Zone() == ""
}

func (s *Service) validateAccess(f *fieldErrors) {
	const secret = "service.basicAuthSecret"
	f.check(s.BasicAuthSecret == "" || ValidName(s.BasicAuthSecret), secret, "must be the name of a secret that holds lines of USER:PASSWORD")
	f.check(s.BasicAuthSecret == "" || !s.hasTCP(), secret, needsHTTP)

	const field = "service.allowFrom"
	if len(s.AllowFrom) > maxAllowFrom {
		f.add(field, "has %d entries, at most %d are allowed", len(s.AllowFrom), maxAllowFrom)
		return
	}
	for _, text := range s.AllowFrom {
		switch r, ok := parseAddressRange(text); {
		case !ok:
			f.add(field, "has %.64q, which is not an IP address or a range such as 203.0.113.0/24", text)
		case r.Addr().Is4In6():
			f.add(field, "has %s; write IPv4 addresses without ::ffff:", text)
		case r != r.Masked():
			f.add(field, "has %s; write %s for the one address, or %s for the whole range", text, r.Addr(), r.Masked())
		}
	}
}

// checkPasswordSecret refuses a secret that a service newly names if it is out of reach, missing, or one of those that
// no deployer may use. old is nil for a new group.
func (tx *Tx) checkPasswordSecret(g, old *Group) error {
	secret := passwordSecretOf(g)
	if secret == "" || secret == passwordSecretOf(old) {
		return nil
	}

	if err := tx.mayTouch("secret", secret); err != nil {
		return err
	}
	if !tx.Secrets.Has(secret) {
		return Errorf(NotFound, "secret", secret, "does not exist").
			WithHint("store lines of USER:PASSWORD first: paceline secret set %s < FILE", secret)
	}
	if notifiers := tx.NotifiersOfSecret(secret); len(notifiers) > 0 {
		return Errorf(Conflict, "secret", secret, "holds a URL of notifier %s", notifiers[0]).WithHint("store the passwords in a secret of their own")
	}
	return cmp.Or(tx.checkNotBackupSecret(secret, "used for basic authentication"), tx.checkNotCertificateSecret(secret, "password check"))
}

// checkCanBeRestricted refuses a service's first access rule if its instances could only run where clients reach them
// directly. old is nil for a new group.
func (tx *Tx) checkCanBeRestricted(g, old *Group) error {
	if !g.Service.IsRestricted() || (old != nil && old.Service.IsRestricted()) {
		return nil
	}

	exposing, pinned := "", tx.VolumeNode(g.Name)
	for name, n := range tx.Nodes.All() {
		switch {
		case pinned != "" && name != pinned, pinned == "" && !g.Selects(n):
		case g.IsExposedOn(n):
			exposing = name
		default:
			return nil
		}
	}
	if exposing == "" {
		return nil
	}
	return Errorf(Conflict, "group", g.Name, "cannot have access rules: it can only run on nodes such as %s, whose instances listen on a public address where clients could bypass them", exposing).
		WithHint("give the node a private --instance-address; or close its --instance-ports with a firewall, and start it with --allow-public-instances")
}

func passwordSecretOf(g *Group) string {
	if g == nil || g.Service == nil {
		return ""
	}
	return g.Service.BasicAuthSecret
}

// PasswordUsers lists the groups whose service checks passwords against a secret.
func (s *State) PasswordUsers(secret string) (groups []string) {
	for name, g := range s.Groups.All() {
		if secret != "" && passwordSecretOf(g) == secret {
			groups = append(groups, name)
		}
	}
	return groups
}

// explainAccess says which access rules a public service loses.
func (i *PlanItem) explainAccess(old, s *Service) {
	if old == nil || s == nil || s.IsInternal() {
		return
	}

	if len(old.AllowFrom) > 0 && len(s.AllowFrom) == 0 {
		i.Publishes = true
		i.say("ITS SERVICE OPENS TO ALL ADDRESSES")
	}
	if old.BasicAuthSecret != "" && s.BasicAuthSecret == "" {
		i.Publishes = true
		i.say("ITS SERVICE NO LONGER ASKS FOR A PASSWORD")
	}
}

// mergeRestoredGroups runs after a restore, so that an old snapshot publishes nothing.
func (tx *Tx) mergeRestoredGroups(live *State) {
	tx.keepServicesPrivate(live)
	tx.keepProjectsPrivate(live)

	for name, before := range live.Groups.All() {
		g, isRestored := tx.Groups.Get(name)
		if isRestored && before.Service.IsRestricted() && g.Service != nil && !g.Service.IsInternal() {
			tx.keepAccessRules(g, before.Service, live)
		}
	}
}

// keepAccessRules gives a restored group the rules and passwords of its live service. Older ones could admit somebody
// who has been locked out since.
func (tx *Tx) keepAccessRules(g *Group, rules *Service, live *State) {
	tx.keepLiveSecret(live, rules.BasicAuthSecret)
	if slices.Equal(g.Service.AllowFrom, rules.AllowFrom) && g.Service.BasicAuthSecret == rules.BasicAuthSecret {
		return
	}

	service := new(*g.Service)
	service.AllowFrom = rules.AllowFrom
	service.BasicAuthSecret = rules.BasicAuthSecret
	cause := "the restored snapshot has other access rules; the service keeps its allowFrom and basicAuthSecret"
	if service.hasTCP() && service.BasicAuthSecret != "" {
		service = nil
		cause = "the service has a tcp listener in the restored snapshot, which cannot ask for a password, and was not published"
	}

	tx.edit(&tx.State.Groups, g, func(g *Group) { g.Service = service })
	tx.record(g.Name, Activity{Type: ActivityKeptInternal, Cause: cause})
}
