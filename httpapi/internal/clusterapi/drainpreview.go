package clusterapi

import (
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

func (h *Handlers) previewDrain(c *api.Call) error {
	s, n, err := api.StateWith(c, findNode)
	if err != nil {
		return err
	}
	moves, err := h.deps.Fleet.PreviewDrain(s, n.Name)
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.List[client.DrainMove]{Items: moves})
}
