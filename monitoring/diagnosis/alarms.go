package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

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

// alarmsFailing reports the groups whose alarms or messages fail again and again. Each node delivers those of the shards that it leads.
func alarmsFailing(d *diagnosis) {
	for name, g := range d.State.Groups.All() {
		if !d.getsAlarms(g) {
			continue
		}

		reports, isComplete := d.reportsOfLiveNodes()
		alarms, messages := sumFailingAlarms(reports, name), sumMessages(reports, name)
		if alarms.Count+messages.Failing > 0 {
			cause, hint := d.explainFailures(g, alarms, messages)
			d.report(name, messages.earliestDue(alarms.Since), hint, "group %s has %s; %s", name, countFailing(alarms, messages), cause)
		} else if !isComplete {
			d.markUnknown(name)
		}
	}
}

// FailingOf returns how many alarms and messages of a group keep failing, as far as the recent reports prove.
func FailingOf(group string, byNode map[string]Report, now time.Time) (alarms, messages int) {
	reports := slices.DeleteFunc(slices.Collect(maps.Values(byNode)), func(r Report) bool { return !r.IsRecent(now) })
	return sumFailingAlarms(reports, group).Count, sumMessages(reports, group).Failing
}

func countFailing(alarms FailingAlarms, messages Messages) string {
	var parts []string
	if alarms.Count > 0 {
		parts = append(parts, format.Count(alarms.Count, "failing alarm"))
	}
	if messages.Failing > 0 {
		parts = append(parts, format.Count(messages.Failing, "failing message"))
	}
	return strings.Join(parts, " and ")
}

// explainFailures returns what failing alarms and messages wait for, and the remedy.
func (d *diagnosis) explainFailures(g *fsm.Group, alarms FailingAlarms, messages Messages) (cause, hint string) {
	hint = failingAlarmsHint(g, alarms)
	switch refusal, remedy := d.explainRefusal(g.Name, messages); {
	case refusal != "":
		return refusal, remedy + "; " + hint
	case messages.Failing == 0:
		return "they are retried until the owner responds with 2xx, unless they keep crashing it", hint
	case !d.hasTurns(g):
		return "its version has no turns, so messages wait", "deploy a program with turns: paceline deploy " + g.Name + " PATH --turns; " + hint
	}
	return "each is retried until its reply has a 2xx status, and later messages between the same two keys wait", hint
}

func failingAlarmsHint(g *fsm.Group, total FailingAlarms) string {
	hint := "find their keys and errors with `paceline durable list " + g.Name + " --failing`, and the program's own with `paceline logs " + g.Name + "`; " +
		"to retry, cancel or discard them, see docs/durable-operations.md#failing-alarms-and-messages"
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

// alarmsLate reports the groups whose alarms or messages wait for the group's concurrency, or whose messages wait for their receivers.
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

		messages := sumMessages(reports, name)
		areAlarmsLate, areMessagesLate := delay >= durablekeys.LateAfter, messages.Delay >= durablekeys.LateAfter
		cause, hint := describeAlarmLimit(g)
		if !areAlarmsLate && !messages.IsAtLimit {
			cause, hint = "their receivers are busy or have no owner", slowReceiversHint(g)
		}

		report := func(what string, delay time.Duration) {
			d.report(name, time.Time{}, hint, "the %s of group %s are up to %s late, because %s", what, name, format.Duration(delay.Round(time.Second)), cause)
		}
		switch {
		case areAlarmsLate && areMessagesLate:
			report("alarms and messages", max(delay, messages.Delay))
		case areAlarmsLate:
			report("alarms", delay)
		case areMessagesLate:
			report("messages", messages.Delay)
		case !isComplete:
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

// alarmsPaused reports the groups whose alarms and messages wait for an operator.
func alarmsPaused(d *diagnosis) {
	for name := range d.State.Groups.All() {
		if _, data, isDurable := d.State.DurableKeyspaces(name); isDurable && data.AlarmsPaused {
			d.report(name, time.Time{}, "unless another cluster still delivers them, resume them: paceline keyspace update "+data.Name+" --alarms-paused=false",
				"the alarms of group %s are paused, and so are its messages and tasks; when they are resumed, overdue ones are delivered, and the tasks run", name)
		}
	}
}
