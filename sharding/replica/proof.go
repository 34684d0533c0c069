package replica

import (
	"math"

	"github.com/pacelinehq/paceline/sharding/aside"
)

// cause says why a table is set aside, and so what it proves. See ADR 131.
type cause struct {
	history aside.History
	// isProven says that the leader lacks a committed entry. It had those up to received, if that is not 0.
	isProven bool
	received Number
	// mayHaveHoles says that the digests differed, so the table may be the side that lacks entries.
	mayHaveHoles bool
}

// causeFor returns why a leap passes over a table.
func (l Leap) causeFor(t *table) cause {
	switch {
	case l.In == math.MaxUint64: // no takeover, but a leader's response to a sample
		return cause{isProven: true}
	case l.Epoch == 0 && l.High == 0: // see [Replica.leapFrom]
		return cause{history: aside.DisplacedHistory}
	}
	return cause{isProven: t.lastCommitted > l.High, received: l.High}
}

// ProvesLoss reports whether the leader of a leap lacked committed entries of this replica.
func (r *Replica) ProvesLoss(l Leap) bool {
	return l.passesOver(r.table) && l.causeFor(r.table).isProven
}

// Origin returns what the entries prove about the live shard. The caller adds the keyspace and the shard.
func (f Frozen) Origin() aside.Origin {
	origin := aside.Origin{
		History: f.cause.history, Committed: uint64(f.table.known),
		IsProven: f.cause.isProven, Received: uint64(f.cause.received),
	}
	if f.cause.history == aside.SameHistory {
		origin.SharedBelow = aside.AllShared
	}
	if !f.cause.mayHaveHoles {
		origin.Forgotten = uint64(f.table.forgot)
	}
	return origin
}
