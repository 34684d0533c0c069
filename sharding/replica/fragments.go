package replica

import (
	"cmp"
	"slices"
)

// A hole is a part of a log that cannot be verified, and a stretch is the records between two holes. A fragment is what one
// stretch has of one shard. A hole may hide any change, so each stretch is replayed on empty tables:
//
//	covers nothing ─ a put with entries, or a whole copy on the own table ─► covers (Above, High]
//	any ─ a whole copy from nothing, or a drop ─► a base, which covers (0, High]
//
// A copy that lacks its beginning or its end is a loose fragment. It has entries, and covers nothing.

// Extent describes a fragment, and identifies it in queries.
type Extent struct {
	Shard ID `json:"shard"`
	// Serial tells the fragments of a log apart, and Stretch counts the holes before this one.
	Serial  int `json:"serial"`
	Stretch int `json:"stretch"`
	// Covering is set if the fragment has the newest entry of each key that was written in (Above, High], and no entry up to
	// Above. Only a base, whose Above is 0, may lack deletions.
	Covering bool   `json:"covering"`
	Above    Number `json:"above"`
	// Known is the number up to which everything is committed, and High the highest number that the fragment has seen.
	Known Number `json:"known"`
	High  Number `json:"high"`
	// Forgot is at least the newest deletion that the fragment lacks.
	Forgot Number `json:"forgot"`
	// Epoch is the newest one in which the replica is known to have led, got a whole copy, or taken an entry.
	Epoch uint64 `json:"epoch"`
}

func (x Extent) isBase() bool { return x.Covering && x.Above == 0 }

// extent returns the numbers of a table.
func (t *table) extent(id ID) Extent {
	return Extent{Shard: id, Known: t.known, High: t.high(), Forgot: t.forgot, Epoch: max(t.epoch, t.high().epoch())}
}

// Extent describes the table of an open store as a base. There is none if the table is empty, counts as deleted, or has
// numbers of another history.
func (r *Replica) Extent() (x Extent, exists bool) {
	if r.table.standing() == (standing{}) || r.check.isStale || r.check.isSuperseded || r.check.isRebased {
		return Extent{}, false
	}

	x = r.table.extent(r.id)
	x.Covering = true
	x.Forgot = x.Known // it may forget any committed deletion while it is read
	return x, true
}

// Fragments has all fragments of one log. It is not safe for concurrent use.
type Fragments struct {
	journal     Journal
	limits      Limits
	isUntrimmed bool

	holes, serial int
	current       map[ID]*draft
	sealed        map[ID][]fragment
	// epochs has the epoch with which each shard has ended an earlier stretch.
	epochs map[ID]uint64
}

// fragment is a table that no change reaches any more.
type fragment struct {
	Extent
	table *table
}

// draft is a shard's fragment in the stretch that is being replayed.
type draft struct {
	*Replica
	covers bool
	above  Number
	// floor is the High of the shard that this one was split from. A part may have no entry with that number.
	floor Number
	// copyAbove is what above becomes when the copy under way counts. A copy isLoose if its beginning is lost.
	copyAbove Number
	isLoose   bool
}

// NewFragments prepares the replay of a damaged log, which isUntrimmed if it begins with its first record. The journal only
// says where values are: nothing is noted.
func NewFragments(j Journal, l Limits, isUntrimmed bool) *Fragments {
	return &Fragments{
		journal: j, limits: l, isUntrimmed: isUntrimmed,
		current: map[ID]*draft{}, sealed: map[ID][]fragment{}, epochs: map[ID]uint64{},
	}
}

// Replay takes the next change of the log.
func (f *Fragments) Replay(id ID, c Change) {
	d := f.draftOf(id)
	switch c.kind {
	case put, lead:
		if !d.covers && len(c.entries) > 0 {
			d.covers = true
			d.above = c.entries[0].Number - 1
		}
		d.Replay(c)
	case begin, add, follow, count:
		f.replayCopy(d, c)
	case drop:
		delete(f.sealed, id)
		f.current[id] = &draft{Replica: New(id, f.journal, f.limits), covers: true}
	case split:
		f.split(d, c)
	}

	if d.covers && d.above == 0 { // any other fragment needs its deletions, to hide the values of those below it
		d.ForgetReplayed()
	}
}

// draftOf returns a shard's draft, and begins it if the stretch has had no change of that shard.
func (f *Fragments) draftOf(id ID) *draft {
	if f.current[id] == nil {
		d := &draft{Replica: New(id, f.journal, f.limits), covers: f.isUntrimmed && f.holes == 0}
		d.table.epoch = f.epochs[id]
		f.current[id] = d
	}
	return f.current[id]
}

// replayCopy takes a step of a copy or of a rewrite.
func (f *Fragments) replayCopy(d *draft, c Change) {
	switch {
	case c.kind == begin && c.origin != lastCopy:
		f.sealCopy(d)
		d.isLoose = false
		d.copyAbove = c.known // 0 for a copy from nothing
		if d.covers {
			d.copyAbove = min(d.above, c.known)
		}
	case d.next == nil:
		d.next = newTable()
		d.isLoose = true
	}

	switch {
	case c.kind != count:
		d.Replay(c)
	case d.isLoose:
		f.countLoose(d, c)
	default:
		d.Replay(c)
		d.covers, d.above, d.floor = true, d.copyAbove, 0
		if d.above == 0 {
			delete(f.sealed, d.id)
		}
	}
}

// countLoose ends a copy whose beginning is lost. Only a rewrite has puts between its steps, and it changes no entry, so
// a draft that covers anything stays true. Any other one is of the table that the copy has replaced.
func (f *Fragments) countLoose(d *draft, c Change) {
	d.next.epoch = c.epoch
	f.sealCopy(d)

	if !d.covers {
		f.seal(d)
		d.table = newTable()
	}
	d.table.epoch = c.epoch
	d.table.commit(c.known)
}

// split gives each part what the draft has of it.
func (f *Fragments) split(whole *draft, c Change) {
	f.sealCopy(whole)
	high := whole.extent().High
	delete(f.current, whole.id)

	var parts []*Replica
	for _, id := range c.Parts(whole.id) {
		parts = append(parts, New(id, f.journal, f.limits))
	}
	whole.ReplaySplit(c, parts)

	for _, r := range parts {
		part := &draft{Replica: r, covers: whole.covers, above: whole.above, floor: high}
		if f.current[r.id] == nil && f.sealed[r.id] == nil {
			f.current[r.id] = part
			continue
		}

		// The cluster has lost an earlier split, and the log may not say which of the two tables the store has kept.
		for _, d := range []*draft{part, f.draftOf(r.id)} {
			d.covers = false
			f.seal(d)
		}
		f.current[r.id] = &draft{Replica: New(r.id, f.journal, f.limits)}
	}
}

// Hole says that records are missing here.
func (f *Fragments) Hole() {
	f.End()
	f.holes++
}

// End says that the log has no more records.
func (f *Fragments) End() {
	for id, d := range f.current {
		f.epochs[id] = d.extent().Epoch
		f.seal(d)
	}
	clear(f.current)
}

// Holes returns how many holes the log has.
func (f *Fragments) Holes() int { return f.holes }

// Extents describes the fragments of a keyspace, after [Fragments.End].
func (f *Fragments) Extents(keyspace uint64) (list []Extent) {
	for id, fragments := range f.sealed {
		if id.Keyspace != keyspace {
			continue
		}
		for _, sealed := range fragments {
			list = append(list, sealed.Extent)
		}
	}
	slices.SortFunc(list, func(a, b Extent) int {
		return cmp.Or(cmp.Compare(a.Shard.Place(), b.Shard.Place()), cmp.Compare(a.Serial, b.Serial))
	})
	return list
}

func (d *draft) extent() Extent {
	x := d.table.extent(d.id)
	if d.covers {
		x.Covering, x.Above = true, d.above
		x.High = max(x.High, d.floor)
		x.Epoch = max(x.Epoch, x.High.epoch())
	}
	return x
}

// seal makes fragments of a draft's table and of its unfinished copy.
func (f *Fragments) seal(d *draft) {
	f.sealCopy(d)
	f.keep(d.extent(), d.table)
}

// sealCopy makes a loose fragment of the copy under way, if there is one.
func (f *Fragments) sealCopy(d *draft) {
	t := d.next
	if t == nil {
		return
	}

	d.next = nil
	t.commit(t.lastCommitted)
	t.epoch = max(t.epoch, d.table.epoch)
	f.keep(t.extent(d.id), t)
}

func (f *Fragments) keep(x Extent, t *table) {
	if x.Epoch == 0 && x.High == 0 {
		return
	}

	if x.Covering { // numbers never fall within one history, so a fragment that has committed more is of a lost one
		f.sealed[x.Shard] = slices.DeleteFunc(f.sealed[x.Shard], func(old fragment) bool { return old.Known > x.High })
	}

	f.serial++
	x.Serial, x.Stretch = f.serial, f.holes
	f.sealed[x.Shard] = append(f.sealed[x.Shard], fragment{x, t})
}
