package groupapi

import (
	core "github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/secretapi"
)

type Deps struct {
	Server  *core.Server
	Secrets *secretapi.Handlers
}

type Handlers struct {
	Deps
	Keys Keys
	deps Deps
}

func (h *Handlers) get(c *core.Call) {
	h.deps.Keys.(splitter).Split()
	c.Cluster().(leaver).Leave()
}
