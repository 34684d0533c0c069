package httpapi

import (
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/openapi"
	"github.com/pacelinehq/paceline/httpapi/internal/scalingapi"
)

// Contract is what the route table declares of an operation.
type Contract struct {
	ID, Method, Path string
	Answer           reflect.Type // nil for none

	HasBody, HasJSONBody, HasExample bool
	AcceptsPreconditions             bool
	// NeedsGuardedCommand says that only the table can get the precondition into the log.
	NeedsGuardedCommand     bool
	HasETag, Revalidates    bool
	Paged, Labelled, Socket bool
}

func contractOf(r *api.Route) Contract {
	e := openapi.Examples[r.ID]
	return Contract{
		ID: r.ID, Method: r.Method, Path: r.Path, Answer: reflect.TypeOf(r.Answer),
		HasBody: r.Body != nil || r.Media != "", HasJSONBody: r.Body != nil, HasExample: e.Body != "" || e.File != "",
		AcceptsPreconditions: r.AcceptsPreconditions(), NeedsGuardedCommand: r.Target != nil && r.IsOneCommand(),
		HasETag: r.ETag != 0, Revalidates: r.Revalidates(),
		Paged: r.Paged, Labelled: r.Labelled, Socket: r.Status == http.StatusSwitchingProtocols,
	}
}

// Contracts returns those of all operations.
func Contracts() (list []Contract) {
	for _, r := range table() {
		list = append(list, contractOf(r))
	}
	return list
}

// PlantedFault breaks the contract of one operation.
type PlantedFault struct {
	Name, Operation string
	// Finding is a part of what the contract test must report.
	Finding string
	plant   func(*api.Route)
}

// Contract returns that of an operation of this server, after planting a fault if it has one.
func (s *Server) Contract(id string, fault PlantedFault) Contract {
	routes := s.core.Routes()
	r := routes[slices.IndexFunc(routes, func(r *api.Route) bool { return r.ID == id })]
	if fault.plant != nil {
		fault.plant(r)
	}
	return contractOf(r)
}

// PlantedFaults are mistakes that the author of a route can make.
var PlantedFaults = []PlantedFault{
	{"ignores a precondition", "put-secret", "If-Match of another revision", func(r *api.Route) {
		r.Target, r.Conditional = nil, true
	}},
	{"checks another row", "drain-node", "If-None-Match", func(r *api.Route) { r.Target = api.GroupTarget }},
	{"proposes without the precondition", "retry-group", "lacks the precondition", func(r *api.Route) {
		handle := r.Handle
		r.Handle = func(c *api.Call) error {
			c.Ctx = c.Request().Context()
			return handle(c)
		}
	}},
	{"cuts a list", "list-all-activities", "pages of one item", func(r *api.Route) {
		r.Handle = func(c *api.Call) error {
			p, s, err := c.StatePage()
			if err != nil {
				return err
			}
			return c.JSON(http.StatusOK, client.List[*fsm.Activity]{Items: scalingapi.NewestActivities(s, time.Time{}, time.Time{}, p.Limit)})
		}
	}},
	{"has no pages", "list-all-activities", "neither paged nor", func(r *api.Route) { r.Paged = false }},
	{"has no label filter", "list-nodes", "no label filter", func(r *api.Route) { r.Labelled = false }},
	{"lacks an example", "scale-group", "no example", func(r *api.Route) { r.ID = "resize-group" }},
	{"sends no ETag", "get-why", "ETag", func(r *api.Route) { r.ETag = api.ETagOfSettings }},
	{"never gives 304", "get-pool", "304", func(r *api.Route) { r.ETag = api.ETagOfRow }},
}

// AwaitEvents returns once the list of events has those of the cluster's present state.
func (s *Server) AwaitEvents() { s.topics.events.Await(s.core.Cluster().State().Index()) }
