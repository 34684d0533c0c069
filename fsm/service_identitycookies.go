package fsm

import "slices"

const maxIdentityCookies = 16

func (r *ShardRoute) validateIdentityCookies(f *fieldErrors) {
	const field = "service.routeByShard.identityCookies"
	if r.IdentityCookies == nil || len(*r.IdentityCookies) == 0 {
		return
	}

	names := *r.IdentityCookies
	f.check(r.Durable, field, "needs durable keys")
	f.check(len(names) <= maxIdentityCookies, field, "has %d cookies; at most %d are allowed", len(names), maxIdentityCookies)
	if n := slices.IndexFunc(names, func(name string) bool { return !cookiePattern.MatchString(name) }); n >= 0 {
		f.add(field, "has %q; write the name of one cookie, such as sid, without its value", short(names[n]))
	}
}

// IdentityCookies returns the names of the cookies that the service has declared to identify a client. If there are any, session
// is the name of the cookie of the service's own sessions, or "" if it has none.
func (s *Service) IdentityCookies() (names []string, session string) {
	if s.RouteByShard == nil || s.RouteByShard.IdentityCookies == nil {
		return nil, ""
	}

	if s.hasCookie() {
		session = s.WithDefaults().Stickiness.CookieName
	}
	return *s.RouteByShard.IdentityCookies, session
}
