package remote

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// Handler serves one call.
type Handler = rpc.Handler

// Cluster is the part of the cluster that every call needs.
type Cluster interface {
	rpc.Cluster
	rpc.Server
}

// appendMissing appends the names of the nodes that have no entry in responses.
func appendMissing[Response any](missing []string, s *fsm.State, responses map[string]Response) []string {
	for name := range s.Nodes.All() {
		if _, has := responses[name]; !has {
			missing = append(missing, name)
		}
	}
	return missing
}
