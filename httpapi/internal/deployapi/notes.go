package deployapi

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// GroupNotes says how many sessions a planned change of a group ends, and whether it changes the protocol.
// before is the state without the change.
func GroupNotes(before *fsm.State, item *fsm.PlanItem) []string {
	g, t := item.PlannedGroup(), item.GroupTemplate()
	if stored, exists := before.Groups.Get(item.Name); exists && g == nil && slices.ContainsFunc(item.Consequences, isResumption) {
		g = stored
		t, _ = before.TemplateAt(g.Template, g.Version) // nil if it is gone
	}
	return groupNotes(before, g, t)
}

func groupNotes(before *fsm.State, g *fsm.Group, t *fsm.Template) []string {
	if g == nil || t == nil {
		return nil
	}

	notes := []string{deploy.SessionsNote(before, g, t), deploy.ProtocolNote(before, g, t)}
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" })
}
