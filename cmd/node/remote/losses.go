package remote

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// Losses acknowledges the changes that a node has given up. That is recorded on the node's disk, because the log is what has failed.
type Losses struct{ cluster Cluster }

// NewLosses returns the client.
func NewLosses(c Cluster) *Losses { return &Losses{cluster: c} }

// Serve lets other nodes acknowledge this node's losses.
func (l *Losses) Serve(acknowledge func() (int, error)) {
	callAcknowledge.Serve(l.cluster, func(context.Context, rpc.None) (int, error) { return acknowledge() })
}

// Acknowledge returns how many losses of a node it has acknowledged.
func (l *Losses) Acknowledge(ctx context.Context, node string) (int, error) {
	count, err := callAcknowledge.Ask(ctx, l.cluster.Call, node, rpc.None{})
	if err != nil {
		return 0, fsm.Errorf(fsm.Unavailable, "node", node, "did not record the acknowledgement: %v", err).
			WithHint("check that the node runs, and that its data directory is writable")
	}
	return count, nil
}
