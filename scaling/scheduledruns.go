package scaling

import (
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
