package node

import (
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Unready returns the first reason why /readyz fails, or "". A node without the API has only its own checks.
func (n *Node) Unready() string {
	var checks []client.Check
	if n.api != nil {
		checks = n.api.Readiness().Checks
	} else {
		checks = n.readiness().checks()
	}

	for _, check := range checks {
		if !check.OK {
			return check.Reason
		}
	}
	return ""
}

// readiness has what the node's own checks of /readyz look at.
type readiness struct {
	isStarting   func() bool // nil for never
	started      gate
	registration *registration
	store        *store.Store // nil for none
}

func (n *Node) readiness() readiness {
	return readiness{isStarting: n.env.IsStarting, started: n.started, registration: n.registration, store: n.store}
}

// checks returns the node's own checks of /readyz, up to the first that fails: each depends on those before it.
func (r readiness) checks() []client.Check {
	var checks []client.Check
	for _, step := range []struct {
		name, done, pending string
		isDone              func() bool
	}{
		{"started", "the process has started", "the process is still starting", r.hasStarted},
		{"level", "the node uses the cluster's feature level", "the cluster's feature level is still being set up", r.started.isOpen},
		{"registered", "the node is registered", "the node is not registered yet; it will register once there is a leader", r.registration.registered.Load},
		{"shards", "the node's shards have caught up since it started", r.whyShardsLag(), r.hasShards},
	} {
		if !step.isDone() {
			return append(checks, client.Check{Name: step.name, Reason: step.pending})
		}
		checks = append(checks, client.Check{Name: step.name, OK: true, Reason: step.done})
	}
	return checks
}

func (r readiness) hasStarted() bool { return r.isStarting == nil || !r.isStarting() }

func (r readiness) hasShards() bool { return r.store == nil || r.store.CaughtUp() }

func (r readiness) whyShardsLag() string {
	if r.store != nil && r.store.Failure() != nil {
		return "the node's store is closed; see `paceline status`"
	}
	return "the node's shards are still catching up"
}
