package diagnosis

import (
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
)

// workKind has the words for a kind of scheduled work.
type workKind struct {
	name, noun string
	// handles is what a version must handle to get the work, and outlook says what happens to work that fails.
	handles, outlook string
}

var (
	alarmWork   = workKind{durablekeys.KindAlarm, "alarm", "", "they are retried until the owner responds with 2xx, unless they keep crashing it"}
	messageWork = workKind{durablekeys.KindMessage, "message", "",
		"each is retried until its reply has a 2xx status, and later messages between the same two keys wait"}
	taskWork    = workKind{durablekeys.KindTask, "task", fsm.HandlesTasks, "a task is retried until its last attempt, and its result until the reply has a 2xx status"}
	closingWork = workKind{durablekeys.KindClose, "closing turn", fsm.HandlesListeners,
		"until the program replies to the kind close with a 2xx status, its keys may count clients that have left"}
)

// workRule returns a rule that checks some kinds of each group's work. Each node delivers the work of the shards that it leads.
func workRule(check func(*diagnosis, *groupWork), kinds ...workKind) func(*diagnosis) {
	return func(d *diagnosis) {
		reports, isComplete := d.reportsOfLiveNodes()
		for name, g := range d.State.Groups.All() {
			if !d.getsAlarms(g) {
				continue
			}

			check(d, &groupWork{Group: g, kinds: kinds, reports: reports})
			if !isComplete && d.firstFound(name, d.rule.Code) == (identity{}) {
				d.markUnknown(name)
			}
		}
	}
}

// groupWork is a group with the kinds of work that a rule checks.
type groupWork struct {
	*fsm.Group
	kinds   []workKind
	reports []Report
}

// workFailing reports work that fails again and again, or waits for another version. The last failing kind gives the cause.
func workFailing(d *diagnosis, g *groupWork) {
	listing := "paceline durable list " + g.Name + " --failing"
	if g.kinds[0] == taskWork {
		listing = "paceline durable tasks " + g.Name
	}
	hint := "find their keys and errors with `" + listing + "`, and the program's own with `paceline logs " + g.Name + "`; " +
		"to retry, cancel or discard them, see docs/durable-operations.md#failing-alarms-and-messages"

	var total Work
	var counts []string
	var cause, remedy string
	for _, kind := range g.kinds {
		w := SumWork(g.reports, g.Name, kind.name)
		if w.Unhandled > 0 {
			d.report(g.Name, time.Time{}, "deploy a version with "+kind.handles+" in its template's list `handles`; "+hint,
				"group %s has %s waiting, because its version does not handle %s", g.Name, format.Count(w.Unhandled, kind.noun), kind.handles)
		}
		if w.isCommonFailure() {
			total.Add(w)
			counts = append(counts, format.Count(w.Failing, "failing "+kind.noun))
			cause, remedy = d.explainFailures(g.Group, kind, total)
		}
	}

	if total.Failing > 0 {
		d.report(g.Name, total.Since, remedy+hint, "group %s has %s; %s", g.Name, strings.Join(counts, " and "), cause)
	}
}

// explainFailures returns what failing work waits for, and the beginning of the hint.
func (d *diagnosis) explainFailures(g *fsm.Group, kind workKind, w Work) (cause, remedy string) {
	switch refusal, fix := d.explainRefusal(g.Name, w.Examples); {
	case refusal != "":
		return refusal, fix + "; "
	case kind == messageWork && !d.hasTurns(g):
		return "its version has no turns, so messages wait", "deploy a program with turns: paceline deploy " + g.Name + " PATH --turns; "
	case w.Parked > 0:
		return fmt.Sprintf("%d crashed %d owners in a row, and must wait for the next version or a retry", w.Parked, durablekeys.MaxCrashes),
			"deploy a version that survives them; "
	case kind != taskWork && w.TimedOut > 0:
		return kind.outlook, "handlers take longer than " + format.Duration(durablekeys.AlarmTimeout(g.Service)) + "; if they need more, raise the group's --alarm-timeout; "
	}
	return kind.outlook, ""
}

// workLate reports work that waits for the group's concurrency, and messages that wait for their receivers.
func workLate(d *diagnosis, g *groupWork) {
	var total Work
	var nouns []string
	for _, kind := range g.kinds {
		w := SumWork(g.reports, g.Name, kind.name)
		if kind != messageWork {
			w.Delay = w.Late
		}
		if w.Delay >= durablekeys.LateAfter {
			total.Add(w)
			nouns = append(nouns, kind.noun+"s")
		}
	}

	if len(nouns) > 0 {
		cause, hint := explainDelay(g, total)
		for _, kind := range g.kinds {
			if run := d.slowStage(g.Name, kind.name, "program"); run.steps > 0 && total.Failing == 0 {
				cause, hint = "its "+kind.noun+"s "+run.String(), shortfall.SlowDependencyRemedy(g.Name)
			}
		}
		d.report(g.Name, time.Time{}, hint, "the %s of group %s are up to %s late, because %s",
			strings.Join(nouns, " and "), g.Name, format.Duration(total.Delay.Round(time.Second)), cause)
	}
}

// explainDelay returns what late work waits for, and the remedy.
func explainDelay(g *groupWork, w Work) (cause, hint string) {
	command := "paceline group update " + g.Name + " --alarm-concurrency N"
	switch n := g.Service.RouteByShard.Alarms.Concurrency; {
	case g.kinds[0] == taskWork:
		return explainLateTasks(g.Name, w)
	case w.Late == 0:
		return "their receivers are busy or have no owner", slowReceiversHint(g.Group)
	case n > 0:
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
