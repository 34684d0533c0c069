package rollout

import (
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// fetchPatience is how long the node of a volume may fail to fetch a program before the rollout has failed.
const fetchPatience = 15 * time.Second

// A rollout's Waiting begins with one of these while it waits for the program. The row is the only memory of that wait.
const (
	fetching    = "fetching the program"
	fetchFailed = "cannot fetch the program"
)

// AwaitsFetch reports whether the old instance of a group with volumes keeps serving until its node has the new program.
// The rollback of a failed version does not wait.
func AwaitsFetch(g *group.Group) bool {
	if g.Volumes.Node() == nil || g.Spec.Desired == 0 || g.RolloutIs(fsm.RolloutRollingBack) {
		return false
	}

	isPrepared := g.Volumes.Set.PreparedOf(g.Spec.Name) == fsm.VolumePreparation{Release: g.Spec.Release()}
	return !isPrepared && g.Usable[old].Any(instance.Serves)
}

// fetchError says why the node could not fetch the new program, or returns "".
func fetchError(g *group.Group) string {
	if prepared := g.Volumes.Set.PreparedOf(g.Spec.Name); prepared.Release == g.Spec.Release() {
		return prepared.Error
	}
	return ""
}

// FetchText describes the wait for the new program.
func FetchText(g *group.Group) string {
	what := fmt.Sprintf("of %s on node %s", g.Spec.Release(), g.Volumes.Set.Node)
	if fetchError(g) == "" {
		return fmt.Sprintf("%s %s before the old instance stops", fetching, what)
	}
	return reason.Storable(fmt.Sprintf("%s %s: %s", fetchFailed, what, fsm.WithoutOutput(fetchError(g))))
}

// fetchKeepsFailing reports whether the node has failed to fetch the program for fetchPatience. The rollout's JudgedFrom
// is the time of the first failure.
func fetchKeepsFailing(g *group.Group) (keepsFailing bool, wake time.Time) {
	isFailing := AwaitsFetch(g) && fetchError(g) != "" && strings.HasPrefix(g.Rollout.Waiting, fetchFailed)
	if isFailing {
		wake = g.IfAhead(g.Rollout.JudgedFrom.Add(fetchPatience))
	}
	return isFailing && wake.IsZero(), wake
}

// fetchVerdict says that the version has failed because its program cannot be fetched, or returns "".
func fetchVerdict(g *group.Group) (failure string, wake time.Time) {
	if g.RolloutIs(fsm.RolloutFailed) || g.RolloutIs(fsm.RolloutPaused) {
		return "", time.Time{}
	}

	keepsFailing, wake := fetchKeepsFailing(g)
	if keepsFailing {
		failure = reason.Join(FetchText(g), "the old instance was not stopped")
	}
	return failure, wake
}

// waitsOnVolumes reports whether the group's volumes keep the rollout from stopping or launching an instance.
func waitsOnVolumes(g *group.Group, placed capacity.Placement) bool {
	return g.Volumes.Exist() && (g.Volumes.Wait() != "" || g.SuccessorObstacle != "" || cannotStartAtAll(g, placed) || AwaitsFetch(g))
}

// cannotStartAtAll reports whether a group without any instance found no node, and no silent node or reservation may help.
func cannotStartAtAll(g *group.Group, placed capacity.Placement) bool {
	hasInstance := g.NumActive()+len(g.Ending) > 0
	return placed.Unplaced > 0 && !hasInstance && !g.HasSilentNodes() && ownClaim(g).Pending() == 0
}

// advanceOnVolumes records what a rollout that [waitsOnVolumes] is waiting for.
func advanceOnVolumes(g *group.Group, c fsm.AdvanceRollout, placed capacity.Placement) (_ fsm.AdvanceRollout, s stall) {
	before := c.Waiting
	wasFailing := strings.HasPrefix(before, fetchFailed)
	wasFetching := wasFailing || strings.HasPrefix(before, fetching)
	switch {
	case g.Volumes.Wait() != "":
		c.Waiting = g.Volumes.Wait()
	case g.SuccessorObstacle != "" && g.HasSilentNodes(): // the obstacle may vanish when the node responds
	case g.SuccessorObstacle != "":
		c.Waiting = ""
		s.reason = fmt.Sprintf("the old instance stays, because %s could not start: %s", g.Spec.Release(), g.SuccessorObstacle)
	case cannotStartAtAll(g, placed):
		c.Waiting = ""
		s.reason = placed.Reason
	case before != "" && !wasFetching: // recording the end of another wait begins the deadline anew
		c.Waiting = ""
	default:
		c.Waiting = FetchText(g)
		c.Excuse = fetchError(g) != "" && !wasFailing // sets JudgedFrom, from which fetchPatience counts
		s = fetchStall(g)
	}
	return c, s
}

// fetchStall reports a stall if the fetch of the program has passed the rollout's deadline, or keeps failing. A fetch that
// keeps failing gets here only in a rollout that is never given up, such as a user's rollback.
func fetchStall(g *group.Group) stall {
	keepsFailing, wake := fetchKeepsFailing(g)
	if keepsFailing {
		return stall{reason: FetchText(g)}
	}
	return stallAfter(g, g.Rollout.ProgressAt.Add(g.Spec.Update.DeadlineOrDefault()), FetchText(g)).orAt(wake)
}
