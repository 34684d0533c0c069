package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// errHistoryLost ends an opening of the store, so that the next one saves its replicas.
var errHistoryLost = errors.New("the cluster has lost changes that the store has acted on")

// historyGuard notices when the cluster has lost changes that the store has acted on, and saves the replicas.
type historyGuard struct {
	e        *engine
	lostLogs func() map[string]uint64 // see [Config.LostLogs]
}

func newHistoryGuard(e *engine, lostLogs func() map[string]uint64) *historyGuard {
	if lostLogs == nil {
		lostLogs = func() map[string]uint64 { return nil }
	}
	return &historyGuard{e: e, lostLogs: lostLogs}
}

// checkHistory has an engine leave a part of the cluster's history that it has acted on, and that the cluster has lost. It runs
// before the engine sees a row or responds to anybody. See ADR 117.
func (s *Store) checkHistory(ctx context.Context, e *engine) error {
	st := e.cluster.State()
	own, has := st.Stores.Get(e.self.Store)
	if !has || own.Opened != e.self.Opened {
		return errReplaced
	}

	losses := e.history.lostLogs()
	if e.lineage.isAffectedBy(losses) || e.history.isAheadOf(own.Since) {
		if err := e.history.leave(ctx, st, own.Since, e.lineage.sharedRevision(losses), s.saved); err != nil {
			return err
		}
	}

	e.lineage.noteHandled(e.writer, losses)
	return nil
}

// noticeLosses returns errHistoryLost if the node has given up entries that the engine has acted on since it was opened.
func (g *historyGuard) noticeLosses() error {
	losses := g.lostLogs()
	if g.e.lineage.isAffectedBy(losses) {
		return errHistoryLost
	}

	g.e.lineage.noteHandled(g.e.writer, losses)
	return nil
}

// leave saves the replicas, and then keeps only those that are in sync. attached is the revision at which the store
// was attached, shared is one that both histories have, and saved has the replicas that an earlier attempt has saved.
func (g *historyGuard) leave(ctx context.Context, st *fsm.State, attached, shared uint64, saved map[replica.ID]bool) error {
	fates := map[replica.ID]fate{}
	unsaved := int64(0)
	g.e.each(func(s *shard) {
		fates[s.id] = g.fateOf(st, s)
		if fates[s.id].isSaved && !saved[s.id] {
			_, bytes := s.size()
			unsaved += int64(bytes)
		}
	})
	if err := g.e.space.checkSpaceToSave(unsaved); err != nil {
		return fmt.Errorf("%w, and %w", errHistoryLost, err)
	}

	for id, f := range fates {
		if f.isSaved && !saved[id] {
			if err := g.saveLost(ctx, f.keyspace, g.e.shard(id), firstUnsharedEpoch(st, id, shared)); err != nil {
				return fmt.Errorf("%w, and shard %d of keyspace %s cannot be saved: %w", errHistoryLost, id.Shard, f.keyspace, err)
			}
			saved[id] = true
		}
	}
	if len(saved) > 0 {
		g.e.log.Warn("the cluster has lost changes that this store has acted on; the keys of its replicas were saved to files", "count", len(saved))
	}
	clear(saved)

	g.e.forget(func(id replica.ID) bool { return fates[id].isDropped })
	for id, f := range fates {
		if s := g.e.shard(id); s != nil && s.multi == nil && f.isSaved {
			if err := g.rebase(ctx, s, attached); err != nil {
				return err
			}
		}
	}
	return nil
}

// rebase writes each piece to the disk before it loads the next, because the shards may be larger than the memory. Nothing
// else uses the replica or the writer yet.
func (g *historyGuard) rebase(ctx context.Context, s *shard, attached uint64) error {
	return s.Items().Rebase(attached, func(piece []item) error {
		if g.e.writer.unwritten() >= recordBytes {
			if _, err := g.e.writer.write(g.e.synced, func(time.Duration) {}); err != nil {
				return err
			}
		}
		return g.e.values.Load(ctx, s.loggedID(), piece)
	})
}

// isAheadOf reports whether the disk has a keyspace or an epoch from a revision that the cluster has only just reached. That
// proves a loss even if this node's Raft log has not noticed one.
func (g *historyGuard) isAheadOf(revision uint64) (isAhead bool) {
	g.e.each(func(s *shard) {
		_, high := s.has()
		isAhead = isAhead || s.Reaches(revision) || (high != 0 && s.id.Keyspace >= revision)
	})
	return isAhead
}

// fate is what becomes of a replica from a lost history.
type fate struct {
	keyspace           string // names the file
	isSaved, isDropped bool
}

// fateOf decides about a replica, whose lock the caller has. The replicas of a multi keyspace merge their writes, so they stay.
func (g *historyGuard) fateOf(st *fsm.State, s *shard) fate {
	k := keyspaceWithID(st, s.id.Keyspace)
	origin, isKnown := g.e.lineage.originOf(s.id.Keyspace)
	if k != nil && isKnown && !origin.Created.Equal(k.CreatedAt) {
		k = nil // another keyspace has got the ID
	}

	_, high := s.has()
	f := fate{keyspace: origin.Name, isSaved: high != 0}
	switch {
	case k != nil:
		f.keyspace = k.Name
	case !isKnown:
		f.keyspace = fmt.Sprint("unknown-", s.id.Keyspace)
	}

	switch {
	case k == nil:
		f.isDropped = !st.MayBeLost(s.id.Keyspace)
	case st.NeedsRecovery(k.Name): // the recovery chooses among all copies
	case s.multi != nil:
		f.isSaved = f.isSaved && !g.isInSync(st, k, s.id)
	default:
		f.isDropped = !g.isInSync(st, k, s.id)
	}
	return f
}

// isInSync reports whether a state has this store in sync for a shard, or for any of the parts into which it was split.
func (g *historyGuard) isInSync(st *fsm.State, k *fsm.Keyspace, id replica.ID) bool {
	first, parts := id.In(k)
	if shard, isCurrent := id.NumberIn(k); isCurrent {
		first, parts = shard, 1
	} else if id.Generation != k.Generation {
		return false
	}

	for shard := first; shard < first+parts; shard++ {
		if row, _ := st.ReplicasAt(k.Name, shard); slices.Contains(row.InSync, g.e.number) {
			return true
		}
	}
	return false
}

// firstUnsharedEpoch returns the first epoch in which a shard may have been written since the histories parted. That can be an
// old one: a leader that was cut off never learned that the lost history had replaced it.
func firstUnsharedEpoch(st *fsm.State, id replica.ID, shared uint64) uint64 {
	k := keyspaceWithID(st, id.Keyspace)
	if k == nil {
		return shared + 1
	}

	shard, isCurrent := id.NumberIn(k)
	row, _ := st.ReplicasAt(k.Name, shard)
	if isCurrent && row.Leader != 0 {
		return min(shared+1, row.Epoch)
	}
	return shared + 1
}

// saveLost writes the newest entries of a replica to a file. Nothing else uses the replica yet.
func (g *historyGuard) saveLost(ctx context.Context, keyspace string, s *shard, unsharedEpoch uint64) error {
	if g.e.setAside == nil {
		return nil
	}

	frozen := s.FreezeAll()
	origin := frozen.Origin()
	origin.SharedBelow = uint64(replica.FirstNumber(unsharedEpoch))
	if s.multi != nil { // its numbers are times, which mean the same in all histories
		origin = aside.Origin{SharedBelow: aside.AllShared}
	}

	known, _ := g.e.lineage.originOf(s.id.Keyspace)
	origin.Keyspace, origin.KeyspaceID, origin.Created = keyspace, s.id.Keyspace, known.Created
	origin.Shard, origin.Place = s.id.Shard, s.id.Place()
	origin.History = aside.LostHistory
	if s.multi != nil {
		return g.e.setAside(origin, func(yield func(*Entry) bool) { s.multi.Scan("", yield) })
	}

	table := g.e.freeze(s, frozen)
	defer table.release()
	return table.save(ctx, origin)
}
