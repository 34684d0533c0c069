package httpapi

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy/permit"
)

// noteUnlaunchable marks the groups of a plan that no node may launch, whether the plan changes them or not.
func (c *call) noteUnlaunchable(plan *fsm.Plan) {
	s := c.s.cfg.Cluster.State()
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

// checkPermitted refuses to move volumes to a node whose flags refuse a group that mounts them.
func checkPermitted(s *fsm.State, vs *fsm.VolumeSet, node string) error {
	n, isMember := s.Nodes.Get(node)
	if !isMember || len(vs.Attached()) == 0 {
		return nil
	}

	for _, name := range s.SharingGroups(vs.Group) {
		if r, refuses := permit.RefusesGroup(s, n, name); refuses {
			return fsm.Errorf(fsm.Conflict, "node", node, "cannot run group %s: it %s", name, r.Reason).WithHint("start it with %s", r.Flags)
		}
	}
	return nil
}
