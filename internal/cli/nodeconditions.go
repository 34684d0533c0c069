package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// nodeReason says why a node is in its state, and lists its conditions. Those of a node that is down are out of date.
func nodeReason(n *fsm.Node) string {
	if n.State == fsm.NodeStateDown {
		return n.Reason
	}

	var parts []string
	if n.Reason != "" {
		parts = append(parts, n.Reason)
	}
	for _, c := range n.Conditions {
		parts = append(parts, fmt.Sprintf("%s: %s", c.Type, c.Message))
	}
	return strings.Join(parts, "; ")
}

// conditionTypes are also the codes of the problems and warnings that report them.
var conditionTypes = []fsm.ConditionType{
	fsm.ConditionDiskLow, fsm.ConditionDiskFull, fsm.ConditionDiskStalled, fsm.ConditionLogNotApplied,
	fsm.ConditionStoreClosed, fsm.ConditionStoreDamaged, fsm.ConditionStoreFull, fsm.ConditionStoreSetAside,
	fsm.ConditionDriverDown, fsm.ConditionPortNotOpen, fsm.ConditionResourcesExhausted,
	fsm.ConditionMemoryLow, fsm.ConditionMemoryFull,
	fsm.ConditionReplicaRepaired, fsm.ConditionReplicaWaiting, fsm.ConditionReplicaUnchecked, fsm.ConditionReplicaSetAside, fsm.ConditionReplicaDiffers,
}

// stateWithConditions is a node's state for the table of a status, such as "ready (disk_full)".
func stateWithConditions(n *client.NodeSummary, st *client.Status) string {
	var codes []string
	for _, p := range slices.Concat(st.Problems, st.Warnings) {
		if p.Name == n.Name && slices.Contains(conditionTypes, fsm.ConditionType(p.Code)) {
			codes = append(codes, p.Code)
		}
	}

	state := stateWithDrain(n.State, n.Drained)
	if len(codes) == 0 {
		return state
	}
	return state + " (" + strings.Join(codes, ", ") + ")"
}
