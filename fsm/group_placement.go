package fsm

import "slices"

// Allows reports whether a node is in one of the group's zones, has all of its node labels, and would not expose its
// instances. It does not look at the node's state, drivers or free capacity.
func (g *Group) Allows(n *Node) bool { return g.Selects(n) && !g.IsExposedOn(n) }

// Selects reports whether a node is in one of the group's zones and has all of its node labels.
func (g *Group) Selects(n *Node) bool { return g.InZone(n.Zone) && g.matchesLabels(n) }

// IsExposedOn reports whether the group is private and the node has reported that its instances listen on
// a public address.
func (g *Group) IsExposedOn(n *Node) bool {
	return g.IsPrivate() && n.PrivateInstances != nil && !*n.PrivateInstances
}

func (g *Group) matchesLabels(n *Node) bool {
	if len(g.NodeLabels) == 0 {
		return true
	}

	for _, key := range sortedKeys(g.NodeLabels) {
		value, has := n.Labels[key]
		if !has || value != g.NodeLabels[key] {
			return false
		}
	}
	return true
}

// NodeSelector returns the group's node labels as key=value, sorted by key.
func (g *Group) NodeSelector() (pairs []string) {
	for _, key := range sortedKeys(g.NodeLabels) {
		pairs = append(pairs, key+"="+g.NodeLabels[key])
	}
	return pairs
}

func (g *Group) validatePlacement(f *fieldErrors) {
	f.labels("nodeLabels", g.NodeLabels)
	if g.EveryNode {
		f.check(len(g.Update.Canary) == 0, "update.canary", "cannot be used with everyNode, which rolls out node by node")
		f.check(!g.Update.BlueGreen, "update.blueGreen", "cannot be used with everyNode, which rolls out node by node")
	}
}

// IsMisplaced reports whether an instance is on a node that lacks one of its group's node labels, or that exposes it.
// A machine does not run on its node, and only a user moves a volume, so their instances never are.
func (s *State) IsMisplaced(g *Group, i *Instance) bool {
	if len(g.NodeLabels) == 0 && !g.IsPrivate() {
		return false
	}

	n, ok := s.Nodes.Get(i.Node)
	return ok && (!g.matchesLabels(n) || g.IsExposedOn(n)) && !s.IsMachine(i) && !s.UsesVolumes(i)
}

// Strategy returns the group's rollout strategy with the defaults of its placement. An every-node
// group that sets no maxSurge stops an instance before it starts the next one on that node.
func (g *Group) Strategy() Update {
	u := g.Update
	if g.EveryNode && u.MaxSurge == nil {
		u.MaxSurge = new(0)
		u.MaxUnavailable = max(1, u.MaxUnavailable)
	}
	return u
}

// StopsFirst reports whether the group's instances count against its size until they have terminated.
// That is so with maxSurge 0, except in a canary or blue/green rollout, which runs two versions by design.
func (s *State) StopsFirst(g *Group) bool {
	if s.Level() < LevelOperations || s.StrategyOf(g).Surge(g.Desired) > 0 {
		return false
	}

	r := s.ActiveRollout(g.Name)
	return r == nil || len(r.Shares) == 0 || s.NeedsVolumes(g)
}

// checkSize refuses launches that would give a group too many instances.
func (c LaunchInstances) checkSize(s *State, g *Group, active int) error {
	if g.EveryNode {
		return c.checkOnePerNode(s, g)
	}

	n := active + len(c.Launches)
	if n > g.MaxSize && n > c.ceiling(s, g) {
		return Errorf(Conflict, "group", c.Group, "would have %d instances, above maxSize %d", n, g.MaxSize)
	}
	if !s.StopsFirst(g) {
		return nil
	}

	living := len(c.Launches)
	for _, i := range s.InstancesOf(g.Name) {
		if !i.State.Terminal() {
			living++
		}
	}
	if living > max(g.Desired, 1) { // at size 0, one instance tries a new version
		return Errorf(Conflict, "group", g.Name, "would have %d instances that have not terminated, but desired is %d and maxSurge is 0", living, g.Desired)
	}
	return nil
}

// checkOnePerNode refuses a second instance on a node. With a surge, a new release may start beside the old one.
func (c LaunchInstances) checkOnePerNode(s *State, g *Group) error {
	release, err := c.release(s, g)
	if err != nil {
		return err
	}

	stopsFirst := s.StopsFirst(g)
	taken := map[string]bool{}
	for _, i := range s.InstancesOf(g.Name) {
		isSame := i.State.Active() && i.Release() == release
		if isSame || (stopsFirst && !i.State.Terminal()) {
			taken[i.Node] = true
		}
	}

	for _, l := range c.Launches {
		if taken[l.Node] {
			return Errorf(Conflict, "group", g.Name, "already has an instance on node %s", l.Node)
		}
		taken[l.Node] = true
	}
	return nil
}

// EligibleNodes returns the names of the nodes on which an every-node group should run, in order:
// those that are ready, allowed, and have the group's driver. A fault or a lack of capacity does not
// make a node ineligible, so that the missing instance is reported.
func (s *State) EligibleNodes(g *Group) (names []string) {
	drivers := s.driversOf(g)
	isUsed := func(driver string) bool { return slices.Contains(drivers, driver) }

	for name, n := range s.Nodes.All() {
		if n.State == NodeStateReady && g.Allows(n) && slices.ContainsFunc(n.Drivers, isUsed) {
			names = append(names, name)
		}
	}
	return names
}

// driversOf returns the drivers of a group's release and of those that it is replacing. A version
// for a driver that no node has must stall its rollout, and not stop the running instances.
func (s *State) driversOf(g *Group) (drivers []string) {
	releases := []Release{g.Release()}
	stored, exists := s.Groups.Get(g.Name)
	if exists {
		releases = append(releases, stored.Release())
	}
	r := s.ActiveRollout(g.Name)
	if r != nil {
		releases = append(releases, r.From)
	}

	for _, release := range slices.Compact(releases) {
		t, err := s.TemplateAt(release.Template, release.Version)
		if err == nil && t.Driver != DriverWebhook {
			drivers = append(drivers, t.Driver)
		}
	}
	return drivers
}

func (g *Group) fixSize(n int) { g.MinSize, g.MaxSize, g.Desired = n, n, n }

// sizeToNodes checks an every-node group that is being written, and gives it its size.
func (tx *Tx) sizeToNodes(g *Group) error {
	if !g.EveryNode {
		return nil
	}

	t, err := tx.TemplateAt(g.Template, g.Version)
	if err == nil && t.Driver == DriverWebhook {
		return Errorf(Invalid, "group", g.Name, "cannot run on every node: the machines of the webhook driver do not run on nodes")
	}
	for _, p := range tx.Policies.Prefix(g.Name + "/") {
		return Errorf(Conflict, "group", g.Name, "cannot run on every node while it has scaling policies").
			WithHint("delete them first: paceline policy delete %s %s", g.Name, p.Name)
	}

	g.fixSize(len(tx.EligibleNodes(g)))
	return nil
}

// checkKeepsANode refuses a write that leaves an every-node group without a node, as a mistyped label
// does: all its instances would stop. A group that is new (old is nil) or empty may wait for its nodes.
func checkKeepsANode(g, old *Group) error {
	if !g.EveryNode || g.Desired > 0 || old == nil || old.Desired == 0 {
		return nil
	}
	if g.IsPrivate() {
		return Errorf(Conflict, "group", g.Name, "would stop all its instances: no ready node has its zones, node labels and driver, and a private instance address").
			WithHint("an internal service needs nodes with a private address or --allow-public-instances; see: paceline node list -o wide")
	}
	return Errorf(Conflict, "group", g.Name, "would stop all its instances: no ready node has its zones, node labels and driver").
		WithHint("compare them with: paceline node list -o wide")
}

// checkScalable refuses a size or a policy for an every-node group.
func (g *Group) checkScalable() error {
	if !g.EveryNode {
		return nil
	}
	return Errorf(Conflict, "group", g.Name, "runs one instance on every node, so it cannot be scaled").
		WithHint("choose its nodes with --node-label, or turn that off: paceline group update %s --every-node=false", g.Name)
}

// followNodes keeps the size of each every-node group at the number of its eligible nodes. It runs
// in the entry that changes them, so no state has another size. Such groups need [LevelOperations].
func (tx *Tx) followNodes() {
	mayResize := func(c Change) bool { return c.Table == TableNodes || c.Table == TableRollouts }
	if !tx.reset && !slices.ContainsFunc(tx.changes, mayResize) {
		return
	}

	const cause = "the number of eligible nodes changed"
	for _, g := range collect(tx.Groups.All()) {
		if !g.EveryNode || g.Deleting {
			continue
		}

		size := len(tx.EligibleNodes(g))
		if size == g.Desired {
			continue
		}

		tx.record(g.Name, Activity{Type: ActivityScaled, From: g.Desired, To: size, Cause: cause})
		tx.addOutsideChange(g, size, cause)
		tx.edit(&tx.State.Groups, g, func(g *Group) {
			g.fixSize(size)
			g.LastScaledAt, g.UpdatedAt = tx.Meta.Time, tx.Meta.Time
		})
	}
}
