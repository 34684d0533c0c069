package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	defaultCookieName = "paceline"
	maxCookieName     = 64
)

// hasCookie reports whether the proxies set a session cookie for the service, which may be nil.
func (s *Service) hasCookie() bool {
	return s != nil && s.Stickiness.Strategy != "" && s.Stickiness.Strategy != StickyStateless
}

// SharesCookieWith reports whether a client may send the session cookie of one service to the other, which would then
// adopt or replace it. Clients keep cookies apart by name, host and path, but not by port. Either service may be nil.
func (s *Service) SharesCookieWith(o *Service) bool {
	if !s.hasCookie() || !o.hasCookie() {
		return false
	}
	if cmp.Or(s.Stickiness.CookieName, defaultCookieName) != cmp.Or(o.Stickiness.CookieName, defaultCookieName) {
		return false
	}
	if s.IsInternal() || o.IsInternal() { // all links lead to one address
		return s.IsInternal() && o.IsInternal()
	}
	if !s.coversPathsOf(o) && !o.coversPathsOf(s) {
		return false
	}

	hasSameHost := len(s.Hosts)+len(o.Hosts) == 0 || slices.ContainsFunc(s.Hosts, func(h string) bool { return slices.Contains(o.Hosts, h) })
	return hasSameHost || s.isFallbackOf(o) || o.isFallbackOf(s)
}

// coversPathsOf reports whether the service's path prefix matches every path of another service.
func (s *Service) coversPathsOf(o *Service) bool {
	return strings.HasPrefix(o.DecodedPathPrefix()+"/", strings.TrimRight(s.DecodedPathPrefix(), "/")+"/")
}

// isFallbackOf reports whether the service, through a wildcard or by naming no host, gets some requests for a host
// that another service names: those on a port or path that the other one does not serve.
func (s *Service) isFallbackOf(o *Service) bool {
	matchesHost := slices.ContainsFunc(o.Hosts, func(h string) bool {
		_, domain, _ := strings.Cut(h, ".")
		return len(s.Hosts) == 0 || slices.Contains(s.Hosts, "*."+domain)
	})
	hasOtherPort := slices.ContainsFunc(s.listenersOrShared(), func(l Listener) bool {
		return l.Protocol != ProtocolTCP && !slices.ContainsFunc(o.listenersOrShared(), func(other Listener) bool { return other.Port == l.Port })
	})
	hasOtherScheme := s.HasHTTPS() && !o.HasHTTPS()
	return matchesHost && (hasOtherPort || hasOtherScheme || !o.coversPathsOf(s))
}

// assignCookieName gives a group a cookie name of its own if it begins to have sessions, names no cookie, and would
// share the default one with another group. The group keeps that name when later writes name none. A group that
// already has sessions is never renamed, because its clients would lose them. old is nil for a new group.
func (tx *Tx) assignCookieName(g, old *Group) {
	if tx.Level() < LevelApplications || !g.Service.hasCookie() || g.Service.Stickiness.CookieName != "" {
		return
	}

	own := ownCookieName(g.Name)
	var needsOwn bool
	if old != nil && old.Service.hasCookie() {
		needsOwn = old.Service.Stickiness.CookieName == own
	} else {
		needsOwn = tx.isCookieTaken(g)
	}

	if needsOwn {
		service := *g.Service // the command's own value stays as it is
		service.Stickiness.CookieName = own
		g.Service = &service
	}
}

func (s *State) isCookieTaken(g *Group) bool {
	for name, other := range s.Groups.All() {
		if name != g.Name && g.Service.SharesCookieWith(other.Service) {
			return true
		}
	}
	return false
}

// ownCookieName returns the cookie name that only one group gets. A name that would be too long ends in a hash.
func ownCookieName(group string) string {
	name := defaultCookieName + "_" + group
	if len(name) <= maxCookieName {
		return name
	}

	sum := sha256.Sum256([]byte(group))
	suffix := fmt.Sprintf("_%x", sum[:4])
	return name[:maxCookieName-len(suffix)] + suffix
}

// HasCustomCookie reports whether a user has chosen the name of a group's session cookie.
func (s *Stickiness) HasCustomCookie(group string) bool {
	return s.CookieName != "" && s.CookieName != defaultCookieName && s.CookieName != ownCookieName(group)
}

// hasIDSessions reports whether any group has hash or shared sessions, whose cookie is a plain ID.
func (s *State) hasIDSessions() bool {
	for _, g := range s.Groups.All() {
		if g.Service.hasCookie() && g.Service.Stickiness.Strategy != StickyTable {
			return true
		}
	}
	return false
}

// UnsignedIDsUntil returns the time until which a group's clients may have got unsigned session IDs, and false if they never have.
func (s *State) UnsignedIDsUntil(group string) (time.Time, bool) {
	c, hasCluster := s.Clusters.Get(clusterKey)
	g, hasGroup := s.Groups.Get(group)
	if !hasCluster || !hasGroup || !g.CreatedAt.Before(c.SignedIDsSince) {
		return time.Time{}, false
	}
	return c.SignedIDsSince, true
}

// restoreSignedIDsSince keeps the IDs of restored sessions valid. For a state from before signed IDs, the restore is the upgrade.
func (tx *Tx) restoreSignedIDsSince(staged *State) {
	live, exists := tx.Clusters.Get(clusterKey)
	if !exists || live.FeatureLevel < LevelDefaults {
		return
	}

	var since time.Time
	if source, hasSource := staged.Clusters.Get(clusterKey); hasSource && source.FeatureLevel >= LevelDefaults {
		since = source.SignedIDsSince
	} else if tx.hasIDSessions() {
		since = tx.Meta.Time
	}

	if !since.Equal(live.SignedIDsSince) {
		tx.edit(&tx.State.Clusters, live, func(row *ClusterInfo) { row.SignedIDsSince = since })
	}
}
