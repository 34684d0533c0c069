package httpapi

import (
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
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

func contractOf(r *route) Contract {
	e := examples[r.id]
	return Contract{
		ID: r.id, Method: r.method, Path: r.path, Answer: reflect.TypeOf(r.answer),
		HasBody: r.body != nil || r.media != "", HasJSONBody: r.body != nil, HasExample: e.body != "" || e.file != "",
		AcceptsPreconditions: r.acceptsPreconditions(), NeedsGuardedCommand: r.target != nil && r.isOneCommand(),
		HasETag: r.etag != 0, Revalidates: r.revalidates(),
		Paged: r.paged, Labelled: r.labelled, Socket: r.status == http.StatusSwitchingProtocols,
	}
}

// Contracts returns those of all operations.
func Contracts() (list []Contract) {
	for _, r := range routes() {
		list = append(list, contractOf(r))
	}
	return list
}

// PlantedFault breaks the contract of one operation.
type PlantedFault struct {
	Name, Operation string
	// Finding is a part of what the contract test must report.
	Finding string
	plant   func(*route)
}

// Contract returns that of an operation of this server, after planting a fault if it has one.
func (s *Server) Contract(id string, fault PlantedFault) Contract {
	r := s.routes[slices.IndexFunc(s.routes, func(r *route) bool { return r.id == id })]
	if fault.plant != nil {
		fault.plant(r)
	}
	return contractOf(r)
}

// PlantedFaults are mistakes that the author of a route can make.
var PlantedFaults = []PlantedFault{
	{"ignores a precondition", "put-secret", "If-Match of another revision", func(r *route) {
		r.target, r.conditional = nil, true
	}},
	{"checks another row", "drain-node", "If-None-Match", func(r *route) { r.target = groupTarget }},
	{"proposes without the precondition", "retry-group", "lacks the precondition", func(r *route) {
		r.handle = func(c *call) error {
			c.ctx = c.gin.Request.Context()
			return retryGroup(c)
		}
	}},
	{"cuts a list", "list-all-activities", "pages of one item", func(r *route) {
		r.handle = func(c *call) error {
			p, s, err := c.statePage()
			if err != nil {
				return err
			}
			return c.json(http.StatusOK, client.List[*fsm.Activity]{Items: newestActivities(s, time.Time{}, time.Time{}, p.limit)})
		}
	}},
	{"has no pages", "list-all-activities", "neither paged nor", func(r *route) { r.paged = false }},
	{"has no label filter", "list-nodes", "no label filter", func(r *route) { r.labelled = false }},
	{"lacks an example", "scale-group", "no example", func(r *route) { r.id = "resize-group" }},
	{"sends no ETag", "get-why", "ETag", func(r *route) { r.etag = etagOfSettings }},
	{"never gives 304", "get-pool", "304", func(r *route) { r.etag = etagOfRow }},
}

// AwaitEvents returns once the list of events has those of the cluster's present state.
func (s *Server) AwaitEvents() {
	index := s.cfg.Cluster.State().Index()
	for {
		_, _, news := s.hub.after(place{index: index})
		if s.hub.end().index >= index {
			return
		}
		<-news
	}
}
