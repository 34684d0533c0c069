package store

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// maxResident is the length of the longest value that always stays in memory. A spot would save little, and cost a read.
const maxResident = 256

// durableHook implements [hook]. It outlasts the openings of its store.
type durableHook struct{ agenda *scheduler.Agenda }

func newDurableHook() durableHook { return durableHook{agenda: scheduler.NewAgenda()} }

func (durableHook) decode(raw []byte) (hookedRequest, error) { return entries.DecodeRequest(raw) }

func (h durableHook) begin(ctx context.Context, e *engine, s *shard, b *begun) {
	durableServer{e, h.agenda}.begin(ctx, s, b)
}

func (h durableHook) apply(e *engine, s *shard, b *begun, onlyReads bool) {
	durableServer{e, h.agenda}.apply(s, b, onlyReads)
}

// see has a shard searched for scheduled work if this store leads it. A search before then finds nothing.
func (h durableHook) see(s *shard) {
	if s.Leads() && s.keyspace.IsDurable() && !s.isStaged() {
		h.agenda.Note(s.keyspace.Durable, s.id, scheduler.Everything)
	}
}

func (h durableHook) forget(isGone func(replica.ID) bool) { h.agenda.Forget(isGone) }

// wake lets the scheduler look whether a group accepts its alarms and messages again.
func (h durableHook) wake() { h.agenda.Wake() }

func (durableHook) staysOnDisk(name string, length int) bool {
	return length > maxResident && entries.MayStayOnDisk(name)
}

func (durableHook) needsInMemory(name string) bool { return entries.NeedsMemory(name) }

func (durableHook) keyOf(name string) string {
	if key, _ := entries.RoleOf(name); entries.MayStayOnDisk(name) && key != "" {
		return key
	}
	return name
}

func (durableHook) currentNames(get func(name string) string) currentNames {
	return &entries.Current{Get: get}
}

func (durableHook) searchOrphans() orphanSearch { return entries.NewOrphans() }

func (durableHook) memoryHint(k *fsm.Keyspace) string { return durablekeys.MemoryHint(k) }
