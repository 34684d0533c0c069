// Package backupapi serves backups, restores, drills and backup schedules.
package backupapi

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Backups Backups // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps    Deps
	driller Driller // nil if Backups runs no drills
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	h := &Handlers{deps: deps}
	h.driller, _ = deps.Backups.(Driller)
	return h
}
