package fsm

import (
	"cmp"
	"maps"
	"strings"
	"time"
)

// manualLaunch is what is kept of a [LaunchOneInstance] for as long as its instance has a row.
type manualLaunch struct {
	Instance    string            `json:"instance"`
	Environment map[string]string `json:"environment,omitempty"`
	// Request is the ID of the [Request] that has launched it; "" for none.
	Request string `json:"request,omitempty"`
}

// manualLaunchTable keeps the variables out of the instances' own rows, which viewers and events get.
var manualLaunchTable = tableSpec[manualLaunch]{
	Name: "manualLaunches", Noun: "manual launch", Encoded: true, Private: true,
	Key: func(l *manualLaunch) string { return l.Instance },
}

// ExtraEnvironment returns the variables that an instance has in addition to its template's.
func (s *State) ExtraEnvironment(instance string) map[string]string {
	l, ok := s.manualLaunches.Get(instance)
	if !ok {
		return nil
	}
	return l.Environment
}

// LaunchedBy returns the ID of the instance that the [LaunchOneInstance] with a request ID has created,
// or "" if the request or the instance is forgotten.
func (s *State) LaunchedBy(request string) string {
	r, ok := s.Requests.Get(request)
	if !ok {
		return ""
	}

	for id, l := range s.manualLaunches.All() {
		i, exists := s.Instances.Get(id)
		if exists && l.Request == request && i.LaunchedAt.Equal(r.At) { // an ID can be used again once it is forgotten
			return id
		}
	}
	return ""
}

// LaunchOneInstance raises a group's desired size by one and places that instance. Between two commands,
// the reconciler would launch or stop one itself. It is used from [LevelSafeguards] on.
type LaunchOneInstance struct {
	Group string `json:"group"`
	Launch
	// Environment adds to the template's, or overrides it. The proposer checks the caller's role and the [Loaders].
	Environment map[string]string `json:"environment,omitempty"`
}

// Name implements [Command].
func (LaunchOneInstance) Name() string { return "LaunchOneInstance" }

// Apply implements [Command]; its value is the [*Instance].
func (c LaunchOneInstance) Apply(tx *Tx) (any, error) {
	g, t, err := c.Check(tx.State)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(c.checkRights(tx, t), c.checkPlacement(tx, g.Revision)); err != nil {
		return nil, err
	}
	return c.launch(tx, g)
}

// launch makes a launch that has been checked.
func (c LaunchOneInstance) launch(tx *Tx, g *Group) (any, error) {
	cause := c.cause()
	tx.addOutsideChange(g, g.Desired+1, cause)
	if _, err := tx.setDesired(g, nil, g.Desired+1, cause, ""); err != nil {
		return nil, err
	}

	launch := LaunchInstances{Group: g.Name, Launches: []Launch{c.Launch}, Term: tx.Meta.Term, Cause: cause}
	placed, err := launch.place(tx, len(c.Environment))
	if err != nil {
		return nil, err
	}

	i := placed[0]
	tx.put(&tx.State.manualLaunches, &manualLaunch{Instance: i.ID, Environment: c.Environment, Request: tx.Meta.RequestID})
	tx.created = true
	return i, nil
}

// Check returns the group and the template version to place, or why the launch is refused on any node.
func (c LaunchOneInstance) Check(s *State) (*Group, *Template, error) {
	g, err := s.livingGroup(c.Group)
	if err != nil {
		return nil, nil, err
	}
	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil {
		return nil, nil, err
	}
	return g, t, cmp.Or(c.validateEnvironment(t, s.Level()), g.checkScalable(), s.checkOneMore(g, t), c.checkWatch(s))
}

// checkOneMore refuses a group that cannot get one more instance now, or would stop it at once.
func (s *State) checkOneMore(g *Group, t *Template) error {
	active := s.countActive(g.Name)
	switch {
	case len(t.Volumes) > 0 || s.AttachedVolumes(g.Name) != nil:
		return Errorf(Conflict, "group", g.Name, "has volumes, so its instance cannot be launched by hand").
			WithHint("to start it: paceline group scale %s 1", g.Name)
	case g.Desired >= g.MaxSize:
		return Errorf(Conflict, "group", g.Name, "is at its maximum size of %d", g.MaxSize).
			WithHint("raise it first: paceline group update %s --max %d", g.Name, g.MaxSize+1)
	case s.isInRollout(g):
		return Errorf(Conflict, "group", g.Name, "has an active rollout").
			WithHint("wait until it ends: paceline rollout status %s --watch", g.Name)
	case active > g.Desired:
		return Errorf(Conflict, "group", g.Name, "has more active instances (%d) than desired (%d), so a new one would be stopped", active, g.Desired).
			WithHint("wait until the surplus has stopped, or keep it: paceline group scale %s %d", g.Name, min(active, g.MaxSize))
	}
	return nil
}

// isInRollout reports whether a rollout decides which instances a group launches. From [LevelApplications] on, a group's
// creation does not, unless it has to wait: it has only one release, and no steps.
func (s *State) isInRollout(g *Group) bool {
	r := s.ActiveRollout(g.Name)
	if r == nil {
		return false
	}

	isCreation := r.IsFirst() && r.State == RolloutRunning
	waits := s.AwaitedRun(g.Name) != nil || s.AwaitedGroup(g) != ""
	return !isCreation || waits || s.Level() < LevelApplications
}

// checkWatch refuses variables while a version is watched, because it would be blamed for their effects.
func (c LaunchOneInstance) checkWatch(s *State) error {
	r := s.LastRollout(c.Group)
	if len(c.Environment) == 0 || r == nil || !r.Watch.State.Active() {
		return nil
	}

	until := r.Watch.Until.UTC().Format(time.RFC3339)
	return Errorf(Conflict, "group", c.Group, "is watched after its rollout until %s, and a failure caused by extra variables could roll it back", until).
		WithHint("omit the variables, or wait: paceline rollout status %s --wait-watch", c.Group)
}

// validateEnvironment applies a template's rules, and protects the variables that the node sets.
func (c LaunchOneInstance) validateEnvironment(t *Template, level int) error {
	merged := map[string]string{}
	maps.Copy(merged, t.Environment)
	maps.Copy(merged, c.Environment)

	var f fieldErrors
	f.environment("environment", merged, t.environmentRules(level))
	for _, name := range sortedKeys(c.Environment) {
		field := "environment." + name
		f.check(name != "PORT" && !strings.HasPrefix(name, "PACELINE_"), field, "is reserved for built-in variables")

		_, isSecret := t.Secrets[name]
		f.check(!isSecret, field, "is a secret of the template, and cannot be overridden")

		for _, l := range t.Links {
			isLink := name == l.Prefix()+hostSuffix || name == l.Prefix()+portSuffix
			f.check(!isLink, field, "is set by the link to group %s, and cannot be overridden", l.Group)
		}
	}
	return f.err("launch", "")
}

// checkRights requires for variables what a run requires: they can run code with the template's secrets and networks.
func (c LaunchOneInstance) checkRights(tx *Tx, t *Template) error {
	if len(c.Environment) == 0 {
		return nil
	}
	return cmp.Or(tx.mayTouch("template", t.Name), tx.mayJoin(t.SecurityGroups), tx.secretsExist(t))
}

// checkPlacement refuses a choice of node that is out of date: the group, the node or what runs there has changed since.
func (c LaunchOneInstance) checkPlacement(tx *Tx, groupRevision uint64) error {
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return err
	}

	newest := max(groupRevision, n.Revision)
	for _, i := range tx.Instances.All() {
		if i.Node == n.Name && i.State.Active() {
			newest = max(newest, i.Revision)
		}
	}
	for _, r := range tx.Runs.All() {
		if r.Node == n.Name && !r.State.Terminal() {
			newest = max(newest, r.Revision)
		}
	}
	return c.checkChosenAfter(newest)
}

// checkManualLaunchesSince refuses a placement whose node may have given its capacity to a [LaunchOneInstance].
// Nothing else can overtake the reconciler, which plans all other placements in turn.
func (s *State) checkManualLaunchesSince(l Launch) error {
	var newest uint64
	for id := range s.manualLaunches.All() {
		i, exists := s.Instances.Get(id)
		if exists && i.Node == l.Node && i.State.Active() {
			newest = max(newest, i.Revision)
		}
	}
	return l.checkChosenAfter(newest)
}

func (l Launch) checkChosenAfter(revision uint64) error {
	if l.ChosenAt == 0 || l.ChosenAt >= revision {
		return nil
	}
	return Errorf(StaleRevision, "node", l.Node, "was chosen at revision %d, and the choice is out of date", l.ChosenAt)
}

// cause is read by viewers, so it has the names of the variables only.
func (c LaunchOneInstance) cause() string {
	cause := "launched by hand on " + c.Node
	if len(c.Environment) > 0 {
		cause += " with " + strings.Join(sortedKeys(c.Environment), ", ")
	}
	return boundedLine(cause)
}
