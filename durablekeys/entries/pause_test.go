package entries_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

func TestAPauseHoldsAnAlarmOfTheStorageProtocol(t *testing.T) {
	s, ring := newShard(t), entries.Request{Op: entries.Ring}
	s.must("a", entries.Request{Op: entries.Write, Change: durablekeys.Change{Alarm: &durablekeys.AlarmChange{}}})
	id := s.must("a", ring).Alarm.ID

	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Pause})
	s.want(durablekeys.Moved, "a", entries.Request{Op: entries.Read, Alarm: id})
	s.must("a", readAll)
	if _, err := s.repair(durablekeys.Repair{Key: "a", Action: durablekeys.RingAlarm}); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("an operator's ring has got %v", err)
	}

	for range 3 {
		s.wait(time.Minute)
		if a := s.must("a", ring).Alarm; a.ID != 0 || !s.result.IsUpkeep || len(s.result.Scheduled) != 1 {
			t.Fatalf("the alarm is %+v, and the result %+v", a, s.result)
		}
	}

	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Resume})
	s.wait(durablekeys.PauseCheck)
	if a := s.must("a", ring).Alarm; a.ID != id || a.Failures != 0 {
		t.Errorf("the resumed alarm is %+v", a)
	}
}
