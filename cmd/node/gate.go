package node

import (
	"context"

	"github.com/pacelinehq/paceline/cluster"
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
// A node that has founded a second cluster by accident refuses the same routes.
type apiCluster struct {
	portGuard
	node    string
	started gate
}

// HasLevel implements [httpapi.Cluster].
func (c apiCluster) HasLevel() bool { return c.started.isOpen() && c.SecondCluster() == nil }

// AwaitLevel implements [httpapi.Cluster].
func (c apiCluster) AwaitLevel(ctx context.Context) error {
	if err := c.Cluster.AwaitLevel(ctx); err != nil {
		return err
	}

	select {
	case <-c.started:
		return c.SecondCluster()
	case <-ctx.Done():
		return fsm.Errorf(fsm.Unavailable, "node", c.node, "does not serve: it is starting or stopping").WithHint("try again, or use another node")
	}
}

// redisCluster is the cluster for the Redis ports.
type redisCluster struct{ *cluster.Cluster }

// Propose refuses on an accidental second cluster, where the first Redis command would otherwise create the keyspace "default".
// Redis clients reconnect at once, and even a GET creates it.
func (c redisCluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if err := c.RuleOutSecondCluster(ctx); err != nil {
		return fsm.Result{}, err
	}
	return c.Cluster.Propose(ctx, cmd)
}
