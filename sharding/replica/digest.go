package replica

// Differs reports whether a follower had other values than its leader when both last had the same entries.
func (r *Replica) Differs() bool { return r.check.differs }

// digest stands for the newest values of a table. It is never 0, which in a message means that there is none.
func (t *table) digest() Number { return Number(t.sum>>32 | 1) }

// scramble spreads the bits of an entry's number, so that sums of different entries differ. It is the finalizer of
// SplitMix64, and part of the protocol.
func scramble(n Number) uint64 {
	x := uint64(n)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// seal adds the table's digest to a message that ends with its newest entry, or that ends a copy.
func (t *table) seal(m *Message) {
	switch {
	case m.upTo >= t.high():
		m.forgot = t.digest()
	case m.last: // it has all committed entries, so the later ones can be undone
		m.forgot = t.clone(m.upTo).digest()
	}
}

// verify compares the table with the digest of a message that it has taken. Either side of a difference may be right,
// so the table stays in use. It is saved at once, because a move or a full copy may replace it at any later time.
func (r *Replica) verify(m *Message) {
	if m.kind == piece || m.forgot == 0 || m.upTo != r.table.high() {
		return
	}

	r.check.differs = m.forgot != r.table.digest()
	if r.check.differs && !r.hasDiffered && r.check.aside == nil {
		r.setAside(cause{mayHaveHoles: true})
		r.check.staysInUse = true
	}
	r.hasDiffered = r.check.differs
}
