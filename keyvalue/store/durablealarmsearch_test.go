package store_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// reshardingStore has the same alarm in several shards. Each finds it once, and ringing it takes a minute.
type reshardingStore struct {
	scheduler.Store
	agenda *scheduler.Agenda
	// searches counts them by the shard's number.
	searches [3]atomic.Int64
}

func (s *reshardingStore) Agenda() *scheduler.Agenda { return s.agenda }

func (s *reshardingStore) FindDue(id replica.ID, from entries.Position, _ int) scheduler.Found {
	if s.searches[id.Shard].Add(1) > 1 {
		return scheduler.Found{}
	}
	return scheduler.Found{Due: []entries.Due{{Key: "42", To: "42", Position: from}}}
}

func (*reshardingStore) Ring(context.Context, scheduler.Target) (durablekeys.Alarm, error) {
	<-time.After(time.Minute)
	return durablekeys.Alarm{}, nil
}

// At the end of a reshard, a search of the old shard may follow one of the new shard.
func TestEachShardWhoseSearchHasPassedABusyAlarmIsSearchedAgain(t *testing.T) {
	withBells(t, []*storetest.Disk{{}}, func(t *testing.T, b *bells) {
		s := &reshardingStore{agenda: scheduler.NewAgenda()}
		d := newScheduler(b.Nodes()["n1"], "n1", s, b)
		go d.Run(t.Context())

		for shard := range len(s.searches) { // the first search begins the delivery, and the others pass it
			s.agenda.Note("lots", replica.ID{Shard: shard}, entries.FirstAlarm)
			pass(time.Second)
		}

		pass(time.Minute)
		if first, second := s.searches[1].Load(), s.searches[2].Load(); first != 2 || second != 2 {
			t.Errorf("the shards have had %d and %d searches", first, second)
		}
	})
}
