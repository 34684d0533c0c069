package cluster

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// SecondCluster returns why this node does not serve if it seems to have lost its data directory and founded a second
// cluster; otherwise nil. Its empty state would be a wrong response to everything, and writes would split the data.
//
// The evidence is that another cluster keeps connecting. Anybody can forge that, so it counts only on a founder that has
// never had a peer and stores nothing of its users.
func (c *Cluster) SecondCluster() error {
	if !c.reads.Confirmed() || !c.mayBeSecond() { // before that, the state may be empty because it is not loaded
		return nil
	}

	visitors := c.foreign.visitors()
	if len(visitors) == 0 {
		return nil
	}
	return c.errSecondCluster(visitors[0].Address)
}

// RuleOutSecondCluster returns nil once this node may store its first data, which would disable [Cluster.SecondCluster].
// It is for writes that no user has decided on. An empty founder that has just started waits until the nodes of another
// cluster would have connected, and a single connection is enough to refuse.
func (c *Cluster) RuleOutSecondCluster(ctx context.Context) error {
	if !c.mayBeSecond() {
		return nil
	}

	dialInterval := c.cfg.Timing.Rejoin * 5 / 4 // with time for the dialing itself
	wait := time.Until(c.foreign.created.Add(dialInterval))
	if wait > 0 && !async.Sleep(ctx, wait) {
		return fsm.Errorf(fsm.Unavailable, "node", c.cfg.Name, "has only just started").WithHint("try again in a few seconds")
	}

	visitors := c.keyring.port.Visitors()
	if len(visitors) == 0 || !c.mayBeSecond() {
		return nil
	}
	return c.errSecondCluster(visitors[0].Host)
}

func (c *Cluster) errSecondCluster(visitor string) error {
	return fsm.Errorf(fsm.Unavailable, "node", c.cfg.Name, "does not serve: it has founded an empty cluster, and another cluster keeps connecting to it from %s", visitor).
		WithHint("%s", c.secondClusterHint())
}

func (c *Cluster) secondClusterHint() string {
	return "if it has lost its data directory: " + rejoinSteps +
		". If a new cluster is intended, as for a restore, stop the old nodes and wait 30 seconds, or run: paceline node acknowledge " + c.cfg.Name
}

// mayBeSecond reports whether a connection from another cluster would count against this node.
func (c *Cluster) mayBeSecond() bool {
	return c.isEmptyFounder() && !c.foreign.isAcknowledged.Load() && c.foreign.canTell()
}

// isEmptyFounder reports whether this node has founded a cluster that has nothing but itself. A node with addresses to join
// does that too, if none of them responds. Requests call it, so the cheap tests come first.
func (c *Cluster) isEmptyFounder() bool {
	s := c.State()
	return !s.HasUserData() && s.RemovedNodes.Len() == 0 && len(c.keyring.raft.servers().names()) == 1
}

// AcknowledgeSecondCluster exempts an empty founder from [Cluster.SecondCluster] until it restarts, whether it has stopped
// yet or not. It reports whether that has changed anything.
func (c *Cluster) AcknowledgeSecondCluster() bool {
	return c.isEmptyFounder() && !c.foreign.isAcknowledged.Swap(true)
}

// Confirmed reports whether this node has caught up with a leader since it started, and is no [Cluster.SecondCluster].
// Otherwise, a row that is missing here may exist.
func (c *Cluster) Confirmed() bool { return c.reads.Confirmed() && c.SecondCluster() == nil }
