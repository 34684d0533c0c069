package diagnosis

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// alarmsLateAfter is the delay from which alarms that wait for capacity are reported.
const alarmsLateAfter = 10 * time.Second

// FailingAlarms are the alarms of one group that keep failing at one node.
type FailingAlarms struct {
	Count int `json:"count"`
	// Of those, TimedOut counts the ones whose last delivery has timed out, and Moved the ones that another node delivers next.
	TimedOut int `json:"timedOut,omitempty"`
	Moved    int `json:"moved,omitempty"`
	// Since is when the oldest of those with Keys was due.
	Since time.Time `json:"since"`
	// Keys are the few whose alarms have failed most often. They are users' data, so no message has them.
	Keys [][]byte `json:"keys,omitempty"`
}

// alarmsFailing reports the groups whose alarms fail again and again. Each node delivers those of the shards that it leads.
func alarmsFailing(d *diagnosis) {
	for name, g := range d.State.Groups.All() {
		if !d.getsAlarms(g) {
			continue
		}

		reports, isComplete := d.reportsOfLiveNodes()
		total := sumFailingAlarms(reports, name)
		if total.Count > 0 {
			d.report(name, total.Since, failingAlarmsHint(g, total),
				"group %s has %s; they are retried until the owner responds with 2xx", name, format.Count(total.Count, "failing alarm"))
		} else if !isComplete {
			d.markUnknown(name)
		}
	}
}

func failingAlarmsHint(g *fsm.Group, total FailingAlarms) string {
	hint := "find their keys with `paceline durable list " + g.Name + " --failing`, and the cause with `paceline logs " + g.Name + "`"
	if total.TimedOut == 0 {
		return hint
	}
	return fmt.Sprintf("handlers take longer than %s; if they need more, raise the group's --alarm-timeout; %s", format.Duration(durablekeys.AlarmTimeout(g.Service)), hint)
}

// sumFailingAlarms adds up the nodes' reports. Two nodes may report an alarm whose shard has moved between them, so the count
// is the least that the reports prove.
func sumFailingAlarms(reports []Report, group string) (total FailingAlarms) {
	led := 0
	for _, r := range reports {
		failing := r.FailingAlarms[group]
		if failing.Count > 0 && (total.Count == 0 || failing.Since.Before(total.Since)) {
			total.Since = failing.Since
		}

		led += failing.Count - failing.Moved
		total.Count = max(total.Count, failing.Count, led)
		total.TimedOut += failing.TimedOut
	}
	return total
}

// alarmsLate reports the groups whose alarms wait because as many are being handled as their concurrency allows.
func alarmsLate(d *diagnosis) {
	for name, g := range d.State.Groups.All() {
		if !d.getsAlarms(g) {
			continue
		}

		var delay time.Duration
		reports, isComplete := d.reportsOfLiveNodes()
		for _, r := range reports {
			delay = max(delay, r.LateAlarms[name])
		}

		if delay >= alarmsLateAfter {
			limit, hint := describeAlarmLimit(g)
			d.report(name, time.Time{}, hint, "the alarms of group %s are up to %s late, because %s", name, format.Duration(delay.Round(time.Second)), limit)
		} else if !isComplete {
			d.markUnknown(name)
		}
	}
}

// describeAlarmLimit returns a group's limit of alarms, and how to raise it.
func describeAlarmLimit(g *fsm.Group) (limit, hint string) {
	command := "paceline group update " + g.Name + " --alarm-concurrency N"
	if n := g.Service.RouteByShard.Alarms.Concurrency; n > 0 {
		return fmt.Sprintf("each instance gets %d at a time", n), "add instances, or raise the limit, but leave workers for clients and health checks: " + command
	}
	return "each node delivers a fixed number at a time", "set a limit for each instance that leaves workers for clients and health checks: " + command
}

// getsAlarms reports whether a group has durable keys whose alarms are not paused.
func (d *diagnosis) getsAlarms(g *fsm.Group) bool {
	_, data, isDurable := d.State.DurableKeyspaces(g.Name)
	return isDurable && g.Service.IsDurable() && !data.AlarmsPaused
}

// reportsOfLiveNodes returns the recent reports, and whether every node that is not down has one.
func (d *diagnosis) reportsOfLiveNodes() (reports []Report, isComplete bool) {
	isComplete = true
	for name, n := range d.State.Nodes.All() {
		if r, isRecent := d.recentReport(name); isRecent {
			reports = append(reports, r)
		} else if n.State != fsm.NodeStateDown {
			isComplete = false
		}
	}
	return reports, isComplete
}

// alarmsPaused reports the groups whose alarms wait for an operator.
func alarmsPaused(d *diagnosis) {
	for name := range d.State.Groups.All() {
		if _, data, isDurable := d.State.DurableKeyspaces(name); isDurable && data.AlarmsPaused {
			d.report(name, time.Time{}, "unless another cluster still delivers them, resume them: paceline keyspace update "+data.Name+" --alarms-paused=false",
				"the alarms of group %s are paused; overdue ones are delivered when they are resumed", name)
		}
	}
}
