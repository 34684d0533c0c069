package node

import (
	"github.com/pacelinehq/paceline/client"
)

// Unready returns the first reason why /readyz fails, or "". A node without the API has only its own checks.
func (n *Node) Unready() string {
	var checks []client.Check
	if n.api != nil {
		checks = n.api.Readiness().Checks
	} else {
		checks = n.ready()
	}

	for _, check := range checks {
		if !check.OK {
			return check.Reason
		}
	}
	return ""
}

// ready returns the node's own checks of /readyz, up to the first that fails: each depends on those before it.
func (n *Node) ready() []client.Check {
	var checks []client.Check
	for _, step := range []struct {
		name, done, pending string
		isDone              func() bool
	}{
		{"started", "the process has started", "the process is still starting", n.hasStarted},
		{"registered", "the node is registered", "the node is not registered yet; it will register once there is a leader", n.registered.Load},
		{"level", "the node uses the cluster's feature level", "the cluster's feature level is still being set up", n.hasLevel},
		{"shards", "the node's shards have caught up since it started", n.whyShardsLag(), n.hasShards},
	} {
		if !step.isDone() {
			return append(checks, client.Check{Name: step.name, Reason: step.pending})
		}
		checks = append(checks, client.Check{Name: step.name, OK: true, Reason: step.done})
	}
	return checks
}

func (n *Node) hasStarted() bool { return n.env.IsStarting == nil || !n.env.IsStarting() }

// hasLevel reports whether a new cluster has its feature level, and the node has registered the fields of that level.
// It stays true, because a level that rises later does so on all nodes at once.
func (n *Node) hasLevel() bool {
	if n.hadLevel.Load() {
		return true
	}
	if n.cluster.AwaitsFirstLevel() {
		return false
	}

	s := n.cluster.State()
	row, isRegistered := s.Nodes.Get(n.cfg.Name)
	if !isRegistered || !isComplete(row, n.rowAt(s)) {
		return false
	}
	n.hadLevel.Store(true)
	return true
}

func (n *Node) hasShards() bool { return n.store == nil || n.store.CaughtUp() }

func (n *Node) whyShardsLag() string {
	if n.store != nil && n.store.Failure() != nil {
		return "the node's store is closed; see `paceline status`"
	}
	return "the node's shards are still catching up"
}
