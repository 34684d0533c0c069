package remote

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// reservations decides, for one command, which ports of the nodes its groups may not have.
type reservations struct {
	cluster PortsCluster
	written []fsm.PutGroup
}

// reserves reports whether a node's own use of a port keeps groups from it. The port of durable keys is free while no
// instance may send its token there. Only the newest state can tell that, so no other node is trusted with the decision.
func (r reservations) reserves(ctx context.Context, use string) (bool, error) {
	if use != nodeaddr.KeysPortUse {
		return use != "", nil
	}
	if slices.ContainsFunc(r.written, func(put fsm.PutGroup) bool { return put.Group.Service.IsDurable() }) {
		return true, nil
	}

	newest, err := r.cluster.StrongState(ctx)
	if err != nil {
		return false, err
	}
	return needsKeysPort(newest), nil
}

// needsKeysPort reports whether a group has durable keys, or has their data and instances. Turning the keys off replaces
// no instance, so those may still have the port's address.
func needsKeysPort(s *fsm.State) bool {
	for name, g := range s.Groups.All() {
		if g.Service.IsDurable() {
			return true
		}
		if _, hadKeys := s.DurableData(name); !hadKeys {
			continue
		}

		for _, i := range s.InstancesOf(name) {
			if !i.State.Terminal() {
				return true
			}
		}
	}
	return false
}
