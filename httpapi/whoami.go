package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func whoami(c *call) error {
	t := c.caller
	who := client.Caller{Name: t.Name, Role: t.Role, ExpiresAt: t.ExpiresAt, Routes: map[string]client.RouteScope{}, Denied: map[string]string{}}
	for _, r := range c.s.routes {
		if scope, whyNot := scopeOf(t, r); whyNot == "" {
			who.Routes[r.id] = scope
		} else {
			who.Denied[r.id] = whyNot
		}
	}
	return c.json(http.StatusOK, who)
}

// scopeOf returns the names for which [call.admit] lets a token use a route, or why there are none.
func scopeOf(t *fsm.Token, r *route) (scope client.RouteScope, whyNot string) {
	if !Access(t.Role).allows(r.access) {
		return scope, "requires the role " + string(r.access)
	}
	if limitedToNames(t, r) {
		scope.Names = t.Groups
		if !slices.ContainsFunc(pathParams(r.path), func(p string) bool { return p == "instance" || slices.Contains(scopedNouns, p) }) {
			return scope, "requires a token that is not limited to some groups"
		}
	}
	if r.data != "" && Access(t.Role) != Admin {
		for _, right := range t.Data {
			if pattern, how, _ := strings.Cut(right, ":"); how == "rw" || r.data == dataRead {
				scope.Data = append(scope.Data, pattern)
			}
		}
		if len(scope.Data) == 0 {
			return scope, "requires access to the data of a keyspace"
		}
	}
	return scope, ""
}
