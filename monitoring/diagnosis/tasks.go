package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// This file has what sets tasks apart from other work. They call providers and customers' servers, which may be down
// while the cluster and the program are well.

const (
	codeTasksFailing  = "tasks_failing"
	codeTasksRetrying = "tasks_retrying"
)

// isCommonFailure reports whether failing work has more behind it than the servers of a few keys. Only tasks may not.
func (w Work) isCommonFailure() bool {
	isOutage := w.FailingKeys >= keysInOutage && w.FailingKeys >= w.HealthyKeys
	return w.Failing > w.Retrying || isOutage
}

// tasksRetrying reports the failing tasks that are no problem.
func tasksRetrying(d *diagnosis, g *groupWork) {
	w := SumWork(g.reports, g.Name, durablekeys.KindTask)
	if w.Failing > 0 && d.firstFound(g.Name, codeTasksFailing) == (identity{}) {
		d.report(g.Name, w.Since, "find their keys and errors with `paceline durable tasks "+g.Name+"`",
			"group %s is retrying %s; few of its keys have begun to fail, so the cause is probably a server that only they call", g.Name, format.Count(w.Failing, "task"))
	}
}

// tasksGaveUp reports the tasks that have lately ended without a result. They leave no record once their keys have the error.
func tasksGaveUp(d *diagnosis, g *groupWork) {
	if count := SumWork(g.reports, g.Name, durablekeys.KindTask).GaveUp; count > 0 {
		d.report(g.Name, time.Time{}, "find their keys and errors with `paceline durable turns "+g.Name+"`; to outlast a longer outage, give tasks more attempts",
			"group %s has given up %s within %s; the last attempt failed, so each key gets an error as the result",
			g.Name, format.Count(count, "task"), format.Duration(durablekeys.GaveUpWindow))
	}
}

// explainLateTasks returns what late tasks wait for, and the remedy. It advises capacity only while tasks succeed.
func explainLateTasks(group string, w Work) (cause, hint string) {
	backlog := "`paceline durable tasks " + group + " --by-key` finds the key with the backlog"
	provider := "check the servers that the tasks call, and see their errors with `paceline durable tasks " + group + "`; " +
		"while those fail, more slots only use up attempts sooner; " + backlog

	switch {
	case w.Failing > 0:
		return "they share their slots with failing tasks", provider
	case w.IsStalled:
		return "the tasks that have the slots fail or do not end", provider
	}
	return "all slots are in use", backlog + "; add instances, or raise the group's --task-concurrency, but leave workers for clients and health checks"
}
