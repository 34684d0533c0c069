package diagnosis

import (
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// sessionCookieShared reports a group whose clients may also send or get the session cookie of another group.
// Of two such groups, the later one by name is reported.
func sessionCookieShared(d *diagnosis) {
	// A group that names its hosts exactly is compared only with groups that can serve one of them.
	var all, broad []*fsm.Group
	byHost := map[string][]*fsm.Group{}

	for name, g := range d.State.Groups.All() {
		if g.Deleting || !g.Service.SharesCookieWith(g.Service) { // it has no cookie
			continue
		}

		hosts := g.Service.Hosts
		candidates := [][]*fsm.Group{broad}
		if len(hosts) == 0 || slices.ContainsFunc(hosts, func(h string) bool { return strings.HasPrefix(h, "*") }) {
			candidates = [][]*fsm.Group{all}
			broad = append(broad, g)
		}
		for _, host := range hosts {
			candidates = append(candidates, byHost[host])
			byHost[host] = append(byHost[host], g)
		}
		all = append(all, g)

		if other := firstSharingCookie(g, candidates); other != nil {
			d.report(name, time.Time{}, "rename one cookie, which ends that group's sessions once: paceline group update "+name+" --session-cookie NAME",
				"groups %s and %s use the same session cookie: a client of both loses its sessions", other.Name, name)
		}
	}
}

func firstSharingCookie(g *fsm.Group, candidates [][]*fsm.Group) *fsm.Group {
	for _, list := range candidates {
		for _, other := range list {
			if g.Service.SharesCookieWith(other.Service) {
				return other
			}
		}
	}
	return nil
}
