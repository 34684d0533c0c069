package entries_test

import (
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

const someTurn = "000102030405060708090a0b0c0d0e0f"

var (
	someMessage = entries.Message{ID: someTurn}
	someProcess = entries.Process{Node: "n1", ID: "p"}
)

// takeAs runs a turn with an ID at feature level 17, and returns its effects with their IDs.
func (s *shard) takeAs(id, key string, cause entries.Cause, e entries.Effects) entries.Effects {
	s.t.Helper()
	e.Tasks, e.Send = slices.Clone(e.Tasks), slices.Clone(e.Send)
	turn := entries.Turn{Key: key, Cause: cause, Process: &someProcess}
	turn.AssignIDs(id, &e)
	s.mustTake(turn, e)
	return e
}

// request runs the turn of a new request on the key a.
func (s *shard) request(e entries.Effects) {
	s.t.Helper()
	s.takeAs(someTurn, "a", &entries.Receipt{Name: fmt.Sprint(rand.Uint64())}, e)
}

// repairAlarm repairs the key a at feature level 17.
func (s *shard) repairAlarm(action durablekeys.Action, at time.Time) {
	s.t.Helper()
	repair := &durablekeys.Repair{Key: "a", ID: fmt.Sprint(rand.Uint64()), Action: action, Alarm: at}
	r := &entries.Request{Op: entries.Repair, Repair: repair, StartBy: s.now}
	if _, err := entries.Apply(s, entries.HeadName("a"), r, s.now); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shard) alarmOf(key string) durablekeys.Alarm { return s.must(key, readAll).Alarm }

// restored returns a copy of the shard.
func (s *shard) restored() *shard {
	return &shard{t: s.t, entries: maps.Clone(s.entries), expiries: maps.Clone(s.expiries), now: s.now}
}

// firstDue returns the first task or result that is due.
func (s *shard) firstDue(index entries.Position) entries.TaskRef {
	s.t.Helper()
	due, _ := entries.FindDue(s, index, s.now, 1)
	if len(due) == 0 {
		s.t.Fatalf("nothing is due from %s on", index)
	}
	return entries.TaskRef{Key: due[0].Key, ID: due[0].Suffix, Run: due[0].Run}
}

func (s *shard) finishTask() {
	s.t.Helper()
	if _, err := s.firstDue(entries.FirstTask).Settle(s, &entries.TaskOutcome{Result: "1"}, someProcess, s.now); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shard) firstResult() *entries.Task {
	s.t.Helper()
	result, _, err := s.firstDue(entries.FirstResult).ReadResult(s, s.now)
	if err != nil {
		s.t.Fatal(err)
	}
	return result
}

// takeMessage runs the turn of the first message that is due.
func (s *shard) takeMessage(e entries.Effects) entries.Effects {
	s.t.Helper()
	b := s.firstBatch()
	e = s.takeAs(string(b.Messages[0].ID), b.To, b.Messages[0], e)
	if _, err := entries.SettleBatch(s, b, entries.BatchOutcome{Delivered: 1}, s.now); err != nil {
		s.t.Fatal(err)
	}
	return e
}

func (s *shard) takeAlarm(key string, e entries.Effects) entries.Effects {
	s.t.Helper()
	a := s.must(key, ring).Alarm
	return s.takeAs(a.TurnID, key, entries.RingingAlarm(a.ID), e)
}

func starts(tasks ...durablekeys.Task) entries.Effects { return entries.Effects{Tasks: tasks} }

func sends(messages ...durablekeys.Message) entries.Effects { return entries.Effects{Send: messages} }

func charge(json string) durablekeys.Task {
	return durablekeys.Task{Name: "charge", JSON: []byte(json)}
}

func alarmIn(delay time.Duration) entries.Effects {
	return entries.Effects{Alarm: &durablekeys.AlarmChange{Delay: delay}}
}

// The IDs were computed with Python's hashlib from the formula in ids.go.
func TestDerivedIDsAreFrozen(t *testing.T) {
	s := newShard(t)
	task := charge(`{"b": [1.0, 9007199254740993], "a": "\u00e9"}`)
	e := s.takeAs(someTurn, "a", someMessage, entries.Effects{
		Tasks: []durablekeys.Task{task, task}, Send: []durablekeys.Message{{Group: "billing", To: "b", JSON: []byte("7")}}, Alarm: &durablekeys.AlarmChange{},
	})

	got := []string{e.Tasks[0].ID, e.Tasks[1].ID, e.Send[0].ID, s.alarmOf("a").TurnID}
	want := []string{"db26d0599d3a27c5de739cda64353d03", "8606b1476b5350bab98d0c4f575e0cfe", "0ceaab09ae86e3e5655738d9bd53e43d", "1fa86a553a96cbf68f094ddd4bfb4ab2"}
	if !slices.Equal(got, want) {
		t.Errorf("the IDs are %q", got)
	}
}

func TestAChainKeepsItsIDsAfterARestore(t *testing.T) {
	runChain := func(s *shard) (ids []string) {
		first := s.takeAlarm("a", starts(charge("1")))
		s.finishTask()

		result := s.firstResult()
		timer := s.takeAs("result of "+result.ID, "a", result, sends(durablekeys.Message{To: "a", JSON: []byte("2"), At: s.now.Add(time.Hour)}))
		s.wait(time.Hour)
		message := s.takeMessage(sends(durablekeys.Message{To: "b", JSON: []byte("3")}))
		s.takeMessage(entries.Effects{Alarm: &durablekeys.AlarmChange{At: s.now.Add(time.Hour)}})
		s.wait(time.Hour)
		last := s.takeAlarm("b", starts(charge("1")))
		return []string{first.Tasks[0].ID, timer.Send[0].ID, message.Send[0].ID, last.Tasks[0].ID}
	}

	live := newShard(t)
	live.request(alarmIn(0))
	restored := live.restored()
	restored.wait(5 * time.Hour)
	restored.mustTake(entries.Turn{Key: "a"}, sets("1", "x"))
	restored.mustTake(entries.Turn{Key: "b"}, sets("1", "x"))

	before, after := runChain(live), runChain(restored)
	if !slices.Equal(before, after) || before[0] == before[3] {
		t.Errorf("the IDs were %q, and are %q after the restore", before, after)
	}
}

func TestWhatChangesAnID(t *testing.T) {
	lastID := func(turn string, e entries.Effects) string {
		e = newShard(t).takeAs(turn, "a", someMessage, e)
		if len(e.Tasks) > 0 {
			return e.Tasks[len(e.Tasks)-1].ID
		}
		return e.Send[len(e.Send)-1].ID
	}
	one := []byte("1")
	task, message := charge("1"), durablekeys.Message{To: "b", JSON: one}

	for name, c := range map[string]struct {
		a, b   entries.Effects
		isSame bool
	}{
		"white space":          {starts(charge(`[1,2]`)), starts(charge("[ 1,\n2 ]")), true},
		"escapes":              {starts(charge(`"é/"`)), starts(charge(`"\u00e9\/"`)), true},
		"the order of members": {starts(charge(`[{"a":1,"b":{"c":2,"d":3}}]`)), starts(charge(`[{"b":{"d":3,"c":2},"a":1}]`)), true},
		"timeout and attempts": {starts(task), starts(durablekeys.Task{Name: "charge", JSON: one, Timeout: time.Hour, Attempts: 9}), true},
		"a delay":              {sends(message), sends(durablekeys.Message{To: "b", JSON: one, Delay: time.Hour}), true},
		"an earlier task":      {starts(task), starts(charge("2"), task), true},
		"an earlier message":   {sends(message), sends(durablekeys.Message{To: "c", JSON: one}, message), true},

		"the name":              {starts(task), starts(durablekeys.Task{Name: "refund", JSON: one}), false},
		"the body":              {starts(task), starts(charge("2")), false},
		"the order of a list":   {starts(charge("[1,2]")), starts(charge("[2,1]")), false},
		"a large integer":       {starts(charge("9007199254740992")), starts(charge("9007199254740993")), false},
		"a duplicate name":      {starts(charge(`{"a":1,"a":2}`)), starts(charge(`{"a":1,"a":3}`)), false},
		"an unpaired surrogate": {starts(charge(`"\ud800"`)), starts(charge(`"\ud801"`)), false},
		"the end of the name":   {starts(durablekeys.Task{Name: "a1", JSON: []byte("2")}), starts(durablekeys.Task{Name: "a", JSON: []byte("12")}), false},
		"an equal task":         {starts(task), starts(task, task), false},
		"an equal message":      {sends(message), sends(message, message), false},
		"the message's body":    {sends(message), sends(durablekeys.Message{To: "b", JSON: []byte("2")}), false},
		"the receiver":          {sends(message), sends(durablekeys.Message{To: "c", JSON: one}), false},
		"the receiver's group":  {sends(message), sends(durablekeys.Message{Group: "billing", To: "b", JSON: one}), false},
		"a task, not a message": {sends(durablekeys.Message{JSON: one}), starts(durablekeys.Task{JSON: one}), false},
	} {
		if a, b := lastID(someTurn, c.a), lastID(someTurn, c.b); (a == b) != c.isSame {
			t.Errorf("%s: the IDs are %s and %s", name, a, b)
		}
	}

	if lastID(someTurn, starts(task)) == lastID("another", starts(task)) {
		t.Error("two turns give their tasks one ID")
	}
}

func TestOtherTurnsDrawRandomIDs(t *testing.T) {
	for _, cause := range []entries.Cause{&entries.Receipt{Name: "c"}, entries.FrameRef{}, &entries.Listener{}} {
		seen := map[string]bool{"": true}
		for range 2 {
			e := entries.Effects{Tasks: []durablekeys.Task{charge("1")}, Send: []durablekeys.Message{{To: "b"}}, Alarm: &durablekeys.AlarmChange{}}
			(&entries.Turn{Cause: cause}).AssignIDs(someTurn, &e)

			s := newShard(t)
			s.mustTake(entries.Turn{Key: "a", Process: &someProcess}, e)
			for _, id := range []string{s.firstDue(entries.FirstTask).ID, string(s.firstBatch().Messages[0].ID), s.alarmOf("a").TurnID} {
				if seen[id] {
					t.Errorf("%T: the ID %q is not new", cause, id)
				}
				seen[id] = true
			}
		}
	}
}

func TestAnAlarmKeepsItsTurnID(t *testing.T) {
	fail := func(o entries.Outcome) func(*shard) {
		return func(s *shard) {
			s.wait(time.Hour)
			o.ID, o.RetryIn = s.must("a", ring).Alarm.ID, time.Second
			s.must("a", entries.Request{Op: entries.Settle, Outcome: o})
		}
	}
	const same, another, none = "the same", "another", "none"

	for name, c := range map[string]struct {
		step func(*shard)
		want string
	}{
		"a failure": {fail(entries.Outcome{Status: 500}), same},
		"a crash":   {fail(entries.Outcome{Crashed: 7}), same},
		"a pause": {func(s *shard) {
			s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Pause})
			s.wait(time.Hour)
			s.must("a", ring)
		}, same},
		"a write of values":        {func(s *shard) { s.request(sets("1", "x")) }, same},
		"a node that is behind":    {func(s *shard) { s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.RingAlarm}) }, same},
		"a reply with its time":    {func(s *shard) { s.request(entries.Effects{Alarm: &durablekeys.AlarmChange{At: s.alarmOf("a").At}}) }, same},
		"ring-alarm":               {func(s *shard) { s.repairAlarm(durablekeys.RingAlarm, time.Time{}) }, same},
		"an import with its time":  {func(s *shard) { s.repairAlarm(durablekeys.Replace, s.alarmOf("a").At) }, same},
		"an import of a later one": {func(s *shard) { s.repairAlarm(durablekeys.Replace, s.now.Add(2*time.Hour)) }, another},
		"a move":                   {func(s *shard) { s.request(alarmIn(time.Minute)) }, another},
		"the storage protocol":     {func(s *shard) { s.must("a", setAlarm(1, durablekeys.AlarmChange{})) }, none},
	} {
		s := newShard(t)
		s.request(alarmIn(time.Hour))
		before := s.alarmOf("a").TurnID
		c.step(s)

		got, after := another, s.alarmOf("a")
		switch after.TurnID {
		case "":
			got = none
		case before:
			got = same
		}
		if got != c.want || after.ID == 0 {
			t.Errorf("after %s, the alarm %+v has %s ID, want %s", name, after, got, c.want)
		}
	}
}

// The ID of such an alarm's turn derives from its revision and its time.
func TestRingingAnOverdueAlarmWithoutATurnIDChangesNothing(t *testing.T) {
	s := newShard(t)
	before := s.must("a", setAlarm(0, durablekeys.AlarmChange{Delay: time.Hour})).Alarm
	early := s.restored()

	s.wait(2 * time.Hour)
	s.repairAlarm(durablekeys.RingAlarm, time.Time{})
	if after := s.alarmOf("a"); after != before {
		t.Errorf("the alarm %+v has become %+v", before, after)
	}

	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Pause})
	s.must("a", ring) // the pause postpones it
	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Resume})
	s.repairAlarm(durablekeys.RingAlarm, time.Time{})
	if after := s.must("a", ring).Alarm; after.ID != before.ID || after.TurnID != "" {
		t.Errorf("after a pause, the alarm %+v has become %+v", before, after)
	}

	early.repairAlarm(durablekeys.RingAlarm, time.Time{})
	if a := early.must("a", ring).Alarm; a.TurnID == "" {
		t.Errorf("an alarm that is rung early is %+v", a)
	}
}

// A message takes effect twice if only its sender is restored.
func TestARepeatedTurnJoinsItsStoredTask(t *testing.T) {
	for name, c := range map[string]struct {
		hasEnded bool
		cancel   []string
	}{"the task waits": {}, "its result waits": {hasEnded: true}, "the reply cancels its name": {cancel: []string{"charge"}}} {
		t.Run(name, func(t *testing.T) {
			s := newShard(t)
			reply := entries.Effects{Tasks: []durablekeys.Task{charge("1")}, Cancel: c.cancel}
			s.takeAs(someTurn, "a", someMessage, reply)
			if c.hasEnded {
				s.finishTask()
			}

			entries.Release(s, "a", []entries.MessageID{someMessage.ID}, s.now)
			s.wait(time.Hour)
			s.takeAs(someTurn, "a", someMessage, reply)
			if len(s.written) == 0 {
				t.Fatal("the message has not taken effect again")
			}
			if !c.hasEnded {
				s.finishTask()
			}

			result := s.firstResult()
			s.takeAs("result", "a", result, entries.Effects{})
			if left := s.names(); result.Result != "1" || len(left) != 1 || left[0][0] != 'i' {
				t.Errorf("the result is %+v, and has left %q", result.WaitingTask, left)
			}
		})
	}
}

func TestStoredFormatOfAHeadWithATurnID(t *testing.T) {
	const alarm = "0000000000000001" + "000001a3185c53e8" + "000001a3185c53e8" + "00000000" + "0000" + "00"
	const want = "03" + "0000000000000001" + "00000001" + "00000002" + alarm + "0000000000000000" + "00000000" + "00" + "1fa86a553a96cbf68f094ddd4bfb4ab2"

	s, name := newShard(t), entries.HeadName("a")
	s.takeAs(someTurn, "a", someMessage, entries.Effects{Values: sets("1", "x").Values, Alarm: &durablekeys.AlarmChange{Delay: time.Second}})
	head, _ := s.Get(name)
	if got := hex.EncodeToString([]byte(head)); got != want {
		t.Errorf("the head is %s", got)
	}

	for _, damaged := range []string{head[:17], head[:48], head[:61], head[:76], head + "0", "\x02" + head[1:]} {
		if got, err := entries.Summarize(name, []byte(damaged)); err == nil {
			t.Errorf("%x was read as %+v", damaged, got)
		}
	}

	s.wait(time.Second)
	s.takeAlarm("a", entries.Effects{})
	if head, _ := s.Get(name); len(head) != 17 || head[0] != 1 {
		t.Errorf("without its alarm, the head is %x", head)
	}
}
