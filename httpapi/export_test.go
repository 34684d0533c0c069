package httpapi

import (
	"maps"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/eventapi"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/httpapi/internal/openapi"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

// table is the table of routes, for tests that need no server.
func table() []*api.Route { return unservedTopics().routes() }

var allKinds = sync.OnceValue(func() api.Kinds { return unservedTopics().kinds })

// EventsOf derives the events of a change set.
func EventsOf(set fsm.ChangeSet) []client.Event { return eventapi.EventsOf(allKinds(), set) }

// Watchers is how many readers wait for services.
func (s *Server) Watchers() int64 {
	waits := s.Waits()
	at := slices.IndexFunc(waits, func(u fairlimit.Usage) bool { return u.Name == "service watchers" })
	return int64(waits[at].Used)
}

// LimitWaits gives blocking reads, streams and watchers a lower limit each.
func (s *Server) LimitWaits(n int) { s.core.LimitWaits(n) }

// Feeds is how many services have waiting readers.
func (s *Server) Feeds() int { return s.topics.services.Feeds() }

// WithoutOutput cuts the output of instances from a JSON document.
func WithoutOutput(document []byte) []byte { return api.WithoutOutput(document) }

// IsReadOnly reports whether only the cluster sets a field.
func IsReadOnly(typeName, field string) bool {
	return slices.Contains(jsonbody.Notes[typeName].ReadOnly, field)
}

// Routes returns the table of routes.
var Routes = table

// Document renders the OpenAPI document.
func Document() ([]byte, error) { return openapi.Render(table()) }

// IDsOfExamples returns the operations that have a row among the examples.
func IDsOfExamples() []string { return slices.Sorted(maps.Keys(openapi.Examples)) }

// PathExamples has the example of each parameter of a path.
var PathExamples = openapi.PathExamples

// IsOpenToOwners reports whether a route accepts the token of an instance whose group owns the keyspace in its path.
func IsOpenToOwners(id string) bool {
	return slices.ContainsFunc(table(), func(r *api.Route) bool { return r.ID == id && r.Own == "keyspace" })
}

// unservedTopics returns topics without dependencies, whose routes can be listed but not called.
func unservedTopics() *topics { return newTopics(Config{}, &api.Server{}, 0) }

// Access is what a caller must be to use a route.
type Access = api.Access

// The levels of access.
const (
	Public   = api.Public
	Viewer   = api.Viewer
	Operator = api.Operator
	Deployer = api.Deployer
	Admin    = api.Admin
)
