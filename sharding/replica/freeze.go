package replica

// Frozen is what was committed of a shard at one moment. It never changes, so it is read without the shard's lock.
type Frozen struct{ table *table }

// Freeze returns what is committed now. Nothing is copied before the shard changes.
func (r *Replica) Freeze() Frozen { return Frozen{r.table.clone(r.table.known)} }

// FreezeAll is [Replica.Freeze] with the entries that are not known to be committed. They may have been acknowledged.
func (r *Replica) FreezeAll() Frozen { return Frozen{r.table.clone(r.table.high())} }

// Scan yields the values from a key on, in order.
func (f Frozen) Scan(from string, yield func(*Entry) bool) {
	f.table.keys.ascend(from, func(e *Entry) bool { return e.Deleted || yield(e) })
}
