package httpapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/diagnosis"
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

var groupWatch = prometheus.NewDesc("paceline_group_watch",
	"1 for the state of the watch after a group's latest rollout: watching, comparing, passed, rolled_back, reported or ended.",
	[]string{"group", "state"}, nil)

// collectWatch exports the state of a group's watch, if it has one.
func collectWatch(out chan<- prometheus.Metric, s *fsm.State, group string) {
	r := diagnosis.WatchedRollout(s, group)
	if r != nil {
		out <- prometheus.MustNewConstMetric(groupWatch, prometheus.GaugeValue, 1, group, string(r.Watch.State))
	}
}

// watchNote is what a group's line in the status adds about its watch.
func watchNote(s *fsm.State, group string) string {
	r := s.LastRollout(group)
	switch {
	case r == nil || !r.Watch.State.Active():
		return ""
	case r.Watch.State == fsm.WatchComparing:
		return ", comparing with " + r.FromName()
	}
	return ", watching the last rollout"
}
