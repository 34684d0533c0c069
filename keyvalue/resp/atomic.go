package resp

import (
	"bytes"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// A transaction or an MSET is atomic, or it is refused before any part of it runs, unless the keyspace has opted out.
// The functions here return the error for the client, or "" if the command may run.

// crossSlot returns the error for keys that must be in one shard, whatever the keyspace's setting.
func crossSlot(k *fsm.Keyspace) string {
	var remedies []string
	if k.Strategy == fsm.ByHash {
		remedies = append(remedies, "give them a common {tag}")
	}

	oneShard := "use one shard: paceline keyspace reshard " + k.Name + " --shards 1"
	switch {
	case k.Multi(): // it cannot be resharded
		remedies = append(remedies, "use a keyspace with one shard and --replication primary")
	case k.Strategy == fsm.ByDirectory: // its entries name other shards
		remedies = append(remedies, oneShard+" --strategy hash")
	default:
		remedies = append(remedies, oneShard)
	}
	return "CROSSSLOT Keys in request don't hash to the same slot, so nothing was executed; " + strings.Join(remedies, ", or ")
}

// notAtomic returns the error for a transaction or an MSET that would run if the keyspace opted out.
func notAtomic(k *fsm.Keyspace) string {
	optOut := "paceline keyspace update " + k.Name + " --transactions " + fsm.PerShard
	if k.Multi() {
		return "CROSSSLOT every replica of this keyspace accepts writes, so several keys cannot be used atomically, and nothing was executed; " +
			"use a keyspace with --replication primary, or give up atomicity: " + optOut
	}
	return crossSlot(k) + "; to run each shard's part of an MSET or a MULTI without WATCH separately: " + optOut
}

// commandRefusal checks a command whose keys are in the given shards.
func commandRefusal(k *fsm.Keyspace, cmd *command, keys [][]byte, shards []int) string {
	spansShards := slices.ContainsFunc(shards, func(shard int) bool { return shard != shards[0] })
	if cmd.merge == nil && spansShards {
		return crossSlot(k)
	}
	if !cmd.isAtomic || !k.IsAtomic() {
		return ""
	}

	if spansShards || (k.Multi() && areDifferent(keys)) {
		return notAtomic(k)
	}
	return ""
}

// transactionRefusal checks the commands of a transaction, which are divided into blocks.
func transactionRefusal(k *fsm.Keyspace, list []store.Command, blocks []*block) string {
	if !k.IsAtomic() {
		return ""
	}

	// In a multi-writer keyspace, even the writes to one shard reach the other replicas one by one.
	if len(blocks) > 1 || (k.Multi() && areDifferent(keysIn(list))) {
		return notAtomic(k)
	}
	return ""
}

func areDifferent(keys [][]byte) bool {
	return slices.ContainsFunc(keys, func(key []byte) bool { return !bytes.Equal(key, keys[0]) })
}

func keysIn(list []store.Command) (all [][]byte) {
	for _, c := range list {
		_, _, keys := decode(c.Text)
		all = append(all, keys...)
	}
	return all
}
