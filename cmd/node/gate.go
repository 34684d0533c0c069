package node

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// gate opens when the node has started its work, which waits for [fsm.OldestLevel].
type gate chan struct{}

func (g gate) open() { close(g) }

func (g gate) isOpen() bool {
	select {
	case <-g:
		return true
	default:
		return false
	}
}

// apiCluster is the cluster for the API. The level alone would let requests overtake the start of the components that they use.
type apiCluster struct {
	portGuard
	node    string
	started gate
}

// HasLevel implements [httpapi.Cluster].
func (c apiCluster) HasLevel() bool { return c.started.isOpen() }

// AwaitLevel implements [httpapi.Cluster].
func (c apiCluster) AwaitLevel(ctx context.Context) error {
	if err := c.Cluster.AwaitLevel(ctx); err != nil {
		return err
	}

	select {
	case <-c.started:
		return nil
	case <-ctx.Done():
		return fsm.Errorf(fsm.Unavailable, "node", c.node, "does not serve: it is starting or stopping").WithHint("try again, or use another node")
	}
}
