// Package scaling decides what should run: it sizes groups by their policies,
// places their instances on nodes, and keeps what runs equal to what is wanted.
//
// The package has a pure half and a looping half. The pure half maps a
// [fsm.State] and a time to proposals and can be tested as plain functions:
// package policy evaluates policies, [Place] chooses nodes, [Planner.Plan] makes a
// whole reconcile pass, and [Explain] says in one sentence why a group looks as
// it does. The looping half runs on the leader only and does nothing but read
// the state, call the pure half, and propose: [Reconciler], [NodeWatcher] and
// [Autoscaler]. [Store] is the one part that runs on every node: it keeps the
// metric samples that the leader's autoscaler pulls.
//
// Nothing that matters is kept in the memory of a loop. Cooldowns, streaks of
// breaches, launch rates and crash-loop back-offs are all derived from the
// replicated state, so that the next leader carries on where the last one
// stopped. The planner is a sequence of stages, which are the packages below
// internal. DESIGN.md beside this file lists them.
package scaling

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Cluster is what the loops need of the replicated state.
type Cluster interface {
	fsm.Cluster
	// Now is the cluster's time, which the times in the state are compared
	// with: a machine's own clock may be wrong.
	Now() time.Time
}

// Liveness is the view of gossip and probes on the nodes. Its methods are called concurrently.
type Liveness interface {
	// Alive reports whether a node answers, and whether anything is known of
	// it at all.
	Alive(node string) (alive, known bool)
	// Answers asks the node itself, now. Gossip takes seconds to agree that a
	// node is gone.
	Answers(node string) bool
	// HasLeft reports whether a node has shut down gracefully.
	HasLeft(node string) bool
}

// superseded reports, as an error, that the state has entries of a later term:
// whatever this term's loop would propose is going to be refused.
func superseded(s *fsm.State, term uint64) error {
	if s.Term() <= term {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "term", "", "%d has ended; the log is at term %d", term, s.Term())
}
