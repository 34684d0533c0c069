package replica

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/keytree"
)

// In returns the first shard of a keyspace's present division that has keys of this one, and how many there are. That
// number is 0 if this shard is only a part of the first one, and 1 if they are the same. The shard must be of the keyspace's generation.
func (id ID) In(k *fsm.Keyspace) (first, count int) {
	if id.Division == k.Division() {
		return id.Shard, 1
	}
	from := cmp.Or(id.Division, k.FirstShards)
	return id.Shard * k.Shards / from, k.Shards / from
}

// Parts returns the shards among which a change divides a shard; none for other changes.
func (c Change) Parts(of ID) (parts []ID) {
	for n := range c.parts {
		parts = append(parts, ID{Keyspace: of.Keyspace, Shard: of.Shard*c.parts + n, Division: c.division, Generation: of.Generation})
	}
	return parts
}

// Split returns the change that divides a shard as a keyspace is divided now.
func Split(id ID, k *fsm.Keyspace) Change {
	_, parts := id.In(k)
	return Change{kind: split, division: k.Shards, parts: parts}
}

// Split gives each part of the shard what the replica has of it, and notes that. The parts can neither lead nor follow
// before they see a row, whose epoch is newer than all that the replica did.
func (r *Replica) Split(c Change, parts []*Replica) {
	r.journal.Note(r.id, c)
	r.ReplaySplit(c, parts)
}

// ReplaySplit is Split for a change that the journal has had.
func (r *Replica) ReplaySplit(c Change, parts []*Replica) {
	tables := r.table.split(len(parts), func(key string) int { return fsm.ShardOfSlot(int(sharding.Slot(key)), c.division) - r.id.Shard*c.parts })
	for n, p := range parts {
		isStale := p.check.isStale
		if p.table.high() == 0 { // else it has a part already, which is not older
			p.table, isStale = tables[n], r.check.isStale
		}
		p.check = check{unchecked: r.check.unchecked, retained: r.check.retained || isStale, isStale: isStale, leap: r.check.leap}
		p.check.isRebased, p.check.isSuperseded = r.check.isRebased, r.check.isRebased
	}
	r.Retire()
}

// Retire ends a replica whose shard was split. It notes nothing from now on, whoever still knows it.
func (r *Replica) Retire() {
	r.Resign()
	*r = Replica{id: r.id, store: r.store, journal: r.journal, limits: r.limits, table: newTable(), gone: true}
}

// split returns the parts of a table, which must not be used afterwards.
func (t *table) split(count int, part func(key string) int) []*table {
	parts := make([]*table, count)
	for n := range parts {
		p := newTable()
		p.known, p.forgot, p.epoch, p.from = t.known, t.forgot, t.epoch, t.from
		p.oldestSpot = t.oldestSpot
		parts[n] = p
	}
	t.keys.Drain(func(r keytree.Ref) {
		e := unpack(r)
		p := parts[part(e.Key)]
		p.set(e)
		if n := Number(e.Number); n <= t.known {
			p.lastCommitted = max(p.lastCommitted, n)
		}
	})
	for i, e := range t.recent {
		p := parts[part(e.Key)]
		p.recent = append(p.recent, e)
		p.replaced = append(p.replaced, t.replaced[i])
		p.recentBytes += e.size()
		if e.Number > t.known {
			p.pending += e.size()
		}
	}
	return parts
}

// Hold has a leader take no writes until the shard's row changes, because the shard is to be split or replaced. It returns true
// once everything before is committed.
func (r *Replica) Hold() (committed bool) {
	r.lead.holds = true
	return r.lead.committed >= r.table.high()
}

// MaySplit reports whether all followers in sync have exactly the leader's entries. A follower that has had no copy in this
// epoch may have an earlier leader's uncommitted write of several keys. After a split, only some parts might undo it.
func (r *Replica) MaySplit() bool {
	mayDiffer := func(store uint64) bool { return store != r.store && (!r.Streams(store) || r.Lacks(store)) }
	return r.Leads() && !slices.ContainsFunc(r.row.InSync, mayDiffer)
}

// Held reports whether a leader takes no writes.
func (r *Replica) Held() bool { return r.lead != nil && r.lead.holds }
