package scaling

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// fetchPatience is how long the node of a volume may fail to fetch a program before the rollout has failed.
const fetchPatience = 15 * time.Second

// A rollout's Waiting begins with one of these while it waits for the program. The row is the only memory of that wait.
const (
	fetching    = "fetching the program"
	fetchFailed = "cannot fetch the program"
)

// awaitsPreparation reports whether an old instance keeps serving until its node has the program of the group's release.
// Leaving a version that has failed does not wait.
func (v *view) awaitsPreparation() bool {
	if v.volumeNode() == nil || v.group.Desired == 0 || v.rolloutIs(fsm.RolloutRollingBack) {
		return false
	}

	isPrepared := v.volumes.PreparedOf(v.group.Name) == fsm.VolumePreparation{Release: v.own.release}
	return !isPrepared && slices.ContainsFunc(v.old.usable, serves)
}

// preparationError is why the node could not fetch the program of the group's release, or "".
func (v *view) preparationError() string {
	prepared := v.volumes.PreparedOf(v.group.Name)
	if prepared.Release != v.own.release {
		return ""
	}
	return prepared.Error
}

// preparationText describes the wait for the program.
func (v *view) preparationText() string {
	what := fmt.Sprintf("of %s on node %s", v.own.release, v.volumes.Node)
	if v.preparationError() == "" {
		return fmt.Sprintf("%s %s before the old instance stops", fetching, what)
	}
	return storable(fmt.Sprintf("%s %s: %s", fetchFailed, what, fsm.WithoutOutput(v.preparationError())))
}

// fetchKeepsFailing reports whether the node has failed to fetch the program for fetchPatience. The rollout's
// JudgedFrom is the time of the first failure.
func (v *view) fetchKeepsFailing() bool {
	isFailing := v.awaitsPreparation() && v.preparationError() != "" && strings.HasPrefix(v.rollout.Waiting, fetchFailed)
	return isFailing && !v.wakeAt(v.rollout.JudgedFrom.Add(fetchPatience))
}

// preparationVerdict says that the version has failed because its program cannot be fetched, or "".
func (v *view) preparationVerdict() string {
	if v.rolloutIs(fsm.RolloutFailed) || v.rolloutIs(fsm.RolloutPaused) || !v.fetchKeepsFailing() {
		return ""
	}
	return joinShort(v.preparationText(), "the old instance was not stopped")
}

// advanceOnVolumes records what a rollout waits for before it can stop or launch an instance, and says why it has
// stalled. It reports false if volumes are no concern at this step.
func (v *view) advanceOnVolumes(c *fsm.AdvanceRollout) (obstacle string, isHeld bool) {
	if v.volumes == nil {
		return "", false
	}

	before := c.Waiting
	wasFetching := strings.HasPrefix(before, fetching) || strings.HasPrefix(before, fetchFailed)
	switch {
	case v.volumeWait() != "":
		c.Waiting = v.volumeWait()
		return "", true
	case v.successorObstacle != "" && len(v.Avoid) > 0: // a silent node responds soon, or is down
		return "", true
	case v.successorObstacle != "":
		c.Waiting = ""
		return fmt.Sprintf("the old instance stays, because %s could not start: %s", v.own.release, v.successorObstacle), true
	case v.out.Placement.Unplaced > 0 && v.active()+len(v.ending)+v.own.pending()+len(v.Avoid) == 0:
		c.Waiting = ""
		return v.out.Placement.Reason, true
	case !v.awaitsPreparation():
		return "", false
	case before != "" && !wasFetching: // the end of a wait begins the deadline anew
		c.Waiting = ""
		return "", true
	}

	c.Waiting = v.preparationText()
	c.Excuse = strings.HasPrefix(c.Waiting, fetchFailed) && !strings.HasPrefix(before, fetchFailed)

	deadline := v.group.Update.DeadlineOrDefault()
	switch {
	case v.fetchKeepsFailing(): // a user's rollback, which is never given up
		return c.Waiting, true
	case v.wakeAt(v.rollout.ProgressAt.Add(deadline)):
		return "", true
	}
	return fmt.Sprintf("no progress for %s: %s", deadline, c.Waiting), true
}

// rollbackObstacle says why only a user may take the group back to its earlier release, or "".
func (v *view) rollbackObstacle() string {
	if v.back.IsZero() {
		return ""
	}
	return v.fleet.state.AutoRollbackObstacle(v.group.Name, v.back)
}

// afterFailure returns the state and the outcome of a rollout whose version has failed.
func (v *view) afterFailure(verdict string) (fsm.RolloutState, string) {
	obstacle := v.rollbackObstacle()
	switch {
	case obstacle == "" && v.group.Update.RollsBack() && !v.back.IsZero():
		return fsm.RolloutRollingBack, verdict
	case obstacle == "":
		return fsm.RolloutFailed, verdict
	}

	command := "paceline group rollback " + v.group.Name
	if v.fleet.state.CheckMounts(v.group.Name, v.back) != nil {
		command += " --change-volumes"
	}
	advice := fmt.Sprintf("not rolled back: %s; to roll back anyway: %s", obstacle, command)
	return fsm.RolloutFailed, joinShort(fsm.WithoutOutput(verdict), advice)
}
