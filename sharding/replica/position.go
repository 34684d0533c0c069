package replica

// Position returns the number up to which all entries are known to be committed, and that of the newest
// tombstone that was dropped. A key without an entry has not been written since the second.
func (r *Replica) Position() (committed, forgotten Number) { return r.table.known, r.table.forgot }
