package scaling

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// deadlineMargin surrounds the deadline of a scheduled run. A run without a node is given up this much earlier,
// while the obstacle can still be named. Any other is canceled this much later, when a last claim has shown in the state.
const deadlineMargin = time.Second

// awaitScheduledRun places a scheduled run that no node has claimed, or says why it is given up. Unlike a
// user's run it waits for a node until its deadline, because nobody is there to try again.
func (v *view) awaitScheduledRun(r *fsm.Run) (cause string) {
	if !v.wakeAt(r.StartBy.Add(deadlineMargin)) {
		return "no node had started it by its deadline"
	}
	if r.State != fsm.RunPending || !v.fleet.now.Before(r.StartBy) {
		return ""
	}

	obstacle := v.placeRun(r)
	if obstacle == "" || v.wakeAt(r.StartBy.Add(-deadlineMargin)) {
		return ""
	}
	return "no node could start it by its deadline: " + obstacle
}

// cronObstacle says why a rollout keeps the run of a cron off the group's volumes, or "". The run has the last good
// version. Once the instance of that version has stopped, the new one may convert the files, also if it then fails.
func (v *view) cronObstacle(r *fsm.Run) string {
	rollout := v.rollout
	if r.Cron == "" || v.volumes == nil || rollout == nil || rollout.From.SameVersion(rollout.To) {
		return ""
	}

	for _, i := range v.fleet.state.InstancesOf(r.Group) {
		if i.Serves() && i.Release().SameVersion(r.Release) {
			return ""
		}
	}
	return fmt.Sprintf("rollout %d has not ended, and a version other than %s may have converted the data on the volumes", rollout.ID, r.Release)
}
