package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/multi"
)

const (
	// originPatience is how long after the node's return writes wait for a multi copy to confirm its origin. See ADR 118.
	originPatience = time.Second
	// saveAgainAfter is how long a multi copy asks nobody after it has failed to save its obsolete values.
	saveAgainAfter = 10 * time.Second
)

// awaitOrigin delays a write to a copy that has just restarted, so that an ordinary restart needs no new origin.
func (e *engine) awaitOrigin(ctx context.Context, s *shard) {
	for e.stale.returnedWithin(originPatience) && e.asksForOrigin(s) {
		if !async.Sleep(ctx, catchUpPoll) {
			return
		}
	}
}

// asksForOrigin asks the other members if a copy is unchecked and all of them are up, and reports whether it has.
func (e *engine) asksForOrigin(s *shard) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.multi.IsUnchecked() {
		return false
	}

	nodes := e.livePeers(e.cluster.State(), s)
	if len(nodes) < len(s.multi.Others()) {
		return false
	}
	for _, node := range nodes {
		e.linkFor(node, multiLink).add(s)
	}
	return true
}

// unsaved says when a multi copy has failed to save the values that another store has deleted.
type unsaved struct {
	at    time.Time
	store uint64
}

// saveObsolete sets aside the live values that an answer will drop from a copy, and reports whether the answer may be taken.
// The caller has the shard's lock, which is released while the file is written.
func (e *engine) saveObsolete(s *shard, answer *multi.Message) bool {
	values := slices.DeleteFunc(s.multi.Obsolete(answer), func(v *Entry) bool { return !v.Live(e.cluster.Now().UnixMilli()) })
	if len(values) == 0 || e.setAside == nil {
		return true
	}

	origin := s.locate(aside.Origin{IsObsolete: true})
	s.multi.isSaving = true
	s.mu.Unlock()
	err := e.setAside(origin, slices.Values(values))
	s.mu.Lock()
	s.multi.isSaving = false
	if err == nil {
		return true
	}

	e.log.Error("cannot save the keys that other replicas have deleted; this replica stays outdated until they are saved",
		"keyspace", origin.Keyspace, "shard", origin.Shard, "error", err)
	s.multi.Silent(answer.From())
	s.multi.unsaved = unsaved{time.Now(), answer.From()}
	return false
}

// multiFaults returns the faults of a multi copy that last, and those that have occurred since the last call. The caller has the
// shard's lock.
func (e *engine) multiFaults(s *shard) (lasting, occurred []faultyShard) {
	if s.multi.TakeLostWrites() {
		occurred = append(occurred, faultyShard{kind: FaultLostWrites, keyspace: s.keyspace.Name, shard: s.number})
	}

	stores := s.multi.Differing()
	if s.multi.Serves() && s.multi.unsaved.store != 0 && s.multi.Lacks(s.multi.unsaved.store) {
		stores = append(stores, s.multi.unsaved.store)
	}
	for _, store := range stores {
		peer := e.seen.Load().NodeWith(store)
		lasting = append(lasting, faultyShard{kind: FaultDiffers, keyspace: s.keyspace.Name, shard: s.number, peer: peer})
	}
	return lasting, occurred
}
