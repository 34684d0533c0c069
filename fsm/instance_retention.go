package fsm

import (
	"slices"
	"time"
)

// When a node is marked down, perhaps only its agent is gone. The leader checks the node's instances, and those
// that respond are retained: they keep serving until the reconciler stops them for a healthy replacement.
//
//	running ── NodeDown lists it ──► retained ── RegisterNode ──► running
//	                                    └── EndRetention, StopInstances, RemoveNode ──► lost

// MaxRestartGrace is the longest grace that a node can ask for in [NodeStopping].
const MaxRestartGrace = time.Hour

// IsRetained reports whether an instance on a down node is kept only because it responds. One that nothing could
// replace is kept anyway, and is not retained.
func (s *State) IsRetained(i *Instance) bool {
	n, exists := s.Nodes.Get(i.Node)
	if !exists {
		return false
	}

	_, responds := slices.BinarySearch(n.Responding, i.ID)
	return responds && s.CanBeRetained(i) && !s.isIrreplaceable(i)
}

// CanBeRetained reports whether an instance may serve beside its replacement while its node is down.
func (s *State) CanBeRetained(i *Instance) bool {
	g, exists := s.Groups.Get(i.Group)
	if !exists || !i.Serves() || i.Address == "" || s.Level() < LevelSafeguards {
		return false
	}

	split := s.TrafficSplit(g.Name)
	isOnTrial := i.IsControl() || split.PoolOf(i) != split.Main()
	isExclusive := s.StopsFirst(g) || s.UsesVolumes(i) || s.ownsKeyspace(g.Name)
	return !isOnTrial && !isExclusive && !g.EveryNode && !s.IsMachine(i)
}

func (s *State) ownsKeyspace(group string) bool {
	_, owns := find(&s.Keyspaces, func(k *Keyspace) bool { return k.Owners == group })
	return owns
}

// EndRetention says that instances on a down node no longer respond. It is used from [LevelSafeguards] on.
type EndRetention struct {
	Node string `json:"node"`
	// Incarnation is that of the process that was marked down.
	Incarnation uint64   `json:"incarnation"`
	Instances   []string `json:"instances"`
	Term        uint64   `json:"term"`
}

// Name implements [Command].
func (EndRetention) Name() string { return "EndRetention" }

// Apply implements [Command]; its value is the [*Node]. The instances are lost at the end of the entry.
func (c EndRetention) Apply(tx *Tx) (any, error) {
	if err := tx.fence("node", c.Node, c.Term); err != nil {
		return nil, err
	}
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}
	if n.Incarnation != c.Incarnation || n.State != NodeStateDown {
		return nil, Errorf(Conflict, "node", c.Node, "has come back since")
	}

	var responding []string
	for _, id := range n.Responding {
		if !slices.Contains(c.Instances, id) {
			responding = append(responding, id)
		}
	}
	return tx.edit(&tx.State.Nodes, n, func(n *Node) { n.Responding = responding }), nil
}
