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
	who := client.Caller{Name: t.Name, Role: t.Role, ExpiresAt: t.ExpiresAt, Routes: map[string]client.RouteScope{}}
	for _, r := range c.s.routes {
		if scope, ok := scopeOf(t, r); ok {
			who.Routes[r.id] = scope
		}
	}
	return c.json(http.StatusOK, who)
}

// scopeOf returns the names for which [call.admit] lets a token use a route; false for none.
func scopeOf(t *fsm.Token, r *route) (scope client.RouteScope, ok bool) {
	if limitedToNames(t, r) {
		scope.Names = t.Groups
		if !slices.ContainsFunc(pathParams(r.path), func(p string) bool { return p == "instance" || slices.Contains(scopedNouns, p) }) {
			return scope, false
		}
	}
	if r.data != "" && Access(t.Role) != Admin {
		for _, right := range t.Data {
			if pattern, how, _ := strings.Cut(right, ":"); how == "rw" || r.data == dataRead {
				scope.Data = append(scope.Data, pattern)
			}
		}
		if len(scope.Data) == 0 {
			return scope, false
		}
	}
	return scope, Access(t.Role).allows(r.access)
}
