package fsm

import (
	"cmp"
	"fmt"
	"math"
	"time"
)

// removalTime is how long a node gets no volume after its removal has begun. It is far longer than a removal may take,
// and ends by itself if the removal is given up.
const removalTime = 5 * time.Minute

// VolumeNode returns the node that a group must run on because its volumes are there, or "". Pending volumes follow
// those of the groups that they are shared with, unless that node is down.
func (s *State) VolumeNode(group string) string {
	sets := s.setsOfGroup(group)
	if len(sets) == 0 {
		return ""
	}

	for _, vs := range sets {
		if vs.Node != "" {
			return vs.Node
		}
	}
	for _, vs := range s.ConnectedSets(group) {
		if s.isUp(vs.Node) {
			return vs.Node
		}
	}
	return ""
}

// setsOfGroup returns the [State.MountedSets] of a group's release; for a group that is gone, its own.
func (s *State) setsOfGroup(group string) []*VolumeSet {
	if s.VolumeSets.Len() == 0 {
		return nil
	}

	var r Release
	if g, exists := s.Groups.Get(group); exists {
		r = g.Release()
	}
	return s.MountedSets(group, r)
}

// AcceptsLaunches reports whether a node's state allows a new instance or run of a group. A draining node
// accepts those of the groups whose volumes it holds, because they can run nowhere else. It accepts no member of a
// set, whose other members do the work meanwhile.
func (s *State) AcceptsLaunches(n *Node, group string) bool {
	if n.State != NodeStateDraining {
		return n.State == NodeStateReady
	}

	g, exists := s.Groups.Get(group)
	isMember := exists && g.Set != ""
	return !isMember && s.VolumeNode(group) == n.Name
}

// IsBeingRemoved reports whether the removal of the node has begun, so that it accepts no volume.
func (n *Node) IsBeingRemoved(now time.Time) bool {
	return !n.RemovalAt.IsZero() && now.Before(n.RemovalAt.Add(removalTime))
}

// checkNotBeingRemoved refuses a volume on a node that is about to leave the cluster.
func (s *State) checkNotBeingRemoved(node string) error {
	n, exists := s.Nodes.Get(node)
	if (exists && n.IsBeingRemoved(s.Time())) || s.IsCondemned(node) {
		return Errorf(Conflict, "node", node, "is being removed and accepts no volumes").WithHint("choose another node")
	}
	return nil
}

// BeginRemoval is the first step of a node's removal. It is refused while the node holds a volume, and keeps volumes
// off the node from then on. So [RemoveNode] is never refused for a node that has already left Raft's configuration.
type BeginRemoval struct {
	Node string `json:"node"`
}

// Name implements [Command].
func (BeginRemoval) Name() string { return "BeginRemoval" }

// Apply implements [Command]; it has no value. For a node that has not registered it changes nothing.
func (c BeginRemoval) Apply(tx *Tx) (any, error) {
	n, exists := tx.Nodes.Get(c.Node)
	if !exists {
		return nil, nil
	}
	if err := tx.CheckHoldsNoVolume(c.Node); err != nil {
		return nil, err
	}

	tx.edit(&tx.State.Nodes, n, func(n *Node) { n.RemovalAt = tx.Meta.Time })
	return nil, nil
}

// launchObstacle says why a node cannot start one more instance of a group at present, or "". others is what must fit beside it.
func (s *State) launchObstacle(g *Group, n *Node, others ...Resources) string {
	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil || g.Wanted() == 0 {
		return ""
	}
	c, isFaulty := n.LaunchObstacle(t.Driver)
	if isFaulty {
		return fmt.Sprintf("it has the condition %s", c.Type)
	}

	cpu, memory := s.freeCapacity(n)
	for _, other := range others {
		cpu -= millicores(other.CPU)
		memory -= other.MemoryMiB
	}

	switch need := t.Resources; {
	case need.CPU > 0 && cpu < millicores(need.CPU):
		return fmt.Sprintf("it does not have %.4g cores free", need.CPU)
	case need.MemoryMiB > 0 && memory < need.MemoryMiB:
		return fmt.Sprintf("it does not have %d MiB of memory free", need.MemoryMiB)
	}
	return ""
}

// freeCapacity returns what a node's instances and runs leave of its millicores and MiB of memory.
func (s *State) freeCapacity(n *Node) (cpu, memory int64) {
	cpu, memory = millicores(n.Resources.CPU), n.Resources.MemoryMiB
	take := func(r Release, own Resources) {
		t, err := s.TemplateAt(r.Template, r.Version)
		if err == nil && t.Driver != DriverWebhook {
			cpu -= millicores(cmp.Or(own.CPU, t.Resources.CPU))
			memory -= cmp.Or(own.MemoryMiB, t.Resources.MemoryMiB)
		}
	}

	for _, i := range s.Instances.All() {
		if i.Node == n.Name && !i.State.Terminal() {
			take(i.Release(), Resources{})
		}
	}
	for _, r := range s.Runs.All() {
		if r.Node == n.Name && !r.State.Terminal() {
			take(r.Release, r.Resources)
		}
	}
	return cpu, memory
}

func millicores(cores float64) int64 { return int64(math.Round(cores * 1000)) }
