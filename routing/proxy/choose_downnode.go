package proxy

import (
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// An instance outlasts the loss of its node if it responds to the leader, or if nothing could replace it. If only the
// node's agent is away, it still serves, so it keeps getting requests. No request waits for one that nothing could replace.

// noteDownNode records that the node of an instance is down, while the target is being made.
func (t *target) noteDownNode(u *upstream) {
	if t.onDownNodes == nil {
		t.onDownNodes = map[string]bool{}
	}
	t.onDownNodes[u.id] = true
}

// withoutDownNodes drops the instances on down nodes from the pools that have another usable one. It also drops those
// on which nothing reacts, until a probe reaches them again: each request to them would wait for a connection in vain.
func (t *target) withoutDownNodes(usable, steady []*upstream) (_, _ []*upstream) {
	if len(t.onDownNodes) == 0 {
		return usable, steady
	}

	var hasOther [fsm.NumPools]bool
	for _, u := range usable {
		hasOther[u.pool] = hasOther[u.pool] || !t.onDownNodes[u.id]
	}

	isAvoided := func(u *upstream) bool {
		return t.onDownNodes[u.id] && (hasOther[u.pool] || u.ejection.IsNodeDead())
	}
	return slices.DeleteFunc(usable, isAvoided), slices.DeleteFunc(steady, isAvoided)
}

// isNodeDown reports whether the service can get no other instance before a node returns: all that it has are on
// down nodes and irreplaceable, or it has none and its volumes are on one.
func (k *picker) isNodeDown() bool {
	s := k.p.cfg.Cluster.State()
	if len(k.t.all) > 0 {
		awaitsReplacement := func(id string) bool { return isRetained(s, id) }
		return len(k.t.onDownNodes) == len(k.t.all) && !slices.ContainsFunc(slices.Collect(maps.Keys(k.t.all)), awaitsReplacement)
	}

	n, exists := s.Nodes.Get(s.VolumeNode(k.t.group))
	return exists && n.State == fsm.NodeStateDown
}

// isRetained reports whether the leader checks an instance in the place of its node, and will replace it.
func isRetained(s *fsm.State, id string) bool {
	i, exists := s.Instances.Get(id)
	return exists && s.IsRetained(i)
}
