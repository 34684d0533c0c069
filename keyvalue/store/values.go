package store

import (
	"context"

	"github.com/pacelinehq/paceline/sharding/logged"
)

// Large values of durable keys stay in the log, and a shard has only their spots (ADR 137). This file says which values
// those are, and has the two ways to read a shard: [engine.withValues] for requests, and [engine.read] for all other work.

// item is an entry whose value may be in the log alone.
type item = logged.Item

// Keeps implements [replica.Journal].
func (s *shard) Keeps(name string, length int) bool {
	if s.w.keepsEveryValue {
		return length > 0 && !s.hook.needsInMemory(name)
	}
	return s.hook.staysOnDisk(name, length) && s.mayKeepValues()
}

// mayKeepValues reports whether the shard may have durable keys. A replay does not know its keyspace yet, and the target of
// a reshard is not marked as durable. The cleaner loads the values of those that turn out to be ordinary.
func (s *shard) mayKeepValues() bool {
	return s.keyspace == nil || s.keyspace.IsDurable() || s.isStaged()
}

// notePosition is the end of a shard's last note.
type notePosition struct {
	record uint64
	length int
}

// LastRecord implements [replica.Journal].
func (s *shard) LastRecord() (record uint64, length int) { return s.lastNote.record, s.lastNote.length }

func (s *shard) loggedID() logged.Shard {
	return logged.Shard{Keyspace: s.id.Keyspace, Place: s.id.Place()}
}

// withValues runs a request until it has lacked no value. run must end in [engine.carryOut], if it gets as far.
func (e *engine) withValues(ctx context.Context, b *begun, run func()) {
	r := b.request
	defer func() { r.loads = nil }()

	for run(); !r.loads.IsComplete(); run() {
		*b = begun{request: r}
		if err := r.loads.Load(ctx); err != nil {
			b.reply = reply{err: explain(err)}
			return
		}
	}
}

// read calls run with the shard's lock, until that has lacked no value. A run that lacks one must change nothing.
func (e *engine) read(ctx context.Context, s *shard, run func(*logged.Reads)) error {
	reads := e.values.Begin(s.loggedID())
	for {
		s.mu.Lock()
		run(reads)
		s.mu.Unlock()

		if reads.IsComplete() {
			return nil
		}
		if err := reads.Load(ctx); err != nil {
			return err
		}
	}
}
