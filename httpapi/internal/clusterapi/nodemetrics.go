package clusterapi

import (
	"net/http"

	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// getNodeMetrics serves clients that cannot ask a node themselves, as with a token that only this node accepts.
func (h *Handlers) getNodeMetrics(c *api.Call) error {
	_, n, err := api.StateWith(c, findNode)
	if err != nil {
		return err
	}

	text, err := h.deps.NodeMetrics(c.Ctx, n.Name)
	if err != nil {
		return err
	}
	c.Send(http.StatusOK, api.TypeText, text)
	return nil
}
