package groupapi

import (
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/volumeapi"
)

type Handlers struct {
	deps  Deps
	extra extra
}

func New(deps Deps) *Handlers {
	h := &Handlers{deps: deps}
	h.extra, _ = h.deps.Keys.(extra)
	return h
}

func (h *Handlers) get(c *api.Call, row any) any {
	return volumeapi.Views(c.Cluster().State(), row.(string))
}
