package diagnosis

import (
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// WatchedRollout returns the rollout whose watch explains what a group runs, or nil: the last rollout, or the one
// before it if the last is the rollback that its watch has begun.
func WatchedRollout(s *fsm.State, group string) *fsm.Rollout {
	last := s.LastRollout(group)
	if last == nil {
		return nil
	}
	if last.Watch.State != "" {
		return last
	}

	before, exists := s.Rollouts.Get(fsm.RolloutKey(group, last.ID-1))
	if exists && before.Watch.State == fsm.WatchRolledBack {
		return before
	}
	return nil
}

// DescribeWatch says in a sentence what the watch of a rollout does or has found.
func DescribeWatch(r *fsm.Rollout) string {
	var text string
	switch r.Watch.State {
	case fsm.WatchWatching:
		text = "is being watched"
	case fsm.WatchComparing:
		text = "is being compared with one instance of " + r.FromName()
	case fsm.WatchPassed:
		text = "passed its watch"
	case fsm.WatchRolledBack:
		text = "was rolled back to " + r.FromName() + " after its rollout"
	case fsm.WatchReported:
		text = "showed signs of harm after its rollout" // its outcome says why it was not rolled back
	default:
		text = "is no longer watched"
	}

	version := strings.TrimPrefix(r.To.String(), r.Group+" ")
	return fmt.Sprintf("%s of group %s %s%s", version, r.Group, text, because(r.Watch.Outcome))
}

// watchRolledBack reports a rollback that nobody may have seen, because the deploy had already succeeded.
func watchRolledBack(d *diagnosis) {
	d.reportWatches(fsm.WatchRolledBack, "fix the version and deploy again; see: paceline rollout list %s")
}

func watchReported(d *diagnosis) {
	d.reportWatches(fsm.WatchReported, "check whether it works; see: paceline rollout status %s")
}

// reportWatches reports the groups whose watch has recently ended in a state. hint is a format for the group's name.
func (d *diagnosis) reportWatches(state fsm.WatchState, hint string) {
	for _, g := range d.groups {
		r := WatchedRollout(d.State, g.Name)
		if r == nil || g.Deleting || r.Watch.State != state || d.Now.Sub(r.Watch.Since) > watchTold {
			continue
		}
		d.report(g.Name, r.Watch.Since, fmt.Sprintf(hint, g.Name), "%s", DescribeWatch(r))
	}
}
