package deployapi

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy"
)

// SessionsNotes says how many sessions a planned change of a group ends. before is the state without the change.
func SessionsNotes(before *fsm.State, item *fsm.PlanItem) []string {
	g, t := item.PlannedGroup(), item.GroupTemplate()
	if stored, exists := before.Groups.Get(item.Name); exists && g == nil && slices.ContainsFunc(item.Consequences, isResumption) {
		g = stored
		t, _ = before.TemplateAt(g.Template, g.Version) // nil if it is gone
	}
	return sessionsNotes(before, g, t)
}

func sessionsNotes(before *fsm.State, g *fsm.Group, t *fsm.Template) []string {
	if g == nil || t == nil {
		return nil
	}

	if note := deploy.SessionsNote(before, g, t); note != "" {
		return []string{note}
	}
	return nil
}
