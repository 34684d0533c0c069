package replica

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// A salvage chains fragments of several logs, from the newest entry of a shard down to a base. Each link of the chain covers the
// numbers from its Above to the Above of the link before it. A gap is a range of numbers that no link covers.
//
//	n1  base ───────────────┤ hole ├───────────────────────► the end, proven by the last stretches of both
//	n2  base ─────┤ hole ├───────────┤ hole ├──────────────►

// Source is a store that has responded to a salvage: a damaged one, or one that is open.
type Source struct {
	// Store is its number, as rows have it.
	Store uint64
	// IsOwn marks the store that salvages.
	IsOwn  bool
	IsOpen bool
	// HasLostHistory is set if its numbers may be of a history that the cluster has lost.
	HasLostHistory bool
	Holes          int
	// Extents may include those of other shards.
	Extents []Extent
}

// SalvageVerdict says whether a salvaged shard has all acknowledged writes.
type SalvageVerdict int

const (
	// InDoubt means that the shard may lack writes.
	InDoubt SalvageVerdict = iota
	// Lost means that entries are known which no link covers.
	Lost
	// Whole means that the shard has every acknowledged write, and no value that a later write had replaced.
	Whole
)

// String returns the verdict in words.
func (v SalvageVerdict) String() string { return [...]string{"in doubt", "lost", "whole"}[v] }

// SalvagePlan says how one shard is put together again.
type SalvagePlan struct {
	Verdict SalvageVerdict
	// Missing counts the entry numbers that are known to lie in gaps. It is above 0 exactly if the verdict is [Lost].
	Missing uint64
	// IsCounted is set if the shard lacks nothing but the entries that Missing counts.
	IsCounted bool

	shard ID
	// offers are the fragments that may be used, the preferred ones first.
	offers []offer
	// links and gaps are in descending order.
	links []link
	gaps  []gap
	// known and epoch are those of the salvaged table.
	known Number
	epoch uint64
}

// offer is a fragment of a source.
type offer struct {
	Extent
	source int
	// predatesLoss is set for a fragment from before an accepted loss. It may have committed writes that were given up.
	predatesLoss bool
}

// link is a fragment that supplies the numbers from its Above up to one that it serves.
type link struct {
	offer
	upTo Number
}

// gap is the numbers in (above, upTo].
type gap struct{ above, upTo Number }

// spansEpochs reports whether the gap has the end of an epoch. Nothing says how many entries that had.
func (g gap) spansEpochs() bool { return g.above.epoch() != g.upTo.epoch() }

// Concerns reports whether the fragment has keys of a shard.
func (x Extent) Concerns(k *fsm.Keyspace, shard int) bool {
	id := IDOf(k, shard)
	if x.Shard == id {
		return true
	}
	if x.Shard.Keyspace != id.Keyspace || x.Shard.Generation != id.Generation || x.Shard.Division >= id.Division {
		return false
	}

	first, parts := x.Shard.In(k)
	return first <= shard && shard < first+parts
}

// PlanSalvage chains the fragments of a shard, and decides whether the result is whole. The row must be the newest one.
func PlanSalvage(k *fsm.Keyspace, shard int, row fsm.Replicas, sources []Source) SalvagePlan {
	p := SalvagePlan{shard: IDOf(k, shard), offers: offersOf(k, shard, row, sources)}
	top := p.top()
	isEndProven := p.isEndProven(top.High, row, sources)

	for _, o := range p.offers {
		if o.predatesLoss {
			continue
		}
		p.known = max(p.known, o.Known)
		if !isEndProven && o.Epoch >= top.Epoch { // the tail of a loose fragment may have been acknowledged
			p.known = max(p.known, o.High)
		}
	}
	if p.known > top.High {
		p.gaps = append(p.gaps, gap{top.High, p.known})
	}
	hasBase := p.chain(top.High)

	missing := p.countMissing()
	switch {
	case mayMixHistories(k, shard, row, sources):
		p.Verdict = InDoubt
	case missing > 0:
		p.Verdict, p.Missing = Lost, missing
		p.IsCounted = isEndProven && !slices.ContainsFunc(p.gaps, gap.spansEpochs) // as the lowest gap does if there is no base
	case hasBase && len(p.gaps) == 0 && isEndProven:
		p.Verdict, p.IsCounted = Whole, true
	}

	for _, l := range p.links { // a fragment cannot undo what it knows to be committed
		p.known = max(p.known, l.Known)
	}
	if p.Verdict != Whole {
		p.known = max(p.known, top.High)
	}
	p.epoch = max(top.Epoch, p.known.epoch())
	return p
}

// mayMixHistories reports whether a source may have numbers of a history that the cluster has lost. They cannot be compared
// with those of the present one.
func mayMixHistories(k *fsm.Keyspace, shard int, row fsm.Replicas, sources []Source) bool {
	isAhead := func(x Extent) bool { return x.Concerns(k, shard) && x.isAheadOf(row) }
	return slices.ContainsFunc(sources, func(s Source) bool { return s.HasLostHistory || slices.ContainsFunc(s.Extents, isAhead) })
}

// isAheadOf reports whether the fragment has an epoch that the newest row has not reached, which only a lost history explains.
func (x Extent) isAheadOf(row fsm.Replicas) bool { return len(row.InSync) > 0 && x.Epoch > row.Epoch }

// offersOf returns the fragments that may go into a shard: those of the own store, then those of stores in sync, then the others.
func offersOf(k *fsm.Keyspace, shard int, row fsm.Replicas, sources []Source) (offers []offer) {
	for n, s := range sources {
		for _, x := range s.Extents {
			if x.Concerns(k, shard) {
				offers = append(offers, offer{Extent: x, source: n})
			}
		}
	}

	isInSync := func(o offer) bool {
		return len(row.InSync) == 0 || slices.Contains(row.InSync, sources[o.source].Store)
	}
	offers = slices.DeleteFunc(offers, func(o offer) bool { return o.isAheadOf(row) && !isInSync(o) })
	if slices.ContainsFunc(offers, func(o offer) bool { return o.Epoch >= row.Alone }) {
		for n := range offers {
			offers[n].predatesLoss = offers[n].Epoch < row.Alone
		}
		offers = slices.DeleteFunc(offers, func(o offer) bool { return o.predatesLoss && !isInSync(o) })
	}

	slices.SortStableFunc(offers, func(a, b offer) int {
		return cmp.Or(
			cmp.Compare(oneIf(sources[b.source].IsOwn), oneIf(sources[a.source].IsOwn)),
			cmp.Compare(oneIf(isInSync(b)), oneIf(isInSync(a))),
		)
	})
	return offers
}

// top returns the covering fragment with the highest standing, or zero. Its High is the end of the shard.
func (p *SalvagePlan) top() (top Extent) {
	for _, o := range p.offers {
		if o.Covering && cmp.Or(cmp.Compare(o.Epoch, top.Epoch), cmp.Compare(o.High, top.High)) > 0 {
			top = o.Extent
		}
	}
	return top
}

// isEndProven reports whether no acknowledged write lies above the end. A store in sync has every such write, so it proves
// that with a covering fragment behind its last hole.
//
// A damaged log may also have lost its tail without a trace. So its proof counts only if a second one agrees, or if no other
// store is in sync.
func (p *SalvagePlan) isEndProven(end Number, row fsm.Replicas, sources []Source) bool {
	provers := map[uint64]bool{}
	for _, o := range p.offers {
		s := sources[o.source]

		// Without a row that names anybody, a store can only prove that it gets back all that it had.
		isWitness := slices.Contains(row.InSync, s.Store) || (len(row.InSync) == 0 && s.IsOwn)
		isLast := o.Covering && o.Stretch == s.Holes
		if !isWitness || !isLast || o.High > end || o.Epoch < row.Alone {
			continue
		}
		if s.IsOpen {
			return true
		}
		provers[s.Store] = true
	}

	return len(provers) >= 2 || (len(provers) == 1 && len(row.InSync) <= 1)
}

// serves reports whether a fragment can supply the numbers from its Above up to one of the shard's history.
func (o offer) serves(need Number) bool {
	switch {
	case !o.Covering || need > o.High || (need <= o.Above && !o.isBase()):
		return false
	case o.predatesLoss && o.Known > need:
		return false
	}

	// A deposed leader's table has other entries than its successor had. What is committed is shared, and so is what one leader wrote.
	return need <= o.Known || need.epoch() == o.High.epoch()
}

// chain adds the links and the gaps from a number down, and reports whether the last link is a base.
func (p *SalvagePlan) chain(need Number) (hasBase bool) {
	for {
		if o, exists := p.longestServing(need); exists {
			p.links = append(p.links, link{o, need})
			if o.isBase() {
				return true
			}
			need = o.Above
			continue
		}

		next, exists := p.highestServedBelow(need)
		p.gaps = append(p.gaps, gap{next, need})
		if !exists {
			return false
		}
		need = next
	}
}

// longestServing returns the fragment that reaches furthest down from a number.
func (p *SalvagePlan) longestServing(need Number) (best offer, exists bool) {
	for _, o := range p.offers {
		if o.serves(need) && (!exists || o.Above < best.Above) {
			best, exists = o, true
		}
	}
	return best, exists
}

// highestServedBelow returns the number at which the chain goes on below a gap.
func (p *SalvagePlan) highestServedBelow(need Number) (next Number, exists bool) {
	for _, o := range p.offers {
		for _, n := range []Number{o.High, o.Known} {
			if n < need && o.serves(n) {
				next, exists = max(next, n), true
			}
		}
	}
	return next, exists
}

// countMissing counts the numbers in the gaps that have a link below them. The lowest gap of a chain without a base is mostly
// of entries that a rewrite had dropped, or that a loose fragment has.
func (p *SalvagePlan) countMissing() (missing uint64) {
	for _, g := range p.gaps {
		if slices.ContainsFunc(p.links, func(l link) bool { return l.upTo <= g.above }) {
			missing += uint64(g.upTo - max(g.above, firstOf(g.upTo.epoch())))
		}
	}
	return missing
}
