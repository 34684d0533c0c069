// Package backupapi serves backups, restores, drills and backup schedules.
package backupapi

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Backups Backups // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct{ deps Deps }

// New returns the handlers.
func New(deps Deps) *Handlers { return &Handlers{deps: deps} }
