package replica

import (
	"slices"

	"github.com/pacelinehq/paceline/sharding/logged"
)

// cleaner writes a shard to the journal anew.
type cleaner struct {
	all    *table // as it was committed when that began
	behind string // the last key that was written
	before int64  // older deletions are left out
	upTo   Number // later entries are in the table's history, and not written yet
}

func (v items) AbandonClean() {
	if v.r.cleaner != nil {
		v.r.cleaner, v.r.next = nil, nil
	}
}

// Clean writes the next piece of the shard to the journal anew, so that what the journal has of it before can go.
// Deletions that are older than a time are left out. It returns true when all is written, and when it
// cannot begin because the shard is being copied. With force only a copy to this store keeps it from that; others may
// have to begin again.
func (v items) Clean(before int64, force bool, reads *logged.Reads) (done bool) {
	r := v.r
	if r.cleaner == nil {
		if r.gone || r.next != nil || r.lead != nil && r.lead.copying() && !force {
			return true
		}
		r.cleaner = &cleaner{all: r.table.clone(r.table.known), before: before, upTo: r.table.known}
		r.change(Change{kind: begin, origin: nothing})
		// The pieces would rebuild this table. Sharing its leaves spares the memory for a second one. A table with spots
		// is rebuilt all the same, so that no old spot can outlive its record.
		if r.table.oldestSpot == 0 {
			r.next = r.cleaner.all.clone(r.table.known)
		}
	}
	c := r.cleaner
	if r.table.recentBytes-r.table.pending > r.limits.Kept {
		r.cleanHistory()
	}

	walked, more := c.all.walk(c.behind, 0, r.limits)
	list, isComplete := entriesOf(walked, reads)
	if !isComplete {
		return false
	}
	if n := len(list); n > 0 {
		c.behind = list[n-1].Key
	}
	piece := Change{kind: add, forgot: c.all.forgot}
	piece.entries = slices.DeleteFunc(list, func(e *Entry) bool {
		if !e.Deleted || e.At >= c.before {
			return false
		}
		piece.forgot = max(piece.forgot, e.Number)
		if own, exists := r.next.newest(e.Key); exists && Number(own.Number) == e.Number {
			r.next.remove(e.Key)
		}
		return true
	})
	if !more {
		piece.known = c.upTo
	}
	r.change(piece)
	if more {
		return false
	}
	for rest := r.table.after(c.upTo); len(rest) > 0; {
		part := r.limits.cut(rest)
		r.change(Change{kind: follow, entries: part})
		rest = rest[len(part):]
	}
	known, sure, old := r.table.known, r.sure, r.noted
	r.change(Change{kind: count, epoch: r.table.epoch, known: known})
	r.sure, r.noted = sure, append(old, r.noted...) // what is on the disk stays there meanwhile
	r.cleaner = nil
	return true
}

// cleanHistory writes the entries that were committed during a rewrite, so that a long one need not keep them in memory.
// The pieces that follow may have older entries of their keys, which replace nothing.
func (r *Replica) cleanHistory() {
	t, c := r.table, r.cleaner
	rest := t.after(c.upTo)
	for rest = rest[:len(rest)-len(t.after(t.known))]; len(rest) > 0; {
		part := r.limits.cut(rest)
		r.change(Change{kind: add, entries: part})
		rest = rest[len(part):]
	}
	c.upTo = t.known

	if !r.keepsHistory { // a follower that lags so far gets another round, as it would without a rewrite
		t.trim(0, r.limits.Kept)
	}
}
