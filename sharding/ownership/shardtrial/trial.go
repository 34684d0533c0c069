// Package shardtrial has the rules by which a new version of a group that routes by shard proves itself on real keys
// (ADR 123). It is pure. Package ownership asks a [Trial] which instances give up their shards, each proxy fills a
// [Meter], and the leader turns the sum of their readings into a [Finding] for the rollout.
//
//	old serves ──handover──► new serves ──bake──► the old instance stops
//	     ▲                       │ most keys fail
//	     │                       ▼
//	     └──── both fail ──── hand-back ──the old version serves them──► rollback
package shardtrial

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Trial is a rollout in which old instances stay beside the new ones that have taken their shards.
type Trial struct {
	Keyspace *fsm.Keyspace
	Shards   []fsm.Shard

	state   *fsm.State
	group   *fsm.Group
	rollout *fsm.Rollout
}

// Of returns the trial of a group, or nil. There is none where an old instance may stop before its replacement serves,
// where it could not take the shards back, or during canary steps.
func Of(s *fsm.State, group string) *Trial {
	g, exists := s.Groups.Get(group)
	if !exists || g.Service == nil || g.Service.RouteByShard == nil {
		return nil
	}

	r := s.ActiveRollout(group)
	k, hasKeyspace := s.Keyspaces.Get(g.Service.RouteByShard.Keyspace)
	if r == nil || r.From.IsZero() || !hasKeyspace || k.Owners != group || k.Frozen {
		return nil
	}

	mayStopFirst := s.StrategyOf(g).MaxUnavailable > 0 || g.EveryNode
	hasCanaries := r.NextShare() > 0 && r.NextShare() < fsm.AllTraffic
	if mayStopFirst || hasCanaries || s.NeedsVolumes(g) {
		return nil
	}
	return &Trial{Keyspace: k, Shards: s.ShardsOf(k.Name), state: s, group: g, rollout: r}
}

// Role is what a trial asks of an instance. The zero value asks nothing.
type Role int

// The roles.
const (
	// Keeps is the role of an instance that keeps its shards, and gets no more.
	Keeps Role = iota + 1
	// Yields is the role of an instance that gives up all its shards, although it goes on running.
	Yields
)

// Roles returns the role of each instance that has one, by ID. As many instances of the leaving version yield as the
// group has beyond its size. Those are the ones that the rollout stops next, so each shard moves once.
func (t *Trial) Roles(now time.Time) map[string]Role {
	r := t.rollout
	switch {
	case r.IsHandedBack():
		return t.handBack()
	case !t.state.TrafficSplit(t.group.Name).IsZero(): // a blue/green switch moves all shards at once
		return nil
	case r.State == fsm.RolloutRollingBack, r.State == fsm.RolloutFailed:
		return t.retreat(r.From, now)
	case r.Rollback:
		return t.retreat(r.To, now)
	}

	// A new instance that fails its traffic check makes nobody yield: the old version serves on.
	successors := t.instances(func(i *fsm.Instance) bool { return i.Release() == r.To && i.GetsTraffic() })
	leaving := t.instances(func(i *fsm.Instance) bool { return i.Release() != r.To && i.Serves() })
	roles := map[string]Role{}
	for _, i := range t.surplus(leaving, successors, now) {
		roles[i.ID] = Yields
	}
	return roles
}

// handBack returns the roles while the newest instances return their shards. The old version's traffic check is
// ignored, here and in a retreat, because it may pass only once an instance has shards.
func (t *Trial) handBack() map[string]Role {
	isNew := func(i *fsm.Instance) bool { return i.Release() == t.rollout.To }
	if len(t.instances(func(i *fsm.Instance) bool { return !isNew(i) && i.Serves() })) == 0 {
		return nil
	}

	roles := map[string]Role{}
	for _, i := range t.instances(isNew) {
		roles[i.ID] = Keeps
		if i.ID >= t.rollout.HandBack.From {
			roles[i.ID] = Yields
		}
	}
	return roles
}

// retreat returns the roles while the group returns to a good release.
func (t *Trial) retreat(good fsm.Release, now time.Time) map[string]Role {
	successors := t.instances(func(i *fsm.Instance) bool { return i.Release() == good && i.Serves() })
	if len(successors) == 0 {
		return nil
	}

	leaving := t.instances(func(i *fsm.Instance) bool { return i.Release() != good })
	roles := map[string]Role{}
	for _, i := range leaving {
		roles[i.ID] = Keeps
	}
	for _, i := range t.surplus(leaving, successors, now) {
		roles[i.ID] = Yields
	}
	return roles
}

// instances returns the group's running instances that meet a condition, oldest first.
func (t *Trial) instances(is func(*fsm.Instance) bool) (list []*fsm.Instance) {
	for _, i := range t.state.InstancesOf(t.group.Name) {
		if i.State == fsm.Running && !i.IsControl() && is(i) {
			list = append(list, i)
		}
	}
	return list
}

// surplus returns the leaving instances that successors have replaced. Those of a superseded version come first.
// Next are instances without shards, so the choice does not change once their shards have begun to move. The rest
// of the order is that of a scale-in.
func (t *Trial) surplus(leaving, successors []*fsm.Instance, now time.Time) []*fsm.Instance {
	count := min(len(leaving)+len(successors)-t.group.Desired, len(successors))
	if count <= 0 {
		return nil
	}

	hasShards := map[string]bool{}
	for _, shard := range t.Shards {
		hasShards[cmp.Or(shard.Next, shard.Owner)] = true
	}
	inZone, onNode := map[string]int{}, map[string]int{}
	for _, i := range slices.Concat(leaving, successors) {
		inZone[i.Zone]++
		onNode[i.Node]++
	}
	order := func(a, b *fsm.Instance) int {
		return cmp.Or(
			falseFirst(a.Release() == t.rollout.From, b.Release() == t.rollout.From),
			falseFirst(hasShards[a.ID], hasShards[b.ID]),
			falseFirst(a.GetsTraffic(), b.GetsTraffic()),
			cmp.Compare(inZone[b.Zone], inZone[a.Zone]),
			cmp.Compare(onNode[b.Node], onNode[a.Node]),
			cmp.Compare(b.ID, a.ID),
		)
	}

	var chosen []*fsm.Instance
	rest := slices.DeleteFunc(slices.Clone(leaving), func(i *fsm.Instance) bool { return i.Protection.InForce(now) })
	for len(chosen) < count && len(rest) > 0 {
		next := slices.MinFunc(rest, order)
		chosen = append(chosen, next)
		rest = slices.DeleteFunc(rest, func(i *fsm.Instance) bool { return i == next })
		inZone[next.Zone]--
		onNode[next.Node]--
	}
	return chosen
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// Handovers returns, for each instance that owns shards, when it got the last one. An epoch is the time of its handover.
func (t *Trial) Handovers() map[string]time.Time {
	last := map[string]time.Time{}
	for _, shard := range t.Shards {
		if at := time.UnixMilli(int64(shard.Epoch)); shard.Owner != "" && at.After(last[shard.Owner]) {
			last[shard.Owner] = at
		}
	}
	return last
}
