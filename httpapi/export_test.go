package httpapi

import (
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"slices"
)

// EventsOf derives the events of a change set.
var EventsOf = eventsOf

// Watchers is how many readers wait for services.
func (s *Server) Watchers() int64 { return int64(s.waits.watchers.Usage().Used) }

// LimitWaits gives blocking reads, streams and watchers a lower limit each. Metrics keep showing the earlier pools.
func (s *Server) LimitWaits(n int) { s.waits = newWaitPools(n, n, n, slog.New(slog.DiscardHandler)) }

// Feeds is of how many services somebody waits for news.
func (s *Server) Feeds() int {
	s.directory.mu.Lock()
	defer s.directory.mu.Unlock()
	return len(s.directory.feeds)
}

// WithoutOutput cuts the output of instances from a JSON document.
func WithoutOutput(document []byte) []byte { return withoutOutput(document) }

// ElementKeys names the field by which the elements of a list are paired.
var ElementKeys = elementKeys

// IsReadOnly reports whether only the cluster sets a field.
func IsReadOnly(typeName, field string) bool { return slices.Contains(notes[typeName].readOnly, field) }

// PutBodies returns the type of every JSON body of a PUT.
func PutBodies() (types []reflect.Type) {
	for _, r := range routes() {
		if r.method == http.MethodPut && r.body != nil {
			types = append(types, reflect.TypeOf(r.body))
		}
	}
	return types
}

// Document renders the OpenAPI document.
func Document() ([]byte, error) { return document(routes()) }

// IDsOfExamples returns the operations that have a row among the examples.
func IDsOfExamples() []string { return slices.Sorted(maps.Keys(examples)) }

// PathExamples has the example of each parameter of a path.
var PathExamples = pathExamples

// IsOpenToOwners reports whether a route accepts the token of an instance whose group owns the keyspace in its path.
func IsOpenToOwners(id string) bool {
	return slices.ContainsFunc(routes(), func(r *route) bool { return r.id == id && r.own == "keyspace" })
}
