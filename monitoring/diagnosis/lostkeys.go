package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// keysLost reports the keyspaces whose copies show a loss. Only the node with a copy knows of it, so no notifier calls a loss
// resolved while a node with copies is silent.
func keysLost(d *diagnosis) {
	sums, nodes := map[string]aside.LostKeys{}, map[string][]string{}
	for _, n := range d.nodes {
		for keyspace, l := range d.Reports[n.name].LostKeys {
			sum := sums[keyspace]
			// Several nodes may have copies of one shard, so their counts do not add up.
			sums[keyspace] = aside.LostKeys{Since: earliest(sum.Since, l.Since), IsProven: sum.IsProven || l.IsProven, Differing: max(sum.Differing, l.Differing)}
			nodes[keyspace] = append(nodes[keyspace], n.name)
		}
	}

	for _, keyspace := range slices.Sorted(maps.Keys(sums)) {
		hint := lostKeysHint(d.State, keyspace)
		d.report(keyspace, sums[keyspace].Since, hint, "keyspace %s: %s", keyspace, lostKeysMessage(sums[keyspace], nodes[keyspace], d.State.Keyspaces.Has(keyspace)))
	}

	if d.hasSilentCopies() {
		for keyspace := range d.State.Keyspaces.All() {
			d.markUnknown(keyspace)
		}
	}
}

// lostKeysHint advises no acknowledging for durable keys, because an admin must first choose whether to write them back.
func lostKeysHint(s *fsm.State, keyspace string) string {
	mayBeDurable := strings.HasSuffix(keyspace, fsm.DurableDataName(""))
	if k, exists := s.Keyspaces.Get(keyspace); exists {
		mayBeDurable = k.IsDurable()
	}

	if mayBeDurable {
		return fmt.Sprintf("list the keys with paceline set-aside diff %[1]s, and keep the copies until you have chosen whether to write them back; "+
			"paceline set-aside restore %[1]s writes nothing without a flag, and explains what each choice can cost; %s", keyspace, lostWritesPage)
	}
	return fmt.Sprintf("list the keys with paceline set-aside diff %[1]s, write them back with paceline set-aside restore %[1]s, "+
		"then run paceline set-aside acknowledge %[1]s; %s", keyspace, lostWritesPage)
}

// hasSilentCopies reports whether a node that does not respond had copies when it last did.
func (d *diagnosis) hasSilentCopies() bool {
	for name, n := range d.State.Nodes.All() {
		if _, hasCopies := n.Condition(fsm.ConditionReplicaSetAside); hasCopies && !d.Reports[name].IsRecent(d.Now) {
			return true
		}
	}
	return false
}

func lostKeysMessage(l aside.LostKeys, nodes []string, exists bool) string {
	text := "writes may be lost, because the cluster has lost a part of its history"
	if l.IsProven {
		text = "committed writes are lost, probably because disks were reverted"
	}

	copies := "the copies that were set aside on " + listNames(nodes)
	switch {
	case !exists:
		return text + "; the keyspace no longer exists, and its keys are in " + copies
	case l.Differing == 0:
		return text + "; they are in " + copies
	}
	return fmt.Sprintf("%s; at least %s differed from %s", text, format.Count(l.Differing, "key"), copies)
}
