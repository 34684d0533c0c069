package replica

import (
	"cmp"
	"slices"
)

// A leap is forgotten when its leader restarts. The keys may then still prove that the leader has lost committed entries.

// sampleSize is how many entries a sample has. The leader may have overwritten some of their keys since the loss.
const sampleSize = 16

// lacks reports whether a leader's table provably lacks a committed entry. It cannot tell a lost key from one whose
// deletion it has forgotten.
func (t *table) lacks(e item) bool {
	if own, exists := t.newest(e.Key); exists {
		return own.Number < e.Number
	}
	return !e.Deleted && Number(e.Number) > t.forgot
}

// hasWritesMissingIn reports whether a leader's copy provably lacks a committed entry of the table.
func (t *table) hasWritesMissingIn(other *table) (isMissing bool) {
	t.ascend("", func(newest item) bool {
		e, exists := t.committed(newest, true)
		isMissing = exists && other.lacks(e)
		return !isMissing
	})
	return isMissing
}

// Sample encodes the newest committed entries without their values, for [Replica.LacksAnyOf]. A disk loses its newest
// writes first.
func (r *Replica) Sample() []byte {
	var newest []*Entry
	keepNewest := func() {
		slices.SortFunc(newest, func(a, b *Entry) int { return cmp.Compare(b.Number, a.Number) })
		newest = newest[:min(len(newest), sampleSize)]
	}
	r.table.ascend("", func(i item) bool {
		if e, exists := r.table.committed(i, true); exists {
			newest = append(newest, &Entry{Number: Number(e.Number), Key: e.Key, Deleted: e.Deleted})
		}
		if len(newest) == 2*sampleSize {
			keepNewest()
		}
		return true
	})
	keepNewest()
	return AppendEntries(nil, newest)
}

// LacksAnyOf reports whether a leader provably lacks an entry of another replica's [Replica.Sample].
func (r *Replica) LacksAnyOf(sample []byte) bool {
	reader := Reader{B: sample}
	entries := reader.Entries()
	return !reader.Bad && slices.ContainsFunc(entries, func(e *Entry) bool { return r.table.lacks(ItemOf(e)) })
}
