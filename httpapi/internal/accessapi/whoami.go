package accessapi

import (
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

func (h *Handlers) whoami(c *api.Call) error {
	t := c.Caller
	who := client.Caller{Name: t.Name, Role: t.Role, ExpiresAt: t.ExpiresAt, Routes: map[string]client.RouteScope{}, Denied: map[string]string{}}
	for _, r := range h.deps.Routes() {
		if scope, whyNot := api.ScopeOf(t, r); whyNot == "" {
			who.Routes[r.ID] = scope
		} else {
			who.Denied[r.ID] = whyNot
		}
	}
	return c.JSON(http.StatusOK, who)
}
