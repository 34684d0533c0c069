package turns

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// An owner's exit usually shows in the state within crashWait. That is less than the time after which a stored shard's
	// leader follows the next owner, so the count can still be stored.
	crashWait  = 2 * time.Second
	crashCheck = 20 * time.Millisecond
	// lateCrashWait is for a task, whose attempt a late report must not cost. It outlasts an election.
	lateCrashWait = 15 * time.Second
	// confirmWait is the time in which a cluster with a leader confirms a state.
	confirmWait = 500 * time.Millisecond
)

// failureOf applies the rule for failures to the outcome of a delivery.
func failureOf(earlier durablekeys.Tries, o durablekeys.Outcome) *durablekeys.Failure {
	return earlier.Next(o, rand.Float64())
}

// crashOf returns the release of the owner that has crashed during a key's failed delivery, or 0. It waits for a time until
// the state explains a lost connection, which alone is no crash: some servers close it when a handler throws.
func (r *Runner) crashOf(ctx context.Context, key string, failure error, wait time.Duration) durablekeys.ReleaseID {
	lost, isLost := errors.AsType[*durablekeys.LostError](failure)
	if !isLost {
		return 0
	}

	for range wait / crashCheck {
		st := r.cfg.Cluster.State()
		i, exists := st.Instances.Get(lost.Instance)
		if exists && hasCrashed(st, i, key) {
			return durablekeys.IDOf(i.Release())
		}

		isExplained := fsm.KindOf(failure) == durablekeys.TimedOut || isStoppedOrCutOff(st, lost.Instance)
		if isExplained || !async.Sleep(ctx, crashCheck) {
			break
		}
	}
	return 0
}

// crashOfRun is crashOf for a task's run. It waits longer if that was the last attempt, or if the state may be behind. The
// other tasks get the slot meanwhile.
func (j *taskJob) crashOfRun(ctx context.Context, failure error, isLast bool, ticket *scheduler.Ticket) durablekeys.ReleaseID {
	if fsm.KindOf(failure) != durablekeys.OwnerLost {
		return j.crashOf(ctx, j.job.Key, failure, crashWait)
	}

	mustWaitLonger := isLast || j.mayBeBehind(ctx)
	if crashed := j.crashOf(ctx, j.job.Key, failure, crashWait); crashed != 0 || !mustWaitLonger {
		return crashed
	}

	ticket.Leave(false)
	return j.crashOf(ctx, j.job.Key, failure, lateCrashWait-crashWait)
}

// mayBeBehind reports whether the cluster fails to confirm this node's state promptly, as during an election.
func (r *Runner) mayBeBehind(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmWait)
	defer cancel()

	_, err := r.cfg.Cluster.StrongState(ctx)
	return err != nil
}

// hasCrashed reports whether an instance has exited by itself, or has lost a key because it fails its health check. One that
// is unhealthy and keeps the key does not count, or four quick retries at the same instance would park the work.
func hasCrashed(st *fsm.State, i *fsm.Instance, key string) bool {
	shard, _ := entries.ShardOf(st, i.Group, key)
	isReplaced := i.State == fsm.Stopping || scheduler.NextOwner(st, i.Group, shard) != i.ID
	isUnhealthy := i.UnhealthyReason != "" || (i.State == fsm.Running && i.Health == fsm.Unhealthy)
	return (i.State == fsm.Failed && !i.NodeFault) || (isUnhealthy && isReplaced)
}

// isStoppedOrCutOff reports whether an instance is stopping, has ended, or is on a node that the cluster cannot reach.
func isStoppedOrCutOff(st *fsm.State, instance string) bool {
	i, exists := st.Instances.Get(instance)
	return !exists || i.State == fsm.Stopping || i.State.Terminal() || i.Outage.IsOngoing() || st.IsOnDownNode(i)
}
