package turns

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// An owner's exit shows in the state within crashWait. That is less than the time after which a stored shard's leader
// follows the next owner, so the count can still be stored.
const (
	crashWait  = 2 * time.Second
	crashCheck = 20 * time.Millisecond
)

// failureOf applies the rule for failures to the outcome of a delivery.
func failureOf(earlier durablekeys.Tries, o durablekeys.Outcome) *durablekeys.Failure {
	return earlier.Next(o, rand.Float64())
}

// crashOf returns the release of the owner that has exited by itself during a failed delivery, or 0. A lost connection
// alone is no crash: some servers close it when a handler throws.
func (r *Runner) crashOf(ctx context.Context, failure error) durablekeys.ReleaseID {
	lost, isLost := errors.AsType[*durablekeys.LostError](failure)
	if !isLost {
		return 0
	}

	for range crashWait / crashCheck {
		i, exists := r.cfg.Cluster.State().Instances.Get(lost.Instance)
		if exists && i.State == fsm.Failed && !i.NodeFault {
			return durablekeys.IDOf(i.Release())
		}
		if !exists || i.State.Terminal() || !async.Sleep(ctx, crashCheck) {
			break
		}
	}
	return 0
}
