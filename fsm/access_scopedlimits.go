package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// maxPriority is the highest priority. The lowest is the default, 0: a group below it could be displaced by
// any group that a scoped token creates.
const maxPriority = 1000

// checkScopedPriorities refuses the changes since mark if a scoped token uses them to take capacity from other
// groups. It looks at the rows that were written, so it covers every command.
func (tx *Tx) checkScopedPriorities(mark int) error {
	if tx.caller == nil || len(tx.caller.Groups) == 0 || tx.Level() < LevelOperations {
		return nil
	}

	for _, c := range tx.changes[mark:] {
		var err error
		switch c.Table {
		case TableGroups:
			err = tx.checkScopedGroup(c)
		case TableTemplates:
			err = tx.checkScopedTemplate(c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (tx *Tx) checkScopedGroup(c Change) error {
	g, isWritten := c.New().(*Group)
	if !isWritten {
		return nil
	}

	old, _ := c.Old().(*Group)
	old = cmp.Or(old, &Group{})
	if g.Priority != old.Priority {
		return Errorf(Forbidden, "group", g.Name, "has priority %d, which token %s cannot change because it is limited to %s",
			old.Priority, tx.caller.Name, strings.Join(tx.caller.Groups, ", ")).
			WithHint("keep priority at %d, or use a token without --groups", old.Priority)
	}

	switch {
	case g.Priority == 0:
		return nil
	case g.EveryNode && !old.EveryNode:
		return tx.errPrioritized(g, "run it on every node")
	case g.MinSize > old.MinSize && !g.EveryNode:
		return tx.errPrioritized(g, "raise its minSize")
	case !maps.Equal(g.NodeLabels, old.NodeLabels) || !slices.Equal(g.Zones, old.Zones):
		return tx.errPrioritized(g, "change its zones or nodeLabels")
	case g.IsPrivate() != old.IsPrivate(): // it decides on which nodes the group may run
		return tx.errPrioritized(g, "change whether it is internal")
	case g.Service.IsRestricted() != old.Service.IsRestricted(): // likewise
		return tx.errPrioritized(g, "change whether it has access rules")
	}

	// The release that an unfinished rollout returns to is still running, so it is no increase.
	r := tx.ActiveRollout(g.Name)
	if g.Release().SameVersion(old.Release()) || (r != nil && r.State == RolloutRollingBack) {
		return nil
	}

	next, err := tx.TemplateAt(g.Template, g.Version)
	if err != nil {
		return err
	}

	running := tx.templateBefore(old.Release())
	if g.EveryNode && next.Driver != running.Driver { // the driver decides on which nodes it runs, and so its minimum
		return tx.errPrioritized(g, "change its driver")
	}
	return tx.checkScopedResources(g, running, next)
}

// checkScopedTemplate covers the next rollout of a prioritized group, which an admin may begin without a look at the template.
func (tx *Tx) checkScopedTemplate(c Change) error {
	next, isWritten := c.New().(*Template)
	old, existed := c.Old().(*Template)
	if !isWritten || !existed {
		return nil
	}

	for _, g := range tx.Groups.All() {
		if g.Priority == 0 || g.Template != next.Name {
			continue
		}

		running, err := tx.TemplateAt(g.Template, g.Version)
		isNewest := g.Version == next.Version // the same command has changed the group, which is checked by itself
		if err != nil || isNewest || raisedResource(old, next) == "" {
			continue
		}

		err = tx.checkScopedResources(g, running, next)
		if err != nil {
			return err
		}
	}
	return nil
}

// templateBefore returns a template version that the state has, or had before the changes of this entry.
func (tx *Tx) templateBefore(r Release) *Template {
	t, err := tx.TemplateAt(r.Template, r.Version)
	if err == nil {
		return t
	}

	for _, c := range slices.Backward(tx.changes) {
		t, isTemplate := c.Old().(*Template)
		if isTemplate && t.Name == r.Template && t.Version == r.Version {
			return t
		}
	}
	return &Template{}
}

func (tx *Tx) checkScopedResources(g *Group, old, next *Template) error {
	raised := raisedResource(old, next)
	if raised == "" {
		return nil
	}
	return tx.errPrioritized(g, raised)
}

// raisedResource says how one template takes more of a node than another, or "". Removing a limit counts as raising it.
func raisedResource(old, next *Template) string {
	if next.RunFirst != nil && next.RunFirst.Resources != (Resources{}) { // a rollout claims capacity for its run too
		run, before := next.RunFirst.Template(next), old
		if old.RunFirst != nil && raisedResource(old.RunFirst.Template(old), run) == "" {
			before = old.RunFirst.Template(old)
		}
		if raised := raisedResource(before, run); raised != "" {
			return raised + " for runFirst"
		}
	}

	port := func(t *Template) int { return cmp.Or(t.Networking, &Networking{}).Port }
	a, b := old.Resources, next.Resources
	switch {
	case b.CPU > a.CPU || (b.CPU == 0 && a.CPU > 0):
		return "raise its cpu"
	case b.MemoryMiB > a.MemoryMiB || (b.MemoryMiB == 0 && a.MemoryMiB > 0):
		return "raise its memory"
	case b.StorageGiB > a.StorageGiB:
		return "raise its storage"
	case port(next) != 0 && port(next) != port(old):
		return "give it another fixed port"
	case old.Driver == DriverWebhook && next.Driver != DriverWebhook:
		return "move it from machines to the nodes"
	}
	return ""
}

func (tx *Tx) errPrioritized(g *Group, change string) error {
	return Errorf(Forbidden, "group", g.Name, "has priority %d, so token %s, which is limited to %s, cannot %s",
		g.Priority, tx.caller.Name, strings.Join(tx.caller.Groups, ", "), change).
		WithHint("this could displace instances of other groups; use a token without --groups")
}
