package fsm

import "slices"

// checkCopies refuses the changes since mark if they would end the isolation of a copy. It looks at the rows that
// were written, so it covers every command.
func (tx *Tx) checkCopies(mark int) error {
	if tx.Level() < LevelSafeguards {
		return nil
	}

	for _, c := range tx.changes[min(mark, len(tx.changes)):] { // a restore forgets the changes before it
		if name, rule := tx.brokenCopyRule(c); rule != "" {
			return errCopyRule(name, rule)
		}
	}
	return nil
}

const fixedTemplateRule = "its template cannot be changed"

func errCopyRule(name, rule string) error {
	return Errorf(Conflict, "group", name, "is an isolated copy from a backup, and %s", rule).
		WithHint("get at its data with `paceline exec %s -- COMMAND`, or delete it: paceline group delete %[1]s", name)
}

// brokenCopyRule returns the copy whose rule a change breaks, and that rule; "" if there is none.
func (tx *Tx) brokenCopyRule(c Change) (name, rule string) {
	switch c.Table {
	case TableTemplates:
		if tx.IsCopy(c.Key) && !c.Created() {
			return c.Key, fixedTemplateRule
		}

	case TableGroups:
		if g, isWritten := c.New().(*Group); isWritten {
			return tx.brokenGroupRule(g)
		}

	case TableCrons:
		if cron, isWritten := c.New().(*Cron); isWritten && tx.IsCopy(cron.Group) {
			return cron.Group, "cannot have crons"
		}

	case TableKeyspaces:
		if k, isWritten := c.New().(*Keyspace); isWritten && tx.IsCopy(k.Owners) {
			return k.Owners, "cannot own shards"
		}

	case TableVolumeSets:
		vs, isWritten := c.New().(*VolumeSet)
		isAdopted := func(v Volume) bool { return !v.AdoptedAt.IsZero() }
		if isWritten && vs.CopyOf != nil && slices.ContainsFunc(vs.Volumes, isAdopted) {
			return c.Key, "cannot adopt a directory, which would be deleted with it"
		}
	}
	return "", ""
}

func (tx *Tx) brokenGroupRule(g *Group) (name, rule string) {
	isOwnTemplate := g.Template == g.Name
	switch {
	case !isOwnTemplate && tx.IsCopy(g.Template):
		return g.Template, "no other group can use its template"
	case !tx.IsCopy(g.Name):
		return "", ""
	case !isOwnTemplate:
		return g.Name, "cannot get another template"
	case g.Service != nil:
		return g.Name, "cannot have a service"
	case g.Priority != 0:
		return g.Name, "cannot have a priority"
	}
	return "", ""
}

// checkNotCopy refuses a restore into a copy, whose volumes are deleted with it.
func (s *State) checkNotCopy(group string) error {
	if !s.IsCopy(group) {
		return nil
	}
	return errCopyRule(group, "cannot be restored into")
}
