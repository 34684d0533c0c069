// Package loss decides when a node resets its connections to an instance.
//
// A machine that loses its power or its network closes nothing. Its clients cannot notice that, because their peer is
// a proxy or a relay on their own node. So these apply one rule, in two steps:
//
//	[Suspect] reads the state             [Checker.Confirm]
//	the instance is lost ───────────────► reset
//	its node is down or removed,
//	and it is not retained ─────────────► probe the node, then the instance: reset if neither reacts
//	anything else ──────────────────────► keep
//
// An old state cannot cut a healthy connection: lost is final, and a node that has returned reacts. ADR 101 has the reasons.
package loss

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// Cluster is a node's view of the replicated state.
type Cluster interface {
	State() *fsm.State
	// Confirmed reports whether a leader has confirmed the state since the node started.
	Confirmed() bool
}

// Suspicion is the state's reason to doubt the connections to an instance. A node sends it to the proxies of its
// earlier versions: add fields, and never rename or remove one.
type Suspicion struct {
	// IsLost needs no probe. Otherwise the instance's node is down.
	IsLost bool `json:"lost,omitempty"`
	// NodeAddress is a port of that node, or empty if none is known.
	NodeAddress string `json:"nodeAddress,omitempty"`
}

// Suspect reports whether the connections to an instance on a node are in doubt. The state may have forgotten both by now.
func Suspect(c Cluster, instance, node string) (_ Suspicion, isSuspect bool) {
	if !c.Confirmed() { // before the state is taken, which may get newer in between
		return Suspicion{}, false
	}

	s := c.State()
	i, isKnown := s.Instances.Get(instance)
	if isKnown && i.State == fsm.Lost {
		return Suspicion{IsLost: true}, true
	}

	n, isMember := s.Nodes.Get(node)
	if !isMember {
		return Suspicion{}, true
	}
	if n.State != fsm.NodeStateDown || (isKnown && s.IsRetained(i)) {
		return Suspicion{}, false
	}
	return Suspicion{NodeAddress: nodeaddr.Of(n)}, true
}
