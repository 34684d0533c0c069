package entries_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// model is what a key should have.
type model struct {
	key    string
	values map[string]string
	// alarm counts the key's alarms, and is 0 while it has none. due is the time of its next try.
	alarm, alarms int
	at, due       time.Time
	isRinging     bool

	revision uint64   // the last one that was read
	stale    []uint64 // those that a change has followed
	rung     []rung   // deliveries that may still end, however late
}

type rung struct {
	number int
	alarm  durablekeys.Alarm
}

// modelKeys has awkward keys, and three that share a floor.
func modelKeys() []string {
	keys := []string{"a", "a}", "a%7D", "{a}", "\xff"}
	for n := 0; len(keys) < 7; n++ {
		if key := fmt.Sprint(n); sharding.Slot(key) == sharding.Slot("a") {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestAgainstAModel(t *testing.T) {
	keys := modelKeys()
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s, random := newShard(t), rand.New(rand.NewPCG(seed, 0))
			var models []*model
			for _, key := range keys {
				models = append(models, &model{key: key, values: map[string]string{}})
			}

			steps := []func(*model, *shard, *rand.Rand){(*model).write, (*model).write, (*model).writeLate, (*model).ring, (*model).settle}
			for range 400 {
				s.now = s.now.Add(time.Duration(random.IntN(3)) * time.Millisecond)
				m := models[random.IntN(len(models))]
				m.check(s)
				steps[random.IntN(len(steps))](m, s, random)
				m.check(s)
				checkEntries(s, models)
			}
		})
	}
}

func (m *model) write(s *shard, random *rand.Rand) {
	r := write(m.revision)
	for _, name := range []string{"x", "}y"} {
		switch random.IntN(4) {
		case 0:
			v := value(name, 1+random.IntN(3))
			r.Change.Values = append(r.Change.Values, v)
			m.values[name] = string(v.JSON)
		case 1, 2:
			r.Change.Values = append(r.Change.Values, durablekeys.Value{Name: name})
			delete(m.values, name)
		}
	}

	switch at := s.now.Add(time.Duration(random.IntN(30)-5) * time.Millisecond); random.IntN(5) {
	case 0:
		r.Change.Alarm = &durablekeys.AlarmChange{Cancel: true}
		m.alarm = 0
	case 1:
		r.Change.Alarm = &durablekeys.AlarmChange{At: at}
		m.setAlarm(at)
	case 2:
		r.Change.Alarm = &durablekeys.AlarmChange{Delay: at.Sub(s.now)}
		m.setAlarm(at)
	}

	m.stale = append(m.stale, m.revision)
	if got := s.must(m.key, r); got.Revision != s.must(m.key, readAll).Revision {
		s.t.Fatalf("the write has returned revision %d, which the key does not have", got.Revision)
	}
}

func (m *model) setAlarm(at time.Time) {
	if m.alarm == 0 || m.isRinging || !m.at.Equal(at) {
		m.alarms++
		m.alarm, m.at, m.due, m.isRinging = m.alarms, at, at, false
	}
}

func (m *model) writeLate(s *shard, random *rand.Rand) {
	if len(m.stale) > 0 {
		s.want(fsm.StaleRevision, m.key, write(m.stale[random.IntN(len(m.stale))], value("late", 1)))
	}
}

func (m *model) isDue(now time.Time) bool { return m.alarm != 0 && !m.due.After(now) }

func (m *model) ring(s *shard, _ *rand.Rand) {
	alarm := s.must(m.key, ring).Alarm
	if (alarm.ID != 0) != m.isDue(s.now) {
		s.t.Fatalf("%+v has rung %+v at %v", m, alarm, s.now)
	}
	if alarm.ID == 0 {
		return
	}

	if !m.isRinging {
		m.stale = append(m.stale, m.revision)
	}
	m.isRinging = true
	m.rung = append(m.rung, rung{m.alarm, alarm})
}

func (m *model) settle(s *shard, random *rand.Rand) {
	if len(m.rung) == 0 {
		return
	}

	one := m.rung[max(0, len(m.rung)-1-random.IntN(3))]
	r := delivered(one.alarm)
	r.Outcome.RetryIn = time.Duration(random.IntN(2)) * 20 * time.Millisecond
	got := s.must(m.key, r).Alarm

	switch {
	case one.number != m.alarm:
	case r.Outcome.RetryIn == 0:
		m.alarm = 0
	case got.NextTry.Before(s.now.Add(r.Outcome.RetryIn)):
		s.t.Fatalf("%+v is retried too soon after %v", got, s.now)
	default:
		m.due = got.NextTry
	}
}

func (m *model) check(s *shard) {
	d := s.must(m.key, readAll)
	values, bytes := map[string]string{}, 0
	for _, v := range d.Values {
		values[v.Name] = string(v.JSON)
		bytes += len(v.Name) + len(v.JSON)
	}

	var alarm time.Time
	if m.alarm != 0 && !m.isRinging {
		alarm = m.at
	}
	isSame := maps.Equal(values, m.values) && d.State().Alarm.Equal(alarm) && (d.Alarm.ID != 0) == (m.alarm != 0)
	if !isSame || d.Count != len(values) || d.Bytes != bytes || d.Revision < m.revision || slices.Contains(m.stale, d.Revision) {
		s.t.Fatalf("the key has %+v, and the model %+v", d, m)
	}
	m.revision = d.Revision
}

// checkEntries checks that the search finds the due alarms, and that nothing is stored without need.
func checkEntries(s *shard, models []*model) {
	var want, got []string
	needed := 0
	for _, m := range models {
		if m.isDue(s.now) {
			want = append(want, m.key)
		}
		if m.alarm != 0 {
			needed++
		}
		if m.alarm != 0 || len(m.values) > 0 {
			needed += 1 + len(m.values)
		}
	}

	for from := entries.FirstAlarm; from != "" && !from.Time().After(s.now); {
		var due []entries.Due
		due, from = entries.FindDue(s, from, s.now, 2)
		for _, d := range due {
			got = append(got, d.Key)
		}
	}
	slices.Sort(want)
	slices.Sort(got)

	stored := slices.DeleteFunc(s.names(), func(name string) bool { return strings.HasPrefix(name, "f") })
	if !slices.Equal(got, want) || len(stored) != needed {
		s.t.Fatalf("%q are due, not %q; %d entries are needed, of %q", want, got, needed, stored)
	}
}
