package sharding

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// An owner with more than busyFactor times the mean load gives shards away, until it has relievedFactor times the
	// mean. The gap keeps a load that varies a little from moving shards again.
	busyFactor     = 1.25
	relievedFactor = 1.1
	// noiseSigmas is by how many standard deviations of the counts a move must help before an owner is relieved.
	noiseSigmas = 5
	// movesPerShard bounds the moves that one plan considers. Each move evens the loads out, so it needs far fewer.
	movesPerShard = 4
)

// demand is what the leader knows of the requests for a keyspace's shards.
type demand struct {
	// rates has the requests per second of the shards that had any.
	rates map[int]float64
	// span is the time in which they were counted.
	span time.Duration
	// isReliable is set if all proxies have counted long enough, and there were enough requests. Other rates are only
	// good for choosing the place of a shard that moves anyway.
	isReliable bool
	// lasting is nil unless the rates are reliable, and those of several minutes are known.
	lasting *lastingLoad
}

// holder is a fit owner with the shards that a plan by load has given it so far.
type holder struct {
	owner
	load  float64
	count int
	// active are its unpinned shards with requests, the lightest first. idle are those without.
	active, idle []int
	// heaviestPin is the rate of its busiest pinned shard.
	heaviestPin float64
	// checked has its load by each of the plan's checks.
	checked []float64
}

// loadPlan is one run of [byLoad].
type loadPlan struct {
	demand
	checks    []map[int]float64 // see [lastingLoad]; nil unless the plan relieves owners
	to        []string
	holders   []*holder
	movesLeft int
}

// byLoad is [even] for the placement "load". It never moves a shard just to equalize counts, because that would undo its
// own work whenever the rates are unknown. A shard moves for one of three reasons:
//
//  1. It has no owner that may keep it. If that owner has a replacement, all its shards go there.
//  2. An owner is new, and gets its part. A replacement does not: it waits for the shards of the instance that it replaces.
//  3. Its owner has been busy for minutes. This needs reliable rates, and a keyspace that is settled; see [planner.isSettled].
func byLoad(shards []fsm.Shard, heading []string, pinned []bool, owners []owner, surplus int, d demand, isSettled bool) []string {
	p, orphans := newLoadPlan(heading, pinned, owners, d, nil)
	p.adopt(p.bequeath(orphans, shards))

	newcomers := slices.DeleteFunc(p.vacant(), isOutgoing)
	if surplus == 0 && len(newcomers) > 0 {
		p.fillByLoad(newcomers)
		p.fillByCount(newcomers)
	}

	if d.lasting == nil || !isSettled {
		return p.to
	}

	d.rates = d.lasting.medians
	p, _ = newLoadPlan(p.to, pinned, owners, d, d.lasting.checks)
	p.relieveAll()
	return p.to
}

// newLoadPlan gives the fit owners the shards that they have. It also returns the shards that need an owner, the busiest first.
func newLoadPlan(heading []string, pinned []bool, owners []owner, d demand, checks []map[int]float64) (p *loadPlan, orphans []int) {
	p = &loadPlan{demand: d, checks: checks, to: slices.Clone(heading), movesLeft: movesPerShard * len(heading)}
	byID := map[string]*holder{}
	for _, o := range owners {
		byID[o.id] = &holder{owner: o, checked: make([]float64, len(checks))}
		if o.fit {
			p.holders = append(p.holders, byID[o.id])
		}
	}

	for n, id := range heading {
		h := byID[id]
		switch {
		case h != nil && pinned[n]:
			p.charge(h, n, 1)
			h.heaviestPin = max(h.heaviestPin, p.rates[n])
		case h != nil:
			p.give(n, h)
		case !pinned[n]:
			orphans = append(orphans, n)
		}
	}

	slices.SortStableFunc(orphans, func(a, b int) int { return cmp.Compare(p.rates[b], p.rates[a]) })
	return p, orphans
}

// vacant returns the owners that have yet to get their part: those without shards, and those with only the one shard
// that an instance gets on trial. That shard may have become hot since, so the rates must agree.
func (p *loadPlan) vacant() (list []*holder) {
	const leastShare = 4 // with fewer shards for each owner, it is normal to have one
	canTellTrials := p.isReliable && len(p.to) >= leastShare*len(p.holders)
	mean := p.mean()

	for _, h := range p.holders {
		wasOnTrial := canTellTrials && h.hasPassedTrial && h.count == 1 && h.load < mean/2
		if h.count == 0 || wasOnTrial {
			list = append(list, h)
		}
	}
	return list
}

// bequeath gives all orphans of one owner to one vacant owner, while there is one, and returns the other orphans. A
// replacement so keeps the placement as it was, whatever the rates are at that moment. An outgoing owner inherits only
// if none stays, as when a new version hands its shards back.
func (p *loadPlan) bequeath(orphans []int, shards []fsm.Shard) (rest []int) {
	heirs := p.vacant()
	if slices.ContainsFunc(p.holders, func(h *holder) bool { return !h.isOutgoing }) {
		heirs = slices.DeleteFunc(heirs, isOutgoing)
	}
	slices.SortStableFunc(heirs, fewerShardsFirst)

	heirOf := map[string]*holder{}
	for _, n := range orphans {
		from := shards[n].Owner
		if from != "" && heirOf[from] == nil && len(heirs) > 0 {
			heirOf[from], heirs = heirs[0], heirs[1:]
		}

		if heir := heirOf[from]; heir != nil {
			p.give(n, heir)
		} else {
			rest = append(rest, n)
		}
	}
	return rest
}

// adopt gives an orphan with requests to the least loaded owner, and an idle one to the owner with the fewest shards that
// is not busy. Owners that stay come first, but only until they are full: early in a rollout, there is just one.
func (p *loadPlan) adopt(orphans []int) {
	owners, mean := float64(len(p.holders)), p.mean()
	for _, n := range orphans {
		mean += p.rates[n] / owners
	}
	limit, mostShards := busyFactor*mean, busyFactor*float64(len(p.to))/owners
	hasOutgoing := slices.ContainsFunc(p.holders, isOutgoing)

	for _, n := range orphans {
		isIdle := p.rates[n] == 0
		isPreferred := func(h *holder) bool {
			isFull := h.load >= limit
			if isIdle {
				isFull = float64(h.count) >= mostShards
			}
			return hasOutgoing && !h.isOutgoing && !isFull
		}

		p.give(n, slices.MinFunc(p.holders, func(a, b *holder) int {
			byLoad := cmp.Compare(a.load, b.load)
			if isIdle {
				byLoad = trueFirst(a.load <= limit, b.load <= limit)
			}
			return cmp.Or(trueFirst(isPreferred(a), isPreferred(b)), byLoad, fewerShardsFirst(a, b))
		}))
	}
}

// fillByLoad moves shards with requests from the busiest owners to the new ones, until those have the mean load.
func (p *loadPlan) fillByLoad(newcomers []*holder) {
	mean := p.mean()
	for {
		to := slices.MinFunc(newcomers, lighterFirst)
		if to.load >= mean {
			return
		}

		hasMoved := slices.ContainsFunc(p.busiestFirst(), func(from *holder) bool {
			return p.moveActive(from, to, mean-to.load, 0)
		})
		if !hasMoved {
			return
		}
	}
}

// fillByCount moves idle shards from the owners with the most shards to the new ones, until those have as many.
func (p *loadPlan) fillByCount(newcomers []*holder) {
	for {
		to := slices.MinFunc(newcomers, fewerShardsFirst)
		from := slices.MaxFunc(p.holders, func(a, b *holder) int {
			return cmp.Or(trueFirst(len(a.idle) == 0, len(b.idle) == 0), fewerShardsFirst(a, b))
		})
		if len(from.idle) == 0 || from.count-to.count <= 1 {
			return
		}

		last := len(from.idle) - 1
		p.give(from.idle[last], to)
		p.charge(from, from.idle[last], -1)
		from.idle = from.idle[:last]
	}
}

// relieveAll relieves owners until none is busy, or no move helps. An owner that gets a hot shard may become busy itself.
func (p *loadPlan) relieveAll() {
	for slices.ContainsFunc(p.busiestFirst(), p.relieve) {
	}
}

// relieve moves shards from a busy owner to the least loaded ones, and reports whether it has moved any.
func (p *loadPlan) relieve(from *holder) (hasMoved bool) {
	if !p.isBusy(from) {
		return false
	}

	mean := p.mean()
	for from.load > relievedFactor*mean {
		to := slices.MinFunc(p.holders, lighterFirst)
		leastGain := 0.0
		if !hasMoved {
			leastGain = p.noise(from, to)
		}
		if !p.moveActive(from, to, from.load-mean, leastGain) {
			break
		}
		hasMoved = true
	}
	return hasMoved
}

// isBusy reports whether an owner has over busyFactor times the mean load by each of the plan's checks.
func (p *loadPlan) isBusy(h *holder) bool {
	for c, load := range h.checked {
		total := 0.0
		for _, other := range p.holders {
			total += other.checked[c]
		}
		if load <= busyFactor*total/float64(len(p.holders)) {
			return false
		}
	}
	return true
}

// noise returns how far chance may set the measured loads of two owners apart, if requests come independently.
func (p *loadPlan) noise(a, b *holder) float64 {
	return noiseSigmas * math.Sqrt((a.load+b.load)/p.span.Seconds())
}

// moveActive moves the shard whose rate is nearest to the wanted one, or to half the gap between the owners if that is
// less. It reports false if no shard is worth moving.
//
// An owner's busiest shard stays, because its move would delay the most requests. Another is worth moving if the
// receiver ends up below the giver's present load by more than leastGain, and by a part of the shard's own rate:
// otherwise the two would only trade places.
func (p *loadPlan) moveActive(from, to *holder, wanted, leastGain float64) bool {
	movable := from.active
	if last := len(movable) - 1; last >= 0 && p.rates[movable[last]] > from.heaviestPin {
		movable = movable[:last]
	}

	gap := from.load - to.load
	owners := float64(len(p.holders))
	heaviest := min(gap-leastGain, gap*owners/(owners+1))
	movable = movable[:p.lighterThan(movable, heaviest)]
	if len(movable) == 0 || p.movesLeft == 0 {
		return false
	}

	wanted = min(wanted, gap/2)
	at := min(p.lighterThan(movable, wanted), len(movable)-1)
	if at > 0 && wanted-p.rates[movable[at-1]] < p.rates[movable[at]]-wanted {
		at--
	}

	n := movable[at]
	from.active = slices.Delete(from.active, at, at+1)
	p.charge(from, n, -1)
	p.give(n, to)
	p.movesLeft--
	return true
}

// give adds an unpinned shard to an owner.
func (p *loadPlan) give(n int, h *holder) {
	rate := p.rates[n]
	p.to[n] = h.id
	p.charge(h, n, 1)

	if rate == 0 {
		h.idle = append(h.idle, n)
	} else {
		h.active = slices.Insert(h.active, p.lighterThan(h.active, rate), n)
	}
}

// charge adds a shard to an owner's count and loads, or subtracts it if sign is -1.
func (p *loadPlan) charge(h *holder, n, sign int) {
	h.count += sign
	h.load += float64(sign) * p.rates[n]
	for c, rates := range p.checks {
		h.checked[c] += float64(sign) * rates[n]
	}
}

// lighterThan returns how many shards of a list, which has the lightest first, are below a rate.
func (p *loadPlan) lighterThan(shards []int, rate float64) int {
	count, _ := slices.BinarySearchFunc(shards, rate, func(n int, rate float64) int { return cmp.Compare(p.rates[n], rate) })
	return count
}

// mean returns the mean load of the fit owners.
func (p *loadPlan) mean() float64 {
	total := 0.0
	for _, h := range p.holders {
		total += h.load
	}
	return total / float64(len(p.holders))
}

func (p *loadPlan) busiestFirst() []*holder {
	return slices.SortedStableFunc(slices.Values(p.holders), func(a, b *holder) int { return lighterFirst(b, a) })
}

func isOutgoing(h *holder) bool { return h.isOutgoing }

func lighterFirst(a, b *holder) int {
	return cmp.Or(cmp.Compare(a.load, b.load), fewerShardsFirst(a, b))
}

func fewerShardsFirst(a, b *holder) int {
	return cmp.Or(cmp.Compare(a.count, b.count), a.elsewhere.compare(b.elsewhere))
}
