package fsm

// Launch is one placement: a new instance on a node.
type Launch struct {
	ID   string `json:"id"`
	Node string `json:"node"`
	// ChosenAt is the revision of the state by which the node was chosen; 0 for no condition.
	// It is used from [LevelSafeguards] on.
	ChosenAt uint64 `json:"chosenAt,omitempty"`
}

// LaunchInstances places new instances of a group. It is proposed by the
// leader's reconciler under its term, and refused when another term has
// begun, or when the group would grow beyond its maximum and the surge.
type LaunchInstances struct {
	Group    string   `json:"group"`
	Launches []Launch `json:"launches"`
	Term     uint64   `json:"term"`
	Cause    string   `json:"cause,omitempty"`
	// Replaces marks launches that make up for failed or lost instances.
	Replaces bool `json:"replaces,omitempty"`
	// Trial becomes [Instance.Trial]. It is used from [LevelTruth] on.
	Trial bool `json:"trial,omitempty"`
	// Release is what is launched: the group's, which is the default, or the one that its
	// rollout would go back to. Moves becomes [Instance.Moves]. Both are used from
	// [LevelDeployments] on.
	Release Release `json:"release,omitzero"`
	Moves   string  `json:"moves,omitempty"`
	// Repair becomes [Instance.Repair]. It is used from [LevelApplications] on.
	Repair int `json:"repair,omitempty"`
	// BaselineOf becomes [Instance.BaselineOf]. It is used from [LevelCanaries] on.
	BaselineOf int `json:"baselineOf,omitempty"`
	// ControlOf becomes [Instance.ControlOf]. It is used from [LevelOperations] on.
	ControlOf int `json:"controlOf,omitempty"`
	// Template and Version stand for Release at earlier levels.
	Template string `json:"template,omitempty"`
	Version  int    `json:"version,omitempty"`
}

// Name implements [Command].
func (LaunchInstances) Name() string { return "LaunchInstances" }

// Apply implements [Command]; its value is the []*Instance placed.
func (c LaunchInstances) Apply(tx *Tx) (any, error) { return c.place(tx, 0) }

// place creates the instances, each with a number of extra variables.
func (c LaunchInstances) place(tx *Tx, extraVariables int) ([]*Instance, error) {
	if err := tx.fence("group", c.Group, c.Term); err != nil {
		return nil, err
	}
	g, err := tx.Groups.Lookup(c.Group)
	if err != nil {
		return nil, err
	}
	if err := c.checkSize(tx.State, g, tx.countActive(g.Name)); err != nil {
		return nil, err
	}
	if c.Release, err = c.release(tx.State, g); err != nil {
		return nil, err
	}
	if err := tx.checkRunFirst(g.Name); err != nil && c.Release.SameVersion(g.Release()) {
		return nil, err
	}
	if err := tx.checkUpdateTurn(g, c.Release); err != nil {
		return nil, err
	}
	if err := tx.checkDumpsLoaded(c.Group, false); err != nil {
		return nil, err
	}
	if err := tx.checkVolumeLaunch(c); err != nil {
		return nil, err
	}
	placed := make([]*Instance, 0, len(c.Launches))
	for _, l := range c.Launches {
		i, err := tx.launch(g, l, c, extraVariables)
		if err != nil {
			return nil, err
		}
		placed = append(placed, i)
	}
	typ := ActivityLaunched
	if c.Replaces {
		typ = ActivityReplaced
	}
	tx.record(g.Name, Activity{Type: typ, Count: len(placed), Instances: idsOf(placed), Cause: c.Cause})
	return placed, nil
}

// countActive returns how many instances count toward a group's size.
func (s *State) countActive(group string) (active int) {
	for _, i := range s.InstancesOf(group) {
		if i.State.Active() && !i.IsControl() && !s.IsRetained(i) {
			active++
		}
	}
	return active
}

// ceiling is the most active instances that the launches may leave.
func (c LaunchInstances) ceiling(s *State, g *Group) int {
	onlyGrows := c.Release.IsZero() || c.Moves == "" && c.Release == g.Release() && !s.runsOtherRelease(g) && s.TrafficSplit(g.Name).IsZero()
	if onlyGrows && !s.surgesToReplace(g) { // the latter visits every instance
		return g.MaxSize
	}
	return s.Ceiling(g, g.Update.Surge(g.MaxSize))
}

// release returns what is launched, and refuses what the group has given up since the plan was made.
func (c LaunchInstances) release(s *State, g *Group) (Release, error) {
	switch r := s.ActiveRollout(g.Name); {
	case c.ControlOf != 0:
		return c.Release, c.checkControl(s, g)
	case c.Version != 0:
		_, err := s.TemplateAt(c.Template, c.Version)
		return Release{Template: c.Template, Version: c.Version, SecretsAt: g.SecretsAt}, err
	case c.Release.IsZero(), c.Release == g.Release():
		return g.Release(), nil
	case r != nil && c.Release == r.From, c.Release == s.LastGood(g):
		return c.Release, nil
	}
	return Release{}, Errorf(Conflict, "group", g.Name, "no longer wants instances of %s", c.Release)
}

func (tx *Tx) launch(g *Group, l Launch, c LaunchInstances, extraVariables int) (*Instance, error) {
	n, ok := tx.Nodes.Get(l.Node)
	if !ok || !tx.AcceptsLaunches(n, g.Name) {
		return nil, Errorf(Conflict, "node", l.Node, "is not ready to take instance %s", l.ID)
	}
	if _, taken := tx.Instances.Get(l.ID); taken || l.ID == "" {
		return nil, Errorf(Conflict, "instance", l.ID, "exists already")
	}
	if err := tx.checkManualLaunchesSince(l); err != nil {
		return nil, err
	}
	if err := tx.checkApart(g.Name, l.Node); err != nil {
		return nil, err
	}

	traffic, catchUp := tx.initialResults(c.Release)
	tx.put(&tx.State.GroupInstances, &GroupInstance{Group: g.Name, Instance: l.ID})
	return tx.put(&tx.State.Instances, &Instance{
		ID: l.ID, Group: g.Name, Template: c.Release.Template, Version: c.Release.Version,
		Rollout: c.Release.Rollout, SecretsAt: c.Release.SecretsAt, Moves: c.Moves, BaselineOf: c.BaselineOf, ControlOf: c.ControlOf,
		Repair: c.Repair, Node: n.Name, Zone: n.Zone, State: Planned, Health: Unknown, ExtraVariables: extraVariables,
		Trial: c.Trial, Loading: tx.IsLoading(g.Name), Term: c.Term, LaunchedAt: tx.Meta.Time, Since: tx.Meta.Time,
		Traffic: traffic, CatchUp: catchUp, Turns: tx.hasTurns(c.Release), Handles: tx.handlesOf(c.Release),
	}), nil
}

func idsOf(list []*Instance) []string {
	ids := make([]string, len(list))
	for k, i := range list {
		ids[k] = i.ID
	}
	return ids
}
