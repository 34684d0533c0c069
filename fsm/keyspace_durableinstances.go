package fsm

// An instance reaches its durable keys at an address and with a token that it gets from its node at the launch.

// tokenVariables are those with which a template replaces its instances' own token.
var tokenVariables = []string{"PACELINE_TOKEN", "PACELINE_TOKEN_FILE"}

// checkDurableTemplate refuses a version whose instances could not reach the group's durable keys.
func checkDurableTemplate(g *Group, t *Template) error {
	if !g.Service.IsDurable() && t.Turns { // clients would reach the program directly, and could forge turns
		return Errorf(Invalid, "group", g.Name, "needs durable keys for %s v%d, which has turns", t.Name, t.Version).
			WithHint("set service.routeByShard.durable (--durable), or first deploy a version without turns (--turns=false)")
	}
	if !g.Service.IsDurable() {
		return nil
	}
	if t.Driver == DriverWebhook {
		return Errorf(Invalid, "group", g.Name, "cannot have durable keys with %s v%d: the machines of the webhook driver have no node to reach them at", t.Name, t.Version).
			WithHint("use the driver process or docker")
	}

	for _, name := range tokenVariables {
		_, isInEnvironment := t.Environment[name]
		if _, isSecret := t.Secrets[name]; isSecret || isInEnvironment {
			return Errorf(Invalid, "group", g.Name, "cannot have durable keys with %s v%d, which sets %s: the storage needs each instance's own token", t.Name, t.Version, name).
				WithHint("give that variable another name, and deploy that version before you turn durable keys on")
		}
	}
	return nil
}

// hasTurns reports whether the instances of a release have turns.
func (s *State) hasTurns(r Release) bool {
	t, err := s.TemplateAt(r.Template, r.Version)
	return err == nil && t.Turns
}

// restartForDurableKeys replaces the instances of a group that has just got durable keys, because they lack the address of
// the storage. It leaves that to a new release, if the same write has brought one. It returns the group's newest row.
func (tx *Tx) restartForDurableKeys(g *Group) *Group {
	for _, i := range tx.InstancesOf(g.Name) {
		if i.State.Active() && i.Release() == g.Release() {
			tx.restart(g, "durable keys were turned on")
			g, _ = tx.Groups.Get(g.Name)
			break
		}
	}
	return g
}

// loseKeyOwners gives up the instances with durable keys that have outlived a node's process, which revokes their tokens.
// While the node's ports were closed, any program of its machine could listen there and collect those. A planned
// instance has no token yet.
func (tx *Tx) loseKeyOwners(node string) {
	var owners []*Instance
	for name, g := range tx.Groups.All() {
		if !g.Service.IsDurable() {
			continue
		}
		for _, i := range tx.InstancesOf(name) {
			if i.Node == node && i.State != Planned && !i.State.Terminal() {
				owners = append(owners, i)
			}
		}
	}

	for _, i := range owners {
		tx.loseInstance(i, "node "+node+" has restarted, and instances with durable keys need a new token")
	}
}

// loseRestoredKeyOwners keeps a restore from making a token valid again: that of an owner which has ended since the
// snapshot, or whose group has been without durable keys since.
func (tx *Tx) loseRestoredKeyOwners(live *State) {
	for _, k := range collect(tx.Keyspaces.All()) {
		if !k.IsDurableMap() {
			continue
		}

		liveMap, exists := live.durableKeyspace(k.Durable, k.Name)
		wasDurable := exists && liveMap.CreatedAt.Equal(k.CreatedAt)
		for _, i := range collect(tx.InstancesOf(k.Owners)) {
			liveRow, exists := live.Instances.Get(i.ID)
			isStillOwner := wasDurable && exists && !liveRow.State.Terminal()
			if !i.State.Terminal() && !isStillOwner {
				tx.loseInstance(i, "the state was restored from a snapshot")
			}
		}
	}
}
