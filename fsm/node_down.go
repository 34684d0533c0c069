package fsm

import (
	"iter"
	"reflect"
	"slices"
)

// RunObstacle says why a node can never run a release of a group as the node is set up, or "".
// It does not look at the node's state or free capacity.
func (s *State) RunObstacle(g *Group, r Release, n *Node) string {
	t, err := s.TemplateAt(r.Template, r.Version)
	switch {
	case !g.Selects(n):
		return "it lacks the group's zone or node labels"
	case g.IsExposedOn(n):
		return "its instances listen on a public address"
	case s.MemberNodes(g)[n.Name] != "":
		return "it has member " + s.MemberNodes(g)[n.Name] + " of set " + g.Set
	case err != nil:
		return ""
	case !slices.Contains(n.Drivers, t.Driver):
		return "it does not have the driver " + t.Driver
	case len(t.Artifacts()) > 0 && n.ArtifactPlatform == "":
		return "it does not allow artifacts"
	case n.RefusesRoot(t):
		return "it does not allow root in containers"
	case s.mayNeedRoot(g, t, n):
		return "it does not allow root in containers, as the node of the volumes does; set container.user if the image needs no root"
	}
	return ""
}

// IsOnDownNode reports whether an instance has not terminated although its node is down. Its row shows what was last known.
func (s *State) IsOnDownNode(i *Instance) bool {
	n, exists := s.Nodes.Get(i.Node)
	return exists && n.State == NodeStateDown && !i.State.Terminal() && !s.IsMachine(i)
}

func (s *State) servesOnNodeThatIsUp(i *Instance) bool {
	return i.servesAndPasses() && !s.IsOnDownNode(i)
}

// preferNodesThatAreUp leaves out the instances on down nodes if another one is usable.
func (s *State) preferNodesThatAreUp(instances iter.Seq2[string, *Instance], isUsable func(*Instance) bool) iter.Seq2[string, *Instance] {
	hasOther := false
	for _, i := range instances {
		hasOther = isUsable(i) && !s.IsOnDownNode(i)
		if hasOther {
			break
		}
	}
	if !hasOther {
		return instances
	}

	return func(yield func(string, *Instance) bool) {
		for id, i := range instances {
			if !s.IsOnDownNode(i) && !yield(id, i) {
				return
			}
		}
	}
}

// IrreplaceableNodes returns the nodes that hold a volume, or an instance that has outlasted the loss of its node.
// Only a user removes such a node. It also returns the nodes of pools, which their pool removes.
func (s *State) IrreplaceableNodes() map[string]bool {
	nodes := map[string]bool{}
	for _, vs := range s.VolumeSets.All() {
		if s.Nodes.Has(vs.Node) {
			nodes[vs.Node] = true
		}
	}

	for name, n := range s.Nodes.All() {
		if s.PoolMachines.Has(name) || (n.State == NodeStateDown && !nodes[name] && s.hasInstanceOnDownNode(name)) {
			nodes[name] = true
		}
	}
	return nodes
}

func (s *State) hasInstanceOnDownNode(node string) bool {
	for _, i := range s.Instances.All() {
		if i.Node == node && s.IsOnDownNode(i) {
			return true
		}
	}
	return false
}

// outlastsItsNode reports whether an instance on a node that is down stays as it is. If only the
// node's agent is away, it still serves.
func (s *State) outlastsItsNode(i *Instance) bool { return s.isIrreplaceable(i) || s.IsRetained(i) }

// isIrreplaceable reports whether no other node could run an instance's replacement.
func (s *State) isIrreplaceable(i *Instance) bool {
	if s.Level() < LevelOperations || i.State == Planned {
		return false
	}
	if s.UsesVolumes(i) {
		sets := s.MountedSets(i.Group, i.Release())
		if own, exists := s.VolumeSets.Get(i.Group); exists && len(s.MountsOf(i.Release())) > 0 {
			sets = append(sets, own) // they may be detached by now
		}
		return slices.ContainsFunc(sets, func(vs *VolumeSet) bool { return vs.Node == i.Node })
	}

	g, exists := s.Groups.Get(i.Group)
	if !exists || g.EveryNode || i.State != Running || i.IsControl() {
		return false
	}
	for _, n := range s.Nodes.All() {
		if n.Name != i.Node && n.State == NodeStateReady && s.RunObstacle(g, g.Release(), n) == "" {
			return false
		}
	}
	return true
}

// loseInstance gives up an instance that has not terminated.
func (tx *Tx) loseInstance(i *Instance, cause string) {
	if _, err := tx.step(i, Lost, cause, nil); err != nil {
		panic(err) // every state that is not an end may become lost
	}
	tx.record(i.Group, Activity{Type: ActivityLost, Count: 1, Instances: []string{i.ID}, Cause: cause})
}

// loseReplaceableInstances gives up the instances on down nodes that another node can now
// replace, or that were told to stop.
//
// It runs after every entry, and a node may be down for days. So once it has left no living
// instance on a down node, it scans the instances again only after an entry that may have put one there.
func (tx *Tx) loseReplaceableInstances() {
	if tx.reset || slices.ContainsFunc(tx.changes, tx.mayOccupyDownNode) {
		tx.downNodesAreEmpty = false
	}
	if tx.downNodesAreEmpty || tx.Level() < LevelOperations {
		return
	}
	if !slices.ContainsFunc(tx.changes, tx.mayMakeReplaceable) {
		return
	}

	living := tx.livingOnDownNodes()
	var lost []*Instance
	for _, i := range living {
		if !tx.IsMachine(i) && !tx.outlastsItsNode(i) {
			lost = append(lost, i)
		}
	}

	for _, i := range lost {
		tx.loseInstance(i, "node "+i.Node+" is down")
	}
	tx.downNodesAreEmpty = len(lost) == len(living)
}

// mayMakeReplaceable reports whether a change can end the reason for which an instance outlasts its node.
func (s *State) mayMakeReplaceable(c Change) bool {
	switch c.Table {
	case TableNodes, TableGroups, TableInstances:
		return true
	case TableKeyspaces, TableRollouts:
		return s.Level() >= LevelSafeguards
	}
	return false
}

// mayOccupyDownNode reports whether a change has written a node that is down, or a living instance of one.
func (s *State) mayOccupyDownNode(c Change) bool {
	switch c.Table {
	case TableNodes:
		return s.isNodeDown(c.Key)
	case TableInstances:
		i, isWritten := c.New().(*Instance)
		return isWritten && !i.State.Terminal() && s.isNodeDown(i.Node)
	}
	return false
}

func (s *State) isNodeDown(name string) bool {
	n, exists := s.Nodes.Get(name)
	return exists && n.State == NodeStateDown
}

// livingOnDownNodes returns the instances that have not terminated and whose node is down, in the order of their IDs.
func (s *State) livingOnDownNodes() (living []*Instance) {
	down := map[string]bool{}
	for name, n := range s.Nodes.All() {
		if n.State == NodeStateDown {
			down[name] = true
		}
	}
	if len(down) == 0 {
		return nil
	}

	for _, i := range s.Instances.All() {
		if !i.State.Terminal() && down[i.Node] {
			living = append(living, i)
		}
	}
	return living
}

// releaseVolumesOf follows the loss of a node. Moves that need it let the instance run again, and
// volumes that never had data are free to be placed elsewhere.
func (tx *Tx) releaseVolumesOf(node string, removed bool) {
	for _, old := range collect(tx.VolumeSets.All()) {
		vs := old.clone()
		isTarget := vs.Move != nil && vs.Move.To == node
		switch {
		case isTarget && removed:
			vs.dropMove("the partial copy on a node that was removed", false, tx.Meta.Time)
		case isTarget, vs.Node == node && vs.Move != nil:
			vs.thaw("node " + node + " went down")
		case vs.Node == node && !slices.ContainsFunc(vs.Volumes, Volume.MayHaveData):
			tx.unbind(vs)
		}

		if removed {
			vs.Copies = slices.DeleteFunc(vs.Copies, func(c VolumeCopy) bool { return c.Deleting && c.Node == node })
			vs.Earlier = slices.DeleteFunc(vs.Earlier, func(e EarlierVolumes) bool { return e.Node == node })
		}
		if !reflect.DeepEqual(vs, old) {
			tx.storeVolumes(vs)
		}
	}
}

// unbind replaces volumes that were still being created by pending ones.
func (tx *Tx) unbind(vs *VolumeSet) {
	for k, v := range vs.Volumes {
		vs.retire(v, "its node went down before it was used", true, tx.Meta.Time)
		fresh := tx.newVolume(vs.Group, v.Name)
		fresh.Attached, fresh.Path, fresh.Replaces = v.Attached, v.Path, v.Replaces
		vs.Volumes[k] = fresh
	}
}
