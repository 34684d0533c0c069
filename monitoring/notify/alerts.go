package notify

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// fireAfter is how long a problem must last before it is notified.
	fireAfter = time.Minute
	// resolveAfter is how long a problem must be absent before it has ended. Shorter gaps do not interrupt it,
	// so a problem that flaps fires once and is resolved once.
	resolveAfter = time.Minute
	// maxPuts keeps a command below [fsm.MaxCommandBytes] whatever its texts.
	maxPuts = 100
)

// Diagnosis is what is wrong with the cluster at one moment.
type Diagnosis struct {
	Problems, Warnings []client.StatusProblem
	// Unknown reports whether the data to judge a subject by a rule is missing; nil if nothing is.
	Unknown func(code, name string) bool
}

// alerts returns the findings as alerts, problems first, each identity once.
func (d Diagnosis) alerts() (list []fsm.Alert, keys map[string]bool) {
	keys = map[string]bool{}
	add := func(severity string, findings []client.StatusProblem) {
		for _, p := range findings {
			found := fsm.Alert{Code: p.Code, Name: p.Name, Kind: p.Kind, Severity: severity, Message: p.Message, Hint: p.Hint, Since: p.Since}
			found = found.Clipped()
			if !keys[found.Key()] {
				keys[found.Key()] = true
				list = append(list, found)
			}
		}
	}

	add(fsm.SeverityProblem, d.Problems)
	add(fsm.SeverityWarning, d.Warnings)
	return list, keys
}

// tracker decides when alerts fire and end. When an alert was first seen is replicated, so elections do not
// delay it. Its absence is not, so a new leader resolves only what it has itself missed for [resolveAfter].
type tracker struct {
	absentSince map[string]time.Time
}

// observe returns the alerts to store and the keys of those that have ended.
func (t *tracker) observe(s *fsm.State, d Diagnosis, now time.Time) (put []fsm.Alert, resolve []string) {
	found, present := d.alerts()
	return changed(s, found, now), t.ended(s, d, present, now)
}

// changed returns the alerts that are new or begin to fire. A code has one severity, so nothing else changes.
func changed(s *fsm.State, found []fsm.Alert, now time.Time) (put []fsm.Alert) {
	counts := s.CountAlerts()

	for _, a := range found {
		old, tracked := s.Alerts.Get(a.Key())
		switch {
		case !tracked && counts[a.Severity] < fsm.MaxAlerts:
			counts[a.Severity]++
			put = append(put, a)
		case tracked && !old.Firing && now.Sub(old.SeenAt) >= fireAfter:
			a.Firing = true
			put = append(put, a)
		}
	}
	return put
}

func (t *tracker) ended(s *fsm.State, d Diagnosis, present map[string]bool, now time.Time) (resolve []string) {
	absentSince := map[string]time.Time{}

	for key, a := range s.Alerts.All() {
		// Missing data keeps only an alert that fires. It would join two brief problems that are hours apart.
		unknown := a.Firing && d.Unknown != nil && d.Unknown(a.Code, a.Name) && subjectExists(s, a)
		if present[key] || unknown {
			continue
		}

		absentSince[key] = cmp.Or(t.absentSince[key], now)
		if now.Sub(absentSince[key]) >= resolveAfter {
			resolve = append(resolve, key)
		}
	}

	t.absentSince = absentSince
	return resolve
}

// subjectExists reports whether the resource of an alert is still there. One that is gone will never have data again.
func subjectExists(s *fsm.State, a *fsm.Alert) bool {
	switch a.Kind {
	case client.ProblemGroup:
		return s.Groups.Has(a.Name)
	case client.ProblemKeyspace:
		return s.Keyspaces.Has(a.Name)
	case client.ProblemNode:
		return s.Nodes.Has(a.Name)
	}
	return true
}
