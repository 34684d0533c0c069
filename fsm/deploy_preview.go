package fsm

import "reflect"

// Preview returns what the deploy would do to a state if an actor proposed it. The plan has no hash.
func (c Deploy) Preview(s *State, actor string) (*Plan, error) {
	after, _, err := s.rehearse(c, actor)
	if err != nil {
		return nil, err
	}

	name := c.Group.Group.Name
	old, _ := s.Groups.Get(name)
	g, _ := after.Groups.Get(name)
	volumes, _ := s.VolumeSets.Get(name)
	next, _ := after.TemplateAt(g.Template, g.Version) // the write has checked it

	group := compareRows(s, after, Ref{KindGroup, name})
	group.explainInternal(old, g, c.Group.Group.Service)
	group.explainRollout(after, g, s.LastRollout(name))
	group.explainVolumes(after, old, volumes)
	if group.Result != PlanUnchanged {
		group.template, group.group = next, g
	}

	// The group may run another version than the template's newest, and the deploy changes that one.
	template := compareRows(s, after, Ref{KindTemplate, g.Template})
	if old != nil && old.Version != g.Version {
		if base, err := s.TemplateAt(old.Template, old.Version); err == nil {
			template.Result, template.Changes = PlanChanged, CompareTemplates(base, next)
		}
	}

	plan := &Plan{Items: []PlanItem{template, group}}
	for key := range after.Policies.Prefix(name + "/") {
		if policy := compareRows(s, after, Ref{KindPolicy, key}); policy.Result != PlanUnchanged {
			plan.Items = append(plan.Items, policy)
		}
	}
	return plan, nil
}

// PreviewWrite returns what a command would do to one existing resource if an actor proposed it. For a group, the item has
// the planned group and its template even if nothing changes.
func (s *State) PreviewWrite(c Command, r Ref, actor string) (PlanItem, error) {
	after, _, err := s.rehearse(c, actor)
	if err != nil {
		return PlanItem{}, err
	}

	item := compareRows(s, after, r)
	if r.Kind == KindGroup {
		old, _ := s.Groups.Get(r.Name)
		item.group, _ = after.Groups.Get(r.Name)
		item.template, _ = after.TemplateAt(item.group.Template, item.group.Version) // the write has checked it
		item.explainInternal(old, item.group, item.group.Service)
		item.explainProject(old, item.group)
	}
	return item, nil
}

// compareRows returns the plan's item for a resource that exists in the later of two states.
func compareRows(before, after *State, r Ref) PlanItem {
	k := describedKind(r.Kind)
	old, row := before.describedRow(r), after.describedRow(r)
	from, to := k.describe(old), k.describe(row)

	item := PlanItem{Ref: r, Result: PlanUnchanged}
	if !reflect.DeepEqual(from, to) {
		item.noteWrite(old, row, from, to)
	}
	return item
}
