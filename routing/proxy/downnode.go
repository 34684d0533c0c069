package proxy

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// An instance that nothing could replace outlasts the loss of its node. If only the node's agent is away, it still
// serves, so it keeps getting requests. If it does not respond, no other instance will come, so no request waits.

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
		return t.onDownNodes[u.id] && (hasOther[u.pool] || u.ejection.nodeDead.Load())
	}
	return slices.DeleteFunc(usable, isAvoided), slices.DeleteFunc(steady, isAvoided)
}

// isNodeDown reports whether the service can get no other instance before a node returns: all that it has are on
// down nodes, or it has none and its volumes are on one.
func (k *picker) isNodeDown() bool {
	if len(k.t.all) > 0 {
		return len(k.t.onDownNodes) == len(k.t.all)
	}

	s := k.p.cfg.Cluster.State()
	n, exists := s.Nodes.Get(s.VolumeNode(k.t.group))
	return exists && n.State == fsm.NodeStateDown
}
