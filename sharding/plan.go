package sharding

import (
	"cmp"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
)

// pointsOnRing is how many virtual nodes an instance has. More make the parts more even.
const pointsOnRing = 128

// owner is an instance that may have shards.
type owner struct {
	id string
	// fit is false for one that fails its checks: it keeps what it has, and gets no more.
	fit bool
	// isOutgoing is set for one that is about to stop: it gets only the shards that no other can take.
	isOutgoing bool
}

// Plan returns which shards of a keyspace are to have another owner, and when to plan again
// if nothing happens until then (zero for never). It moves no more shards than it must. since
// is when this leader began: owners could not release anything while there was none.
func Plan(s *fsm.State, k *fsm.Keyspace, now, since time.Time) (plans []fsm.ShardPlan, wake time.Time) {
	shards := s.ShardsOf(k.Name)
	owners := candidates(s, k, shards)
	if !slices.ContainsFunc(owners, func(o owner) bool { return o.fit }) {
		return nil, wake
	}
	lives := func(instance string) bool { return instance != "" && s.OwnsShards(k.Owners, instance) }
	heading := make([]string, len(shards)) // who has each shard, or is about to get it
	pinned := make([]bool, len(shards))
	for n, shard := range shards {
		pinned[n] = followsPin(shard, owners)
		switch {
		case pinned[n]:
			heading[n] = shard.Pin
		case slices.ContainsFunc(owners, func(o owner) bool { return o.fit && o.id == shard.Next }):
			heading[n] = shard.Next
		case lives(shard.Owner):
			heading[n] = shard.Owner
		}
	}
	var wanted []string
	if k.Placement == fsm.Ring {
		wanted = ring(k, heading, pinned, owners)
	} else {
		wanted = even(heading, pinned, owners, surplus(s, k, owners))
	}
	for n, to := range wanted {
		shard := shards[n]
		asked := time.UnixMilli(shard.Asked)
		if asked.Before(since) {
			asked = since
		}
		due := asked.Add(k.ReleaseTimeout.Std())
		switch {
		case k.IsReshardSource(n): // it gets no other owner
		case k.Frozen && lives(shard.Owner):
			if shard.Next != "" {
				plans = append(plans, fsm.ShardPlan{Shard: n, Epoch: shard.Epoch, To: shard.Owner})
			}
		case lives(shard.Owner) && to != shard.Owner && shard.Next == to && now.Before(due):
			if wake.IsZero() || due.Before(wake) {
				wake = due
			}
		case to != shard.Owner || shard.Next != "":
			plans = append(plans, fsm.ShardPlan{Shard: n, Epoch: shard.Epoch, To: to})
		}
	}
	return plans, wake
}

// SwitchTime returns when a keyspace with owners that is being resharded may get its new layout. since is as for [Plan].
func SwitchTime(s *fsm.State, k *fsm.Keyspace, since time.Time) time.Time {
	asked := k.Reshard.StartedAt
	if s.IsReleased(k) {
		return asked
	}

	if asked.Before(since) {
		asked = since
	}
	return asked.Add(k.ReleaseTimeout.Std())
}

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
		if fit := i.Health == fsm.Healthy; i.State == fsm.Running && (fit || owns[id]) {
			list = append(list, owner{id: id, fit: fit, isOutgoing: outgoing[id]})
		}
	}
	return list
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

// withoutOverpinned takes the owners with more pins than an equal share out of a division of shards. It returns the other
// owners, and the shards that are left for them. The last share is all that is left, so more owners than surplus remain.
func withoutOverpinned(owners []owner, surplus, shards int, pins map[string]int) ([]owner, int) {
	for {
		at := slices.IndexFunc(owners, func(o owner) bool { return pins[o.id] > shards/(len(owners)-surplus) })
		if at < 0 {
			return owners, shards
		}

		shards -= pins[owners[at].id]
		owners = slices.Delete(owners, at, at+1)
	}
}

// even gives every fit owner the same number of shards, or one more. Pinned shards count towards a share.
//
// The surplus owners do not count in the division, so a share is as large as it will be when they have stopped. An outgoing
// owner therefore keeps its shards until it drains, and its replacement then has the capacity for all of them.
func even(heading []string, pinned []bool, owners []owner, surplus int) []string {
	has, pins := map[string]int{}, map[string]int{}
	for n, id := range heading {
		has[id]++
		if pinned[n] {
			pins[id]++
		}
	}
	room := map[string]int{} // how many unpinned shards each owner may have
	left := len(heading)
	var fit []owner
	for _, o := range owners {
		if o.fit {
			fit = append(fit, o)
		} else {
			room[o.id] = has[o.id] - pins[o.id]
			left -= has[o.id]
		}
	}
	fit, left = withoutOverpinned(fit, surplus, left, pins)
	shares := len(fit) - surplus
	share, odd := left/shares, left%shares

	// The odd shards stay where they are, so that the fewest move. The rest of them go to owners that stay.
	slices.SortStableFunc(fit, func(a, b owner) int {
		return cmp.Or(trueFirst(has[a.id] > share, has[b.id] > share), stayingFirst(a, b), cmp.Compare(has[b.id], has[a.id]))
	})
	for n, o := range fit {
		room[o.id] = share - pins[o.id]
		if n < odd {
			room[o.id]++
		}
	}
	to := slices.Clone(heading)
	var orphans []int
	for n, id := range heading {
		switch {
		case pinned[n]:
		case room[id] > 0:
			room[id]--
		default:
			orphans = append(orphans, n)
		}
	}

	slices.SortStableFunc(fit, stayingFirst)
	next := 0
	for _, n := range orphans {
		for room[fit[next].id] == 0 {
			next++
		}
		room[fit[next].id]--
		to[n] = fit[next].id
	}
	return to
}

func stayingFirst(a, b owner) int { return trueFirst(!a.isOutgoing, !b.isOutgoing) }

// trueFirst orders true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// ring gives each unpinned shard to the next virtual node clockwise. One that is not fit is passed
// over, except for the shards that it has. So is an outgoing one, if a fit owner stays.
func ring(k *fsm.Keyspace, heading []string, pinned []bool, owners []owner) []string {
	type point struct {
		at uint64
		owner
	}
	var points []point
	for _, o := range owners {
		for n := range pointsOnRing {
			points = append(points, point{xxh3.HashStringSeed(o.id, uint64(n)), o})
		}
	}
	slices.SortFunc(points, func(a, b point) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.id, b.id)) })
	hasStaying := slices.ContainsFunc(owners, func(o owner) bool { return o.fit && !o.isOutgoing })
	accepts := func(o owner) bool { return o.fit && (!o.isOutgoing || !hasStaying) }

	to := slices.Clone(heading)
	for n := range to {
		if pinned[n] {
			continue
		}

		at, _ := slices.BinarySearchFunc(points, xxh3.HashStringSeed(k.Name, uint64(n)), func(p point, at uint64) int { return cmp.Compare(p.at, at) })
		p := points[at%len(points)]
		for ; !accepts(p.owner) && p.id != heading[n]; at++ {
			p = points[(at+1)%len(points)]
		}
		to[n] = p.id
	}
	return to
}
