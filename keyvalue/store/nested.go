package store

import (
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Nested runs one step of a request in a transaction of its own, which sees the earlier steps' writes. [Tx.Cancel]
// there rolls back only that step. It returns the size of what the step has written, and by how much the
// request's writes have grown.
func (tx *Tx) Nested(step func(*Tx)) (written, grown int) {
	inner := &Tx{shard: overlay{tx.shard, tx}, merges: tx.merges, now: tx.now, onlyReads: tx.onlyReads, loads: tx.loads}
	step(inner)

	tx.read = max(tx.read, inner.read) // also after a rollback: the step's response rests on it
	tx.changed = tx.changed || inner.changed
	for _, e := range inner.writes {
		if at := tx.written(e.Key); at >= 0 {
			grown -= len(e.Key) + len(tx.writes[at].Value)
		}
		tx.write(e)
	}

	written = inner.size()
	return written, grown + written
}

// overlay is a shard with the writes of a transaction on top. Scans do not see those, as in [Tx.ScanKeys].
type overlay struct {
	values
	outer *Tx
}

// Newest implements values.
func (o overlay) Newest(key string) (item, bool) {
	if at := o.outer.written(key); at >= 0 {
		return replica.ItemOf(o.outer.writes[at]), true
	}
	return o.values.Newest(key)
}

// Committed implements values.
func (o overlay) Committed(key string) (item, bool) {
	if at := o.outer.written(key); at >= 0 {
		return replica.ItemOf(o.outer.writes[at]), true
	}
	return o.values.Committed(key)
}
