package remote

import (
	"errors"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/shared/rpc"
)

// Handler serves one call.
type Handler = rpc.Handler

// Cluster is the part of the cluster that every call needs.
type Cluster interface {
	rpc.Cluster
	rpc.Server
}

// isUnknownCall reports whether a node has refused a call that it does not serve. The wording differs between releases.
func isUnknownCall(err error) bool {
	refusal, ok := errors.AsType[*fsm.Error](err)
	return ok && refusal.Noun == "method" && refusal.Kind == fsm.Unavailable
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
