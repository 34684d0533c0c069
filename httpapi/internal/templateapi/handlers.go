// Package templateapi serves templates, their versions, and the artifacts and images that they run.
package templateapi

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Artifacts Artifacts // may be nil
	Images    Images    // may be nil: tags are then stored as they are
	// AllowEnv lists the variables that may be set although they make programs load code.
	AllowEnv []string
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps             Deps
	templateResource api.Resource[fsm.Template]
}

// New returns the handlers.
func New(deps Deps) *Handlers {
	h := &Handlers{deps: deps}
	h.templateResource = h.newTemplateResource()
	return h
}

// Resource returns how templates are written.
func (h *Handlers) Resource() api.Resource[fsm.Template] { return h.templateResource }
