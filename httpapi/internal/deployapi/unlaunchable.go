package deployapi

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

// NoteUnlaunchable marks the groups of a plan that no node may launch, whether the plan changes them or not.
func NoteUnlaunchable(c *api.Call, plan *fsm.Plan) {
	s := c.Cluster().State()
	for k, item := range plan.Items {
		g, t := item.PlannedGroup(), item.GroupTemplate()
		if stored, exists := s.Groups.Get(item.Name); exists && item.Kind == fsm.KindGroup && item.Result == fsm.PlanUnchanged {
			g = stored
			t, _ = s.TemplateAt(g.Template, g.Version) // nil if it is gone
		}
		if g == nil || t == nil {
			continue
		}

		if why, remedy := permit.Unlaunchable(s, g, t); why != "" {
			plan.Items[k].Unlaunchable = why + "; " + remedy
		}
	}
}
