package sharding

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership"
)

// owner is an instance that placement counts: it has shards that it may keep, or may get some.
type owner struct {
	id string
	// fit is set if its role is [ownership.Accepts]. Any other owner keeps the shards that are heading to it, and gets no more.
	fit bool
	// keeps is set if its role is [ownership.Keeps].
	keeps bool
	// isOutgoing is set for one that is about to stop: it gets only the shards that no other can take.
	isOutgoing bool
	// hasPassedTrial is set for one that has one shard, and has passed its traffic check only after it got that.
	hasPassedTrial bool
	// elsewhere breaks ties; see [withOtherShards].
	elsewhere otherShards
}

// findOwners lists the owners, oldest first.
func (p *planner) findOwners() {
	outgoing := p.s.OutgoingInstances(p.k.Owners)
	for _, st := range p.standings.Standings {
		if st.Role.IsPlaced() {
			o := owner{id: st.ID, fit: st.Role == ownership.Accepts, keeps: st.Role == ownership.Keeps, isOutgoing: outgoing[st.ID], hasPassedTrial: p.hasPassedTrial(st)}
			p.owners = append(p.owners, o)
		}
	}
}

// surplus returns how many owners are outgoing and beyond the group's size, because their replacements already run.
// It counts only owners that keep their shards until they drain. At least one fit owner is not surplus.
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
		if (o.fit || o.keeps) && o.isOutgoing {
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
