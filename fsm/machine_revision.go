package fsm

import (
	"math"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// AnyRevision, as the revision that a conditional write asks for, is that of
// any row: the write is refused when there is none. Commands may name it from
// [LevelTruth] on.
const AnyRevision = math.MaxUint64

// revisioned is a row that carries the number of its last change.
type revisioned interface{ revision() *uint64 }

var _ = []revisioned{
	(*ACMEAccount)(nil), (*ACMESettings)(nil), (*Artifact)(nil), (*BackupSchedule)(nil), (*Certificate)(nil), (*Cron)(nil),
	(*Deployed)(nil), (*Group)(nil), (*Instance)(nil), (*InstanceShards)(nil), (*Invitation)(nil), (*KeyChain)(nil),
	(*Keyspace)(nil), (*Maintenance)(nil), (*Member)(nil), (*Memory)(nil), (*Node)(nil), (*NodePool)(nil), (*Notifier)(nil),
	(*Policy)(nil), (*PoolMachine)(nil), (*RemovedNode)(nil), (*ReplicaRow)(nil), (*Rollout)(nil), (*Run)(nil), (*Secret)(nil),
	(*ShardRow)(nil), (*Store)(nil), (*Suspension)(nil), (*Template)(nil), (*Token)(nil), (*VolumeSet)(nil),
}

// revisionField returns where a row carries its revision, or nil.
func revisionField(row any) *uint64 {
	switch r := row.(type) {
	case revisioned:
		return r.revision()
	case *EncodedRow:
		return &r.Revision
	case *affinity.SessionData:
		return &r.Revision
	}
	return nil
}

// RevisionOf returns the revision of a row, 0 for anything without one.
func RevisionOf(row any) uint64 {
	if r := revisionField(row); r != nil {
		return *r
	}
	return 0
}

// RevisionFor returns the revision of a row to compare with that of a conditional write. It differs from
// [RevisionOf] only for a pool, whose row says since when its settings are the same.
func RevisionFor(row any, want *uint64) uint64 {
	if p, isPool := row.(*NodePool); isPool {
		return p.revisionFor(want)
	}
	return RevisionOf(row)
}

// AtRevision returns a copy of a row that carries another revision.
func AtRevision[T any](row *T, revision uint64) *T {
	c := *row
	if r := revisionField(&c); r != nil {
		*r = revision
	}
	return &c
}

// CheckRevision compares a conditional write's revision with the row's, which
// is 0 when there is no row. A nil want means unconditional, 0 means "must not
// exist". The errors become rows of the remembered requests, so their words
// must not change within a feature level.
func CheckRevision(noun, key string, want *uint64, have uint64) error {
	switch {
	case want == nil || *want == have || *want == AnyRevision && have != 0:
		return nil
	case *want == 0:
		return Errorf(Conflict, noun, key, "exists already").
			WithHint("drop If-None-Match to replace it")
	case *want == AnyRevision:
		return Errorf(StaleRevision, noun, key, "does not exist").WithHint("drop If-Match to create it")
	}
	return errStale(noun, key, *want, have)
}

func errStale(noun, key string, want, have uint64) error {
	return Errorf(StaleRevision, noun, key, "is at revision %d, not %d", have, want).
		WithHint("read it again and retry with If-Match: \"%d\"", have)
}

// checkRevision is [State.CheckRevision] for commands: below [LevelTruth] the members
// of the release before refuse AnyRevision like any other number.
func (tx *Tx) checkRevision(noun, key string, want *uint64, have uint64) error {
	if want != nil && *want == AnyRevision && tx.Level() < LevelTruth {
		return errStale(noun, key, *want, have)
	}
	return tx.CheckRevision(noun, key, want, have)
}
