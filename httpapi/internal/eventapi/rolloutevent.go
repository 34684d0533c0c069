package eventapi

import (
	"fmt"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// watchEvent reports that the watch of a rollout has another state. Its start is part of the rollout's success.
func watchEvent(c fsm.Change, r *fsm.Rollout) (client.Event, bool) {
	types := map[fsm.WatchState]string{
		fsm.WatchComparing:  "rollout.watch_comparing",
		fsm.WatchWatching:   "rollout.watch_resumed",
		fsm.WatchPassed:     "rollout.watch_passed",
		fsm.WatchRolledBack: "rollout.watch_rolled_back",
		fsm.WatchReported:   "rollout.watch_reported",
		fsm.WatchEnded:      "rollout.watch_ended",
	}

	eventType, isKnown := types[r.Watch.State]
	e := client.Event{Type: eventType, Group: r.Group, Template: r.To.Template, Message: diagnosis.DescribeWatch(r)}
	return e, isKnown && !c.Removed()
}

// rolloutEvent reports that a rollout has begun, or has another state or share.
func rolloutEvent(c fsm.Change, r *fsm.Rollout) (client.Event, bool) {
	e := client.Event{Type: "rollout." + string(r.State), Group: r.Group, Template: r.To.Template, Message: diagnosis.DescribeRollout(r)}
	old, _ := c.Old().(*fsm.Rollout)
	if old == nil {
		e.Type, e.Actor = "rollout.started", r.Actor
		e.Message = fmt.Sprintf("rollout %d of group %s (%s) started: %s", r.ID, r.Group, r.Title(), r.Reason)
		return e, !r.IsFirst() // the group's activity reports it
	}
	if old.State == r.State && old.Watch.State != r.Watch.State {
		return watchEvent(c, r)
	}
	if old.State == r.State && r.Share > old.Share {
		e.Type, e.Message = "rollout.shifted", fmt.Sprintf("%s gets %d%% of the traffic of group %s", r.To, r.Share, r.Group)
		return e, true
	}
	return e, old.State != r.State && (!r.IsFirst() || r.Outcome != fsm.NotTried)
}

// runEvent reports that a run was asked for, or has ended.
func runEvent(c fsm.Change, r *fsm.Run) (client.Event, bool) {
	e := client.Event{Type: "run." + string(r.State), Group: r.Group, Template: r.Release.Template, Node: r.Node, Cron: r.Cron,
		Message: fmt.Sprintf("%s of group %s: %s%s", r.Title(), r.Group, r.State, api.Because(r.Reason))}
	old, _ := c.Old().(*fsm.Run)
	if old == nil {
		e.Type, e.Actor = "run.created", r.Actor
	}
	return e, old == nil || old.State != r.State && r.State.Terminal()
}
