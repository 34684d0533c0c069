package node

import "github.com/pacelinehq/paceline/client"

// Unready returns the first reason why /readyz fails, or "". A node without the API has only its own checks.
func (n *Node) Unready() string {
	var checks []client.Check
	if n.api != nil {
		checks = n.api.Readiness().Checks
	} else {
		checks = n.ownChecks()
	}

	for _, check := range checks {
		if !check.OK {
			return check.Reason
		}
	}
	return ""
}

// ownChecks returns the node's own checks of /readyz, up to the first that fails: each depends on those before it.
func (n *Node) ownChecks() []client.Check {
	isUp := func() bool { return n.env.IsStarting == nil || !n.env.IsStarting() }
	hasShards := func() bool { return n.store == nil || n.store.CaughtUp() }
	whyShardsLag := "the node's shards are still catching up"
	if n.store != nil && n.store.Failure() != nil {
		whyShardsLag = "the node's store is closed; see `paceline status`"
	}

	var checks []client.Check
	for _, step := range []struct {
		name, done, pending string
		isDone              func() bool
	}{
		{"started", "the process has started", "the process is still starting", isUp},
		{"level", "the node uses the cluster's feature level", "the cluster's feature level is still being set up", n.started.isOpen},
		{"registered", "the node is registered", "the node is not registered yet; it will register once there is a leader", n.registration.registered.Load},
		{"shards", "the node's shards have caught up since it started", whyShardsLag, hasShards},
	} {
		if !step.isDone() {
			return append(checks, client.Check{Name: step.name, Reason: step.pending})
		}
		checks = append(checks, client.Check{Name: step.name, OK: true, Reason: step.done})
	}
	return checks
}
