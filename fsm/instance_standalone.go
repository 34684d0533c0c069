package fsm

import "cmp"

// LaunchStandalone creates a group of one for a template, and places its instance. It is used from [LevelStateful] on.
type LaunchStandalone struct {
	Template string `json:"template"`
	// Group is the name of the new group.
	Group string `json:"group"`
	Launch
	// Environment is as in [LaunchOneInstance].
	Environment map[string]string `json:"environment,omitempty"`
}

// Name implements [Command].
func (LaunchStandalone) Name() string { return "LaunchStandalone" }

// Apply implements [Command]; its value is the [*Instance].
func (c LaunchStandalone) Apply(tx *Tx) (any, error) {
	empty, t, err := c.Check(tx.State)
	if err != nil {
		return nil, err
	}
	one := c.inGroup()
	if err := cmp.Or(one.checkRights(tx, t), one.checkPlacement(tx, t.Revision)); err != nil {
		return nil, err
	}

	created, err := PutGroup{Group: *empty}.Apply(tx)
	if err != nil {
		return nil, err
	}
	g := tx.edit(&tx.State.Groups, created.(*Group), func(g *Group) {
		g.Standalone = true
		g.KeepsImageVolumes = false // it can have no volume
	})
	return one.launch(tx, g)
}

// Check returns the group as it is before the launch, and the template version to place, or why the launch is refused on any node.
func (c LaunchStandalone) Check(s *State) (*Group, *Template, error) {
	t, err := s.Templates.Lookup(c.Template)
	if err != nil {
		return nil, nil, err
	}
	if s.Groups.Has(c.Group) {
		return nil, nil, Errorf(Conflict, "group", c.Group, "already exists").WithHint("nothing was launched; try again")
	}
	if len(t.Volumes) > 0 {
		return nil, nil, Errorf(Conflict, "template", t.Name, "has volumes, which belong to a named group").
			WithHint("create one: paceline group create NAME --template %s --min 1 --max 1", t.Name)
	}

	g := &Group{Name: c.Group, Template: t.Name, Version: t.Version, MaxSize: 1}
	return g, t, c.inGroup().validateEnvironment(t, s.Level())
}

func (c LaunchStandalone) inGroup() LaunchOneInstance {
	return LaunchOneInstance{Group: c.Group, Launch: c.Launch, Environment: c.Environment}
}

// deleteStandaloneGroups deletes the standalone groups of some instances, if nothing else is left in them.
func (tx *Tx) deleteStandaloneGroups(instances []string) error {
	for _, id := range instances {
		i, err := tx.Instances.Lookup(id)
		if err != nil {
			return err
		}
		g, exists := tx.Groups.Get(i.Group)
		if !exists || !g.Standalone || tx.isInUse(g.Name) {
			continue
		}

		if _, err := (DeleteGroup{Group: g.Name}).Apply(tx); err != nil {
			return err
		}
	}
	return nil
}

// isInUse reports whether deleting a group would end any work, or affect data or settings that a user has added to it.
func (s *State) isInUse(group string) bool {
	for range s.Policies.Prefix(group + "/") {
		return true
	}
	for range s.Crons.Prefix(group + "/") {
		return true
	}

	hasWork := s.countActive(group) > 0 || len(s.LivingRuns(group)) > 0
	hasData := s.VolumeSets.Has(group) || len(s.keyspacesOf(group)) > 0
	return hasWork || hasData
}
