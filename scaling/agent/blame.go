package agent

import (
	"context"
	"errors"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// unknownLaunchPrefix begins the reason of an instance whose launch has failed for an unknown cause. Other nodes
// recognize such failures by it, so it must not change.
const unknownLaunchPrefix = "unknown launch error: "

// failLaunch reports a failed launch, and whether this node is at fault. A node's faults do not count against a
// version. A run needs no more than that: it fails for good after a few faults.
func (w *worker) failLaunch(ctx context.Context, err error) {
	reason := err.Error()
	w.nodeFault = fsm.KindOf(err) == fsm.Unavailable || fsm.KindOf(err) == fsm.Exhausted

	if errors.Is(err, driver.ErrUnknownLaunch) && w.once == nil {
		reason = unknownLaunchPrefix + reason
		w.nodeFault = !blamesVersion(w.agent.cfg.Cluster.State(), w.rowOrEmpty())
	}
	w.settle(ctx, fsm.Failed, reason)
}

// blamesVersion reports whether an unknown launch error of an instance is the fault of its version, and not of its
// node. That takes a version which has started nowhere, and which had failed so before this instance was placed:
//
//   - on another node, if both nodes start other versions, or
//   - on this node. The planner returns to a faulty node only when it has no other, so nothing more can be learned.
//     The version is then blamed unless nothing is known to work: no failing node has started anything, and there is
//     no version to roll back to.
func blamesVersion(s *fsm.State, failed *fsm.Instance) bool {
	failedOn := map[string]bool{}
	for _, i := range s.InstancesOf(failed.Group) {
		if i.Release() != failed.Release() {
			continue
		}
		if hasStarted(i) {
			return false
		}
		if i.State == fsm.Failed && strings.HasPrefix(i.Reason, unknownLaunchPrefix) && i.Since.Before(failed.LaunchedAt) {
			failedOn[i.Node] = true
		}
	}

	working := nodesThatStartOthers(s, failed)
	failedOnWorkingNode := false
	for node := range failedOn {
		failedOnWorkingNode = failedOnWorkingNode || working[node]
	}

	if !failedOn[failed.Node] {
		return failedOnWorkingNode && working[failed.Node]
	}
	rollout := s.ActiveRollout(failed.Group)
	return failedOnWorkingNode || (rollout != nil && !rollout.From.IsZero())
}

// nodesThatStartOthers returns the nodes that have started an instance of any group with the driver of a failed one.
func nodesThatStartOthers(s *fsm.State, failed *fsm.Instance) map[string]bool {
	driverOf := func(i *fsm.Instance) string {
		t, err := s.TemplateAt(i.Template, i.Version)
		if err != nil {
			return ""
		}
		return t.Driver
	}

	wanted := driverOf(failed)
	nodes := map[string]bool{}
	for _, i := range s.Instances.All() {
		if !nodes[i.Node] && hasStarted(i) && driverOf(i) == wanted {
			nodes[i.Node] = true
		}
	}
	return nodes
}

// hasStarted reports whether an instance has ever run.
func hasStarted(i *fsm.Instance) bool { return i.Incarnation > 0 }
