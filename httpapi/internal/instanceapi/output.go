package instanceapi

import (
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// instanceOutput responds with the last lines of an instance. The route has the rights of logs.
func (h *Handlers) instanceOutput(c *api.Call) error {
	_, i, err := api.StateWith(c, func(c *api.Call, s *fsm.State) (*fsm.Instance, error) { return s.InstanceOrRun(c.Param("instance")) })
	if err != nil {
		return err
	}

	out, err := h.deps.Output(c.Ctx, i)
	if err != nil {
		return err
	}
	if out.Lines == nil {
		out.Lines = []string{}
	}
	return c.JSON(http.StatusOK, out)
}
