package store

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// stagedWriter fills the new log of a salvage.
type stagedWriter struct {
	log    StagedLog
	record []byte // that is being filled; nil for none
}

// shortage is an attempt to write the new log that has run out of disk space.
type shortage struct {
	free int64 // before it
	at   time.Time
}

// stage writes the new log. After an error nothing is staged; that for a lack of space is [syscall.ENOSPC].
func (s *salvager) stage(ctx context.Context, p salvagePlan) error {
	log, err := s.cfg.Directory.Stage()
	if err != nil {
		return err
	}

	err = errors.Join(s.fillIfItMayFit(ctx, log, p), log.Close())
	if err != nil {
		return errors.Join(err, s.cfg.Directory.DiscardStaged())
	}
	return nil
}

// fillIfItMayFit does not fill the disk again and again, because the Raft log needs it too.
func (s *salvager) fillIfItMayFit(ctx context.Context, log StagedLog, p salvagePlan) error {
	free, err := log.Free()
	if err == nil && free < s.shortage.free+resumeMargin && time.Since(s.shortage.at) < repeatAdviceEvery {
		return syscall.ENOSPC
	}

	err = s.fill(ctx, &stagedWriter{log: log}, p)
	if errors.Is(err, syscall.ENOSPC) {
		s.shortage = shortage{free, time.Now()}
	}
	return err
}

func (s *salvager) fill(ctx context.Context, w *stagedWriter, p salvagePlan) error {
	if err := w.append(s.remains.firstRecords(s.cfg.Cluster.Now(), s.lostLogs(), p.loss)...); err != nil {
		return err
	}

	for _, shard := range p.shards {
		orphans, err := s.findOrphans(ctx, shard)
		if err != nil {
			return err
		}
		if err := w.writeShard(ctx, shard, orphans); err != nil {
			return err
		}
	}
	return w.endRecord()
}

// findOrphans returns the names of the entries that a lost write would have deleted, and that no later write could.
// It merges the shard once more for that, because an orphan may sort before the entry that exposes it.
func (s *salvager) findOrphans(ctx context.Context, shard plannedShard) (map[string]bool, error) {
	if !shard.isDurable || shard.chain.Verdict == replica.Whole {
		return nil, nil
	}

	search := s.hook.searchOrphans()
	err := shard.merge(ctx, nil, func(c replica.Change) error {
		for _, e := range c.Entries() {
			if !e.Deleted {
				search.Add(e.Key, e.Value)
			}
		}
		return nil
	})
	return search.Names(), err
}

// merge passes to note the changes that make a shard with a chain, without the entries whose names are omitted.
func (s plannedShard) merge(ctx context.Context, omitted map[string]bool, note func(replica.Change) error) error {
	read := func(source int, q replica.FragmentQuery) (replica.FragmentPage, error) {
		return s.sources[source].readFragment(ctx, q)
	}
	// The pages stay whole, because an empty one would end a tail early.
	return s.chain.Write(salvageLimits, read, func(c replica.Change) error { return note(c.Without(omitted)) })
}

// firstRecords returns what the new log says of its store. It is the same store, so it stays in its in-sync sets.
func (r *remains) firstRecords(now time.Time, losses map[string]uint64, accepted loss) [][]byte {
	self := identity{Store: r.store.ID, Opened: r.store.Opened, Inherited: r.self.Inherited, Unerased: now.UnixMilli()}
	for _, shard := range accepted.Shards {
		self.Lost = append(self.Lost, shard.ID)
	}

	records := [][]byte{self.record()}
	for keyspace, stored := range r.layouts.byKeyspace {
		records = append(records, layoutRecord{keyspace, stored}.encode())
	}

	lineage := r.lineage.known
	if from, isAffected := r.lostFrom(losses); isAffected && from > lineage.Index { // so that the store saves its replicas
		lineage.Index, lineage.Revision = from, 0
	}
	return append(records, lineage.encode())
}

func (w *stagedWriter) writeShard(ctx context.Context, shard plannedShard, omitted map[string]bool) error {
	if !shard.isMulti {
		return shard.merge(ctx, omitted, func(c replica.Change) error {
			return w.note(recordChanges, func(b []byte) []byte { return replica.AppendNote(b, shard.id, c) })
		})
	}

	var sources []multi.Source
	for _, source := range shard.sources {
		sources = append(sources, func(behind string) (multi.Page, error) { return source.readMulti(ctx, shard.id, behind) })
	}
	return multi.Merge(sources, salvageLimits, func(c multi.Change) error {
		return w.note(recordMulti, func(b []byte) []byte { return multi.AppendNote(b, shard.id, c) })
	})
}

// note adds a change to a record of a kind.
func (w *stagedWriter) note(kind byte, appendNote func([]byte) []byte) error {
	if w.record == nil || len(w.record) > recordBytes || w.record[0] != kind {
		if err := w.endRecord(); err != nil {
			return err
		}
		w.record = []byte{kind}
	}

	w.record = appendNote(w.record)
	return nil
}

func (w *stagedWriter) endRecord() error {
	record := w.record
	w.record = nil
	if record == nil {
		return nil
	}
	return w.append(record)
}

func (w *stagedWriter) append(records ...[]byte) error {
	if free, err := w.log.Free(); err == nil && free < minFreeDisk {
		return syscall.ENOSPC
	}
	return w.log.Append(records)
}
