package scheduler

import (
	"context"
	"errors"
	"net/http"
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

// retries has the times from the failures in a row to their next tries.
var retries = async.Backoff{First: time.Second, Max: time.Minute}

// NewFailure classifies the countth failure in a row, which has either a status or an error of the proxy. crashed is from [CrashOf].
// A pause only moves the work to its next try, and no report counts it.
func NewFailure(status int, err error, crashed durablekeys.ReleaseID, count int, due time.Time) *durablekeys.Failure {
	kind := fsm.KindOf(err)
	switch {
	case kind == durablekeys.Paused:
		return &durablekeys.Failure{Status: durablekeys.StatusPaused, RetryIn: durablekeys.PauseCheck, Due: due}
	case crashed != 0:
		status = durablekeys.StatusCrashed
	case kind == durablekeys.TimedOut:
		status = durablekeys.StatusTimedOut
	}

	f := &durablekeys.Failure{Error: durablekeys.DescribeFailure(status), Status: status, Crashed: crashed, Count: count, RetryIn: async.Jitter(retries.Nth(count)), Due: due}
	if status == 0 && err != nil {
		f.Error = durablekeys.MessageOf(err)
	}
	isHandled := durablekeys.IsResponse(status) && status != http.StatusMisdirectedRequest // which may not have come from a handler
	f.HasResponse = isHandled || kind == durablekeys.BadReply
	return f
}

// CrashOf returns the release of the owner that has exited by itself during a failed delivery, or 0. A lost connection
// alone is no crash: some servers close it when a handler throws.
func CrashOf(ctx context.Context, cluster Cluster, failure error) durablekeys.ReleaseID {
	lost, isLost := errors.AsType[*durablekeys.LostError](failure)
	if !isLost {
		return 0
	}

	for range crashWait / crashCheck {
		i, exists := cluster.State().Instances.Get(lost.Instance)
		if exists && i.State == fsm.Failed && !i.NodeFault {
			return durablekeys.IDOf(i.Release())
		}
		if !exists || i.State.Terminal() || !async.Sleep(ctx, crashCheck) {
			break
		}
	}
	return 0
}
