package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Tasks is what one node knows of the trouble of a group's tasks and their results.
type Tasks struct {
	// Failing counts those that keep failing, and Unhandled those that wait for a version that handles tasks.
	Failing   int `json:"failing,omitempty"`
	Unhandled int `json:"unhandled,omitempty"`
	// Keys are the few with the most failures. They are users' data, so no finding has them.
	Keys [][]byte `json:"keys,omitempty"`
	// Late is for how long the oldest task has waited for a slot.
	Late time.Duration `json:"late,omitempty"`
}

// eachGroupsTasks passes the sum of the nodes' reports to check, which returns whether it has reported a finding.
func (d *diagnosis) eachGroupsTasks(check func(group string, total Tasks) bool) {
	for name, g := range d.State.Groups.All() {
		if !d.getsAlarms(g) {
			continue
		}

		var total Tasks
		reports, isComplete := d.reportsOfLiveNodes()
		for _, r := range reports {
			total.Failing += r.Tasks[name].Failing
			total.Unhandled += r.Tasks[name].Unhandled
			total.Late = max(total.Late, r.Tasks[name].Late)
		}
		if !check(name, total) && !isComplete {
			d.markUnknown(name)
		}
	}
}

// tasksFailing reports the groups whose tasks or results keep failing, or wait for another version.
func tasksFailing(d *diagnosis) {
	d.eachGroupsTasks(func(name string, total Tasks) bool {
		hint := "find their keys with `paceline durable list " + name + " --failing`, and their errors with `paceline durable tasks " + name + " KEY`"
		switch {
		case total.Unhandled > 0:
			d.report(name, time.Time{}, "deploy a version with `handles: [tasks]`; "+hint,
				"group %s has %s waiting, because its version does not handle tasks", name, format.Count(total.Unhandled, "task"))
		case total.Failing > 0:
			d.report(name, time.Time{}, hint,
				"group %s has %s; a task is retried until its last attempt, and its result until the reply has a 2xx status", name, format.Count(total.Failing, "failing task"))
		}
		return total.Unhandled+total.Failing > 0
	})
}

// tasksLate reports the groups whose tasks wait for the group's concurrency.
func tasksLate(d *diagnosis) {
	d.eachGroupsTasks(func(name string, total Tasks) bool {
		isLate := total.Late >= durablekeys.LateAfter
		if isLate {
			d.report(name, time.Time{}, "add instances, or raise the group's --task-concurrency, but leave workers for clients and health checks",
				"the tasks of group %s have waited up to %s for a slot", name, format.Duration(total.Late.Round(time.Second)))
		}
		return isLate
	})
}
