package remote

import (
	"context"

	"github.com/pacelinehq/paceline/internal/rpc"
)

// ServeInterpreters responds with the interpreters of this node, which find looks for at each call.
func ServeInterpreters(c Cluster, find func() map[string]bool) {
	callInterpreters.Serve(c, func(context.Context, rpc.None) (map[string]bool, error) { return find(), nil })
}

// Interpreters returns those of each node that responds.
func Interpreters(ctx context.Context, c Cluster) map[string]map[string]bool {
	return callInterpreters.Gather(ctx, c, rpc.None{})
}
