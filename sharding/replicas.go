package sharding

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
)

// comeBack is how long a node that is down keeps its replicas: it may only be restarting.
const comeBack = 10 * time.Second

// host is a node that can have replicas.
type host struct {
	name, zone string
	// fit is false for a node that is down for a moment, or faulty: it keeps what it has, and gets no more.
	fit bool
	// faulty is set while a condition makes the node's replicas unreliable, and evicted once that has lasted
	// for evictAfter: then each of its replicas moves if a fit node can take it.
	faulty, evicted bool
	copies, leads   int
	// held lists the host's shards in order, while [placement.even] runs.
	held []int
}

// PlanReplicas returns where the shards of a keyspace should be, for those where that changes, and when to
// plan again if nothing happens until then (zero for never). Replicas are on nodes of different zones if
// there are enough; every node has as many as the others, and leads as many, except that the leaders of durable keys follow
// their owners; no more move than must.
func PlanReplicas(s *fsm.State, k *fsm.Keyspace, now time.Time) (plans []fsm.ReplicaPlan, wake time.Time) {
	return PlanReplicasWithin(s, k, now, nil)
}

// PlanReplicasWithin is [PlanReplicas] that adds replicas only where there is capacity; nil for no limits. A lack of
// capacity never takes a replica away.
func PlanReplicasWithin(s *fsm.State, k *fsm.Keyspace, now time.Time, capacity *Capacity) (plans []fsm.ReplicaPlan, wake time.Time) {
	hosts, wake := hostsOf(s, now)
	wake = markFaulty(hosts, s, k, now, wake)
	if !slices.ContainsFunc(hosts, func(h *host) bool { return h.fit }) {
		return nil, wake
	}
	p := placement{keyspace: k, capacity: capacity, hosts: hosts, wanted: min(k.Replicas, len(hosts))}
	p.elsewhere = sync.OnceValue(func() map[string]otherReplicas { return otherReplicasByNode(s, k) })
	rows := s.ReplicasOf(k.Name)
	for _, row := range rows {
		p.take(row.Target)
	}
	switch {
	case k.Placement == fsm.Ring && !k.Frozen:
		p.ring(ringName(k))
	default:
		p.fill()
		p.evict()
		if !k.Frozen {
			p.even()
			var stays map[int]bool
			stays, wake = p.followOwners(s, now, wake)
			p.evenLeads(stays)
		}
	}
	for n, row := range rows {
		p.preferFitLeader(n)
		var target []string
		for _, h := range p.shards[n] {
			target = append(target, h.name)
		}
		target = withSpares(s, k, target, row.Target, now)
		target = p.keepLength(n, target, len(row.Target))
		target = p.keepUnreplaced(target, row)
		if !slices.Equal(target, row.Target) {
			plans = append(plans, fsm.ReplicaPlan{Shard: n, Version: row.Version, Target: target})
		}
	}
	return plans, wake
}

// ringName is the name by which shards are hashed onto the ring: the one that the keyspace will keep.
func ringName(k *fsm.Keyspace) string {
	if k.Staged != nil {
		return k.Staged.Name
	}
	return k.Name
}

// hostsOf returns the nodes that have a store and are not leaving, in the order of their names.
func hostsOf(s *fsm.State, now time.Time) (hosts []*host, wake time.Time) {
	for name, n := range s.Nodes.All() {
		if _, has := s.StoreOn(name); !has || n.Drained() {
			continue
		}
		if n.State == fsm.NodeStateDown {
			until := n.Since.Add(comeBack)
			if !now.Before(until) {
				continue
			}
			if wake.IsZero() || until.Before(wake) {
				wake = until
			}
		}
		hosts = append(hosts, &host{name: name, zone: n.Zone, fit: n.State == fsm.NodeStateReady})
	}
	return hosts, wake
}

// placement is where shards should be, the leader first.
type placement struct {
	keyspace *fsm.Keyspace
	capacity *Capacity // nil for no limits
	hosts    []*host
	wanted   int
	shards   [][]*host
	// elsewhere breaks ties. It reads all keyspaces, so it is called only for a replica that needs a place.
	elsewhere func() map[string]otherReplicas
}

// take adds a shard as it was planned before, without the nodes that are gone.
func (p *placement) take(target []string) {
	var on []*host
	for _, h := range p.hosts {
		if slices.Contains(target, h.name) {
			on = append(on, h)
		}
	}
	slices.SortStableFunc(on, func(a, b *host) int {
		return cmp.Compare(slices.Index(target, a.name), slices.Index(target, b.name))
	})
	on = on[:min(len(on), p.wanted)]
	for n, h := range on {
		h.copies++
		if n == 0 {
			h.leads++
		}
	}
	p.shards = append(p.shards, on)
}

// zones counts the zones of hosts. One without a zone is a zone of its own.
func zones(on []*host) int {
	count := 0
	for n, h := range on {
		if h.zone == "" || !slices.ContainsFunc(on[:n], func(o *host) bool { return o.zone == h.zone }) {
			count++
		}
	}
	return count
}

// fill gives each shard the replicas that it lacks, on the nodes that have the fewest.
func (p *placement) fill() {
	for n, on := range p.shards {
		for len(on) < p.wanted {
			best := p.bestAddition(n, on)
			if best == nil {
				break
			}
			p.reserve(best, n)
			best.copies++
			if len(on) == 0 {
				best.leads++
			}
			on = append(slices.Clip(on), best)
		}
		p.shards[n] = on
	}
}

// bestAddition returns the fit host with capacity that adds most zones to a shard's hosts and has the fewest replicas; nil for none.
func (p *placement) bestAddition(shard int, on []*host) (best *host) {
	spread := 0
	for _, h := range p.hosts {
		if !h.fit || slices.Contains(on, h) || !p.fits(h, shard, p.fillPercent(len(on))) {
			continue
		}
		z := zones(append(slices.Clip(on), h))
		if best == nil || z > spread || (z == spread && p.emptierFirst(h, best, len(on) == 0) < 0) {
			best, spread = h, z
		}
	}
	return best
}

// even moves replicas from the nodes that have most to those that have fewest, one by one. A node first gets the shards
// of which it still has an old copy, because it then needs only their changes.
func (p *placement) even() {
	for n, on := range p.shards {
		for _, h := range on {
			h.held = append(h.held, n)
		}
	}

	for p.moveOne(p.hasCopy) {
	}
	for p.moveOne(func(*host, int) bool { return true }) {
	}
}

// moveOne moves a replica to a host that has at least two fewer, and reports whether it has found one that mayGet allows.
func (p *placement) moveOne(mayGet func(h *host, shard int) bool) bool {
	fewerFirst := func(a, b *host) int { return cmp.Compare(a.copies, b.copies) }
	if slices.MaxFunc(p.hosts, fewerFirst).copies-slices.MinFunc(p.hosts, fewerFirst).copies <= 1 {
		return false
	}

	byCopies := slices.Clone(p.hosts)
	slices.SortStableFunc(byCopies, func(a, b *host) int { return p.emptierFirst(b, a, false) })
	for _, from := range byCopies {
		for _, to := range slices.Backward(byCopies) {
			if from.copies-to.copies > 1 && to.fit && p.move(from, to, mayGet) {
				return true
			}
		}
	}
	return false
}

// move gives one replica of a host to another, if the shard's zones allow it. It prefers a shard that
// the host does not lead.
func (p *placement) move(from, to *host, mayGet func(h *host, shard int) bool) bool {
	best := -1
	var next []*host
	for _, n := range from.held {
		on := p.shards[n]
		if slices.Contains(on, to) || !mayGet(to, n) {
			continue
		}
		at := slices.Index(on, from)
		next = append(next[:0], on...)
		next[at] = to
		if zones(next) < zones(on) || !p.fits(to, n, rebalancePercent) {
			continue
		}
		if best = n; at > 0 {
			break
		}
	}
	if best < 0 {
		return false
	}
	on := slices.Clone(p.shards[best])
	at := slices.Index(on, from)
	on[at] = to
	p.shards[best] = on
	p.reserve(to, best)

	place, _ := slices.BinarySearch(to.held, best)
	to.held = slices.Insert(to.held, place, best)
	from.held = slices.DeleteFunc(from.held, func(n int) bool { return n == best })
	from.copies--
	to.copies++
	if at == 0 {
		from.leads--
		to.leads++
	}
	return true
}

// evenLeads changes the order of replicas until every node leads as many shards as the others, as far as that is possible
// without the shards whose leaders stay.
func (p *placement) evenLeads(stays map[int]bool) {
	for changed := true; changed; {
		changed = false
		for n, on := range p.shards {
			if at := p.betterLeader(on); at != 0 && !stays[n] {
				p.putFirst(n, at)
				changed = true
			}
		}
	}
}

// putFirst lets one of a shard's replicas lead it.
func (p *placement) putFirst(shard, at int) {
	on := slices.Clone(p.shards[shard])
	on[0].leads--
	on[at].leads++
	on[0], on[at] = on[at], on[0]
	p.shards[shard] = on
}

// betterLeader returns the place of the fit follower that should take over a shard, or 0 if none should.
func (p *placement) betterLeader(on []*host) (best int) {
	for at, h := range on {
		mayLead := at > 0 && h.fit && (on[0].leads-h.leads > 1 || !on[0].fit)
		if mayLead && (best == 0 || p.fewerLeadsFirst(h, on[best]) < 0) {
			best = at
		}
	}
	return best
}

// ring gives each shard to the next virtual nodes clockwise, which belong to different nodes and, as far as
// there are enough, to different zones.
func (p *placement) ring(keyspace string) {
	type point struct {
		at uint64
		*host
	}
	var points []point
	for _, h := range p.hosts {
		for n := range pointsOnRing {
			points = append(points, point{xxh3.HashStringSeed(h.name, uint64(n)), h})
		}
	}
	slices.SortFunc(points, func(a, b point) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.name, b.name)) })
	for n := range p.shards {
		at, _ := slices.BinarySearchFunc(points, xxh3.HashStringSeed(keyspace, uint64(n)), func(q point, at uint64) int { return cmp.Compare(q.at, at) })
		var on []*host
		for _, apart := range []bool{true, false} {
			for i := 0; i < len(points) && len(on) < p.wanted; i++ {
				h := points[(at+i)%len(points)].host
				if h.faulty && (h.evicted || !slices.Contains(p.shards[n], h)) {
					continue
				}
				if !slices.Contains(on, h) && (!apart || zones(append(slices.Clip(on), h)) > len(on)) && p.claim(h, n) {
					on = append(on, h)
				}
			}
		}
		for _, h := range p.shards[n] { // an evicted host stays where no other can take its place
			if h.evicted && len(on) < p.wanted {
				on = append(on, h)
			}
		}
		p.shards[n] = on
	}
}

// claim reports whether a host has a shard already or has capacity for it, which is then reserved.
func (p *placement) claim(h *host, shard int) bool {
	if slices.Contains(p.shards[shard], h) {
		return true
	}
	if !p.fits(h, shard, p.fillPercent(len(p.shards[shard]))) {
		return false
	}

	p.reserve(h, shard)
	return true
}

// ReplaceLeaders returns the changes by which other stores lead the shards of a keyspace whose leader cannot be
// reached. It prefers successors which have responded just now.
func ReplaceLeaders(s *fsm.State, k *fsm.Keyspace, now time.Time, reached, responds func(node string) bool) (changes []fsm.ReplicaChange) {
	leads := map[uint64]int{}
	rows := s.ReplicasOf(k.Name)
	for _, row := range rows {
		leads[row.Leader]++
	}
	lives, faulty := map[uint64]bool{}, map[uint64]bool{}
	for _, st := range s.Stores.All() {
		n, has := s.Nodes.Get(st.Node)
		lives[st.Number] = has && n.State != fsm.NodeStateDown && reached(st.Node)
		if has {
			_, hasObstacle := n.ReplicaObstacle(k)
			faulty[st.Number] = hasObstacle || !responds(st.Node)
		}
	}
	better := func(a, b uint64) bool { // a faulty store still leads if no other can
		if faulty[a] != faulty[b] {
			return faulty[b]
		}
		return leads[a] < leads[b]
	}
	for n, row := range rows {
		if row.Leader != 0 && lives[row.Leader] {
			continue
		}
		best := uint64(0)
		for _, st := range row.InSync {
			if lives[st] && (best == 0 || better(st, best)) {
				best = st
			}
		}
		c := fsm.ReplicaChange{Shard: n, Version: row.Version}
		if best == 0 && k.InMemory && k.Replicas == 1 && len(row.Target) > 0 { // a cache begins anew where it was planned meanwhile
			old, has := s.Nodes.Get(s.NodeWith(row.Leader))
			gone := !has || old.State == fsm.NodeStateDown && !now.Before(old.Since.Add(comeBack))
			if st, has := s.StoreOn(row.Target[0]); gone && has && lives[st.Number] {
				best, c.Alone, c.Anew = st.Number, true, true
			}
		}
		if best == 0 {
			continue
		}
		leads[best]++
		c.Lead = best
		if !c.Alone && !k.Multi() && len(row.InSync) > k.MinInSync && slices.Contains(row.InSync, row.Leader) {
			c.Drop = row.Leader
		}
		changes = append(changes, c)
	}
	return changes
}
