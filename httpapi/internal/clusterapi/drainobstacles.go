package clusterapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/keyspaceapi"
)

// maxObstacles is how many nodes a pending step of a drain names.
const maxObstacles = 3

func describeCondition(n *fsm.Node, c fsm.NodeCondition) string {
	return fmt.Sprintf("; node %s has %s%s", n.Name, c.Type, api.Because(c.Message))
}

// ownObstacle names the condition that may keep the drained node from ending its instances and runs, or from
// reporting that; "" if there is none.
func (d drainProgress) ownObstacle() string {
	c, has := d.node.Condition(fsm.ConditionDiskFull, fsm.ConditionDiskStalled, fsm.ConditionLogNotApplied, fsm.ConditionDriverDown)
	if !has {
		return ""
	}
	return describeCondition(d.node, c)
}

// replicaObstacle describes why a node cannot send or receive replicas of a keyspace; "" if it can.
func replicaObstacle(n *fsm.Node, k *fsm.Keyspace) string {
	c, isFaulty := n.ReplicaObstacle(k)
	switch {
	case n.State == fsm.NodeStateDown:
		return fmt.Sprintf("; node %s is down", n.Name)
	case isFaulty:
		return describeCondition(n, c)
	}
	return ""
}

// replicaObstacles names the involved nodes that are down or faulty. If too few others work, it names any that does not.
func (d drainProgress) replicaObstacles(k *fsm.Keyspace, involved map[string]bool) string {
	working := d.otherNodes(func(n *fsm.Node) bool { return d.hasStore(n) && replicaObstacle(n, k) == "" })

	var list []string
	for name, n := range d.state.Nodes.All() {
		isNeeded := involved[name] || (working < k.MinInSync && !n.Drained())
		obstacle := replicaObstacle(n, k)
		if isNeeded && obstacle != "" && len(list) < maxObstacles {
			list = append(list, obstacle)
		}
	}
	return strings.Join(list, "")
}

// waitsForDamagedStore reports whether a shard without spare replicas must be copied to a damaged store, because
// no other node is left. Unlike other conditions, damage does not end by itself.
func (d drainProgress) waitsForDamagedStore(k *fsm.Keyspace, r fsm.Replicas, inSync []string) bool {
	if d.state.KeepsReplicasOnDrain(k) || slices.Contains(r.Target, d.node.Name) {
		return false
	}

	awaited := d.otherNodes(func(n *fsm.Node) bool {
		return keyspaceapi.HasDamagedStore(n) && slices.Contains(r.Target, n.Name) && !slices.Contains(inSync, n.Name)
	})
	alternatives := d.otherNodes(func(n *fsm.Node) bool {
		return d.hasStore(n) && !keyspaceapi.HasDamagedStore(n) && !slices.Contains(r.Target, n.Name)
	})
	return awaited > 0 && alternatives == 0
}

func (d drainProgress) hasStore(n *fsm.Node) bool {
	_, has := d.state.StoreOn(n.Name)
	return has
}
