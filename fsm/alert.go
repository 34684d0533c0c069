package fsm

import (
	"fmt"
	"strings"
	"time"
)

// The severities of an [Alert].
const (
	SeverityWarning = "warning"
	SeverityProblem = "problem"
)

// CodeNotifierFailing is the code of the warning about a notifier whose messages are not delivered.
const CodeNotifierFailing = "notifier_failing"

const (
	// MaxAlerts is how many alerts of each severity are tracked. Warnings thus cannot crowd out problems.
	MaxAlerts = 250

	maxAlertName = 128
	maxAlertText = 500
)

// Alert is a problem or warning that the leader tracks for notifiers. It is replicated, so that an election
// neither repeats nor resolves it. There are alerts only while there is a notifier.
type Alert struct {
	// Code and Name identify the alert.
	Code     string `json:"code"`
	Name     string `json:"name,omitempty"`
	Kind     string `json:"kind,omitempty"`
	Severity string `json:"severity"`
	Message  string `json:"message"`
	Hint     string `json:"hint,omitempty"`
	// Since is when the problem began.
	Since time.Time `json:"since,omitzero"`
	// SeenAt is when a leader first saw it.
	SeenAt time.Time `json:"seenAt,omitzero"`
	// Firing is true once notifiers have been told.
	Firing bool `json:"firing,omitempty"`
}

var alertTable = tableSpec[Alert]{Name: "alerts", Noun: "alert", Key: (*Alert).Key}

// Key is the key of the alert in [State.Alerts].
func (a *Alert) Key() string { return a.Code + "/" + a.Name }

// Clipped returns the alert as it is stored: with valid UTF-8 of bounded length, and without output of instances.
func (a *Alert) Clipped() Alert {
	clip := func(text string, runes int) string {
		return fmt.Sprintf("%.*s", runes, strings.ToValidUTF8(WithoutOutput(text), "?"))
	}

	c := *a
	c.Code = clip(a.Code, maxName)
	c.Kind = clip(a.Kind, maxName)
	c.Name = clip(a.Name, maxAlertName)
	c.Message = clip(a.Message, maxAlertText)
	c.Hint = clip(a.Hint, maxAlertText)
	return c
}

func validSeverity(s string) bool { return s == SeverityWarning || s == SeverityProblem }

// CountAlerts returns the number of alerts by severity.
func (s *State) CountAlerts() map[string]int {
	counts := map[string]int{}
	for _, a := range s.Alerts.All() {
		counts[a.Severity]++
	}
	return counts
}

// RecordAlerts records what the leader's diagnosis has found, and queues the events that follow from it.
// Repeating it queues nothing more. Without alerts it only proves that the leader can commit.
type RecordAlerts struct {
	Term uint64 `json:"term"`
	// Put has alerts that are new or begin to fire.
	Put []Alert `json:"put,omitempty"`
	// Resolve has the keys of alerts that have ended.
	Resolve []string `json:"resolve,omitempty"`
}

// Name implements [Command].
func (RecordAlerts) Name() string { return "RecordAlerts" }

// Apply implements [Command]; it has no value.
func (c RecordAlerts) Apply(tx *Tx) (any, error) {
	if err := tx.fence("alerts", "", c.Term); err != nil {
		return nil, err
	}
	if tx.Notifiers.Len() == 0 {
		return nil, nil
	}

	for _, key := range c.Resolve {
		if a, exists := tx.Alerts.Get(key); exists && a.Firing {
			tx.notify(NotifyResolved, a)
		}
		tx.del(&tx.State.Alerts, key)
	}

	counts := tx.CountAlerts()
	for _, a := range c.Put {
		if !validSeverity(a.Severity) {
			return nil, Errorf(Invalid, "alert", short(a.Key()), "has an unknown severity")
		}
		tx.putAlert(a.Clipped(), counts)
	}
	return nil, nil
}

// putAlert stores an alert unless its severity has too many. An alert that fires stays as it is.
func (tx *Tx) putAlert(a Alert, counts map[string]int) {
	old, exists := tx.Alerts.Get(a.Key())
	if !exists {
		old = &Alert{SeenAt: tx.Meta.Time}
	}

	if old.Firing || (a.Severity != old.Severity && counts[a.Severity] >= MaxAlerts) {
		return
	}

	counts[old.Severity]--
	counts[a.Severity]++
	a.SeenAt = old.SeenAt
	if a.Since.IsZero() {
		a.Since = a.SeenAt
	}
	tx.put(&tx.State.Alerts, &a)
	if a.Firing {
		tx.notify(NotifyFiring, &a)
	}
}

// notifyFailedRollout queues an event if the reconciler gives up a rollout. A rollback that a user has
// asked for does not pass here.
func (tx *Tx) notifyFailedRollout(r *Rollout, next RolloutProgress) {
	failed := func(s RolloutState) bool { return s == RolloutFailed || s == RolloutRollingBack }
	if failed(r.State) || !failed(next.State) {
		return
	}

	result := "failed"
	if next.State == RolloutRollingBack {
		result = "failed and is being rolled back"
	}
	tx.notifyFailure(Alert{
		Code: "rollout_failed", Name: r.Group, Since: r.StartedAt,
		Message: fmt.Sprintf("rollout %d of group %s (%s) %s: %s", r.ID, r.Group, r.Title(), result, next.Outcome),
		Hint:    "see: paceline rollout status " + r.Group,
	})
}

// notifyFailedRun queues an event if a run ends badly, unless a user has stopped it or a restore has given it up.
func (tx *Tx) notifyFailedRun(r *Run, to RunState, reason string) {
	switch {
	case tx.reset || r.Interactive || tx.isStoppedByUser(r): // a console shows its user how it has ended
	case to == RunFailed:
		tx.notifyOfRun(r, "failed", reason)
	case to == RunUnknown:
		tx.notifyOfRun(r, "may not have finished", reason)
	}
}

// isStoppedByUser reports whether a run is ending because a user has stopped it, or has deleted its group.
func (tx *Tx) isStoppedByUser(r *Run) bool {
	if r.State != RunStopping {
		return false
	}
	g, exists := tx.Groups.Get(r.Group)
	return !exists || g.Deleting || strings.HasPrefix(r.Reason, "stopped by ")
}

// notifyOfRun queues the failure of a run. The message leaves out the command, whose arguments may be confidential.
func (tx *Tx) notifyOfRun(r *Run, result, reason string) {
	if r.IsScheduled() && tx.cronOf(r) != nil { // it is a problem of its cron, which fires once however often runs fail
		return
	}

	tx.notifyFailure(Alert{
		Code: "run_failed", Name: r.Group, Since: r.CreatedAt,
		Message: fmt.Sprintf("run %d of group %s %s: %s", r.ID, r.Group, result, reason),
		Hint:    "see: paceline runs list " + r.Group,
	})
}

func (tx *Tx) notifyFailure(a Alert) {
	a.Kind = KindGroup
	a.Severity = SeverityProblem
	tx.notify(NotifyFailed, new(a.Clipped()))
}
