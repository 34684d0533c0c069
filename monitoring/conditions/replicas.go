package conditions

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// replicaConditions has the condition for each fault of replicas. One that was set aside lasts as long as its file.
var replicaConditions = map[store.FaultKind]fsm.ConditionType{
	store.FaultLostWrites: fsm.ConditionReplicaRepaired,
	store.FaultWaiting:    fsm.ConditionReplicaWaiting,
	store.FaultUnchecked:  fsm.ConditionReplicaUnchecked,
	store.FaultDiffers:    fsm.ConditionReplicaDiffers,
}

// Replicas reports the faults of the node's replicas, as one condition for each kind.
func Replicas(list func() []store.Fault) Check {
	return func(context.Context) (faults []fsm.NodeCondition) {
		named := map[fsm.ConditionType][]string{}
		for _, f := range list() {
			if kind, has := replicaConditions[f.Kind]; has {
				named[kind] = append(named[kind], nameShards(f)+nameOtherSide(f))
			}
		}

		for kind, names := range named {
			faults = append(faults, fault(kind, "", strings.Join(names, "; "))...)
		}
		return faults
	}
}

// nameShards returns a text such as "keyspace orders, shards 1, 4, 7, 8 and 12 more".
func nameShards(f store.Fault) string {
	const most = 4

	var numbers []string
	for _, n := range f.Shards[:min(len(f.Shards), most)] {
		numbers = append(numbers, strconv.Itoa(n))
	}

	list := strings.Join(numbers, ", ")
	switch {
	case len(f.Shards) == 1:
		return fmt.Sprintf("keyspace %s, shard %s", f.Keyspace, list)
	case len(f.Shards) > most:
		list += fmt.Sprintf(" and %d more", len(f.Shards)-most)
	}
	return fmt.Sprintf("keyspace %s, shards %s", f.Keyspace, list)
}

// nameOtherSide returns a text such as ", led by n1 and n2", or "" for a fault with only one side.
func nameOtherSide(f store.Fault) string {
	switch {
	case len(f.Leaders) > 0:
		return ", led by " + strings.Join(f.Leaders, " and ")
	case len(f.Peers) > 0:
		return ", compared with " + strings.Join(f.Peers, " and ")
	}
	return ""
}

// ReplicasSetAside reports a directory with the keys of replicas, which only an operator deletes.
func ReplicasSetAside(dir string, hasFiles func() bool) Check {
	return func(context.Context) []fsm.NodeCondition {
		if !hasFiles() {
			return nil
		}
		return fault(fsm.ConditionReplicaSetAside, dir, "their keys are in "+dir)
	}
}
