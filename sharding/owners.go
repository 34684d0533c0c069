package sharding

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// owner is an instance that may have shards.
type owner struct {
	id string
	// fit is false for one that fails its checks: it keeps the shards that are heading to it, and gets no more.
	fit bool
	// isOutgoing is set for one that is about to stop: it gets only the shards that no other can take.
	isOutgoing bool
	// isCold is set for one that cannot serve while another can. It is not fit.
	isCold bool
	// hasPassedTrial is set for one that has one shard, and has passed its traffic check only after it got that.
	hasPassedTrial bool
	// elsewhere breaks ties; see [withOtherShards].
	elsewhere otherShards
}

func isFit(o owner) bool { return o.fit }

// candidates returns the instances that may own shards, oldest first: those that run and are
// healthy, and those that run and have shards already. An owner that fails its checks for a
// moment keeps its shards; if the group replaces it, it drains, and they move.
func candidates(s *fsm.State, k *fsm.Keyspace, shards []fsm.Shard) (list []owner) {
	owns := map[string]bool{}
	for _, shard := range shards {
		owns[shard.Owner] = true
	}
	outgoing := s.OutgoingInstances(k.Owners)
	for id, i := range s.ShardCandidates(k.Owners) {
		if losesStorage(s, k, i) {
			continue
		}
		if fit := i.Health == fsm.Healthy; i.State == fsm.Running && (fit || owns[id]) {
			list = append(list, owner{id: id, fit: fit, isOutgoing: outgoing[id]})
		}
	}
	return list
}

// losesStorage reports whether an instance is about to lose its durable keys' storage, which its node's agent serves. Its
// shards move to the others. If there is none, they stay, and their requests wait for a replacement.
func losesStorage(s *fsm.State, k *fsm.Keyspace, i *fsm.Instance) bool {
	if k.Durable == "" {
		return false
	}
	n, exists := s.Nodes.Get(i.Node)
	return exists && n.Stopping
}

// surplus returns how many fit owners are outgoing and beyond the group's size, because their replacements already run.
// At least one fit owner is not surplus.
func surplus(s *fsm.State, k *fsm.Keyspace, owners []owner) int {
	g, exists := s.Groups.Get(k.Owners)
	if !exists {
		return 0
	}

	fit, outgoing := 0, 0
	for _, o := range owners {
		if o.fit {
			fit++
		}
		if o.fit && o.isOutgoing {
			outgoing++
		}
	}
	return max(0, min(len(owners)-g.Desired, outgoing, fit-1))
}

// followsPin reports whether a shard goes to the instance that it is pinned to, or stays there. While that instance
// cannot get it, the shard is placed like any other.
func followsPin(shard fsm.Shard, owners []owner) bool {
	return shard.Pin != "" && slices.ContainsFunc(owners, func(o owner) bool {
		return o.id == shard.Pin && (o.fit || o.id == shard.Owner)
	})
}
