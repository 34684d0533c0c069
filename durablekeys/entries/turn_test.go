package entries_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// wait lets time pass, and removes what has expired.
func (s *shard) wait(d time.Duration) {
	s.now = s.now.Add(d)
	for name, expires := range s.expiries {
		if expires%replica.KeptFrom <= s.now.UnixMilli() { // the shard is always served
			s.entries[name] = nil
			delete(s.expiries, name)
		}
	}
}

// take runs a turn unless it has taken effect, and returns its response.
func (s *shard) take(t entries.Turn, e entries.Effects, response string) (string, error) {
	s.t.Helper()
	s.written = nil
	v, err := t.Begin(s, s.now)
	if len(s.written) > 0 && !v.IsDone {
		s.t.Fatalf("the beginning of a turn has written %.40q", s.written)
	}
	if err != nil || v.IsDone {
		return v.Response, err
	}

	s.result, err = t.Commit(s, v.Version, &e, []byte(response), s.now)
	slot := sharding.Slot(entries.HeadName(t.Key))
	for _, name := range s.written {
		if sharding.Slot(name) != slot || len(name) > fsm.MaxKey {
			s.t.Fatalf("the entry %.40q, of %d bytes, cannot stay with its key", name, len(name))
		}
	}
	return response, err
}

func (s *shard) mustTake(t entries.Turn, e entries.Effects) {
	s.t.Helper()
	if _, err := s.take(t, e, ""); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shard) view(key string) entries.View {
	s.t.Helper()
	v, err := (&entries.Turn{Key: key}).Begin(s, s.now)
	if err != nil {
		s.t.Fatal(err)
	}
	return v
}

// sets gives each name the same JSON, or deletes it for "".
func sets(json string, names ...string) (e entries.Effects) {
	for _, name := range names {
		v := durablekeys.Value{Name: name}
		if json != "" {
			v.JSON = []byte(json)
		}
		e.Values = append(e.Values, v)
	}
	return e
}

func valueNames(prefix string, count int) (names []string) {
	for n := range count {
		names = append(names, fmt.Sprintf("%s%05d", prefix, n))
	}
	return names
}

func TestAReceiptLastsAsLongAsACopyOfItsRequestMayBegin(t *testing.T) {
	const keep = 10 * time.Minute
	s := newShard(t)
	began := s.now
	byKey := func(fingerprint string) entries.Receipt {
		return entries.Receipt{Name: "c", Fingerprint: fingerprint, Keep: keep}
	}
	byNumber := func(n uint64, keep time.Duration) entries.Receipt {
		return entries.Receipt{Name: "p", Number: n, Keep: keep}
	}

	for n, step := range []struct {
		after   time.Duration
		receipt entries.Receipt
		startBy time.Duration
		want    string // the step whose response it gets, or the kind of its error
	}{
		{0, byKey("x"), keep, "0"},
		{0, byKey("y"), keep, string(fsm.KeyReused)},
		{0, byNumber(2, keep), keep, "2"},
		{0, byNumber(2, keep), keep, "2"},
		{0, byNumber(3, time.Second), keep, "4"},
		{keep, byNumber(2, keep), keep, string(fsm.UnknownOutcome)}, // the shorter receipt has not replaced its expiry
		{entries.ClockMargin - time.Millisecond, byKey("y"), keep, string(fsm.KeyReused)},
		{0, byNumber(3, keep), keep, "4"},
		{time.Millisecond, byKey("x"), keep, string(fsm.Unavailable)}, // neither of these two has extended its receipt
		{0, byNumber(2, keep), keep, string(fsm.Unavailable)},
		{0, byKey("y"), time.Hour, "10"},
	} {
		s.wait(step.after)
		padding := strings.Repeat(" ", 200)
		got, err := s.take(entries.Turn{Key: "a", Cause: &step.receipt, StartBy: began.Add(step.startBy)}, entries.Effects{}, fmt.Sprint(padding, n))
		if err != nil {
			got = padding + string(fsm.KindOf(err))
		}
		if got != padding+step.want {
			t.Errorf("step %d: got %q, want %q", n, strings.TrimSpace(got), step.want)
		}
	}
}

func TestARepeatExtendsItsReceiptOnceTheMarginIsUsedUp(t *testing.T) {
	const keep = 10 * time.Minute
	s := newShard(t)
	first := entries.Receipt{Name: entries.ClientReceipt, Fingerprint: "x", Keep: keep}
	second := entries.Receipt{Name: entries.ClientReceipt, Fingerprint: "y", OtherFingerprint: "x", Keep: keep}

	for n, step := range []struct {
		after   time.Duration
		receipt entries.Receipt
		want    string // the step whose response it gets
		writes  bool
	}{
		{0, first, "0", true},
		{entries.ClockMargin, first, "0", false},
		{time.Millisecond, second, "0", true},
		{keep + entries.ClockMargin - time.Millisecond, first, "0", true}, // the receipt has kept its fingerprint
		{keep + entries.ClockMargin, first, "4", true},
	} {
		s.wait(step.after)
		got, err := s.take(entries.Turn{Key: "a", Cause: &step.receipt}, entries.Effects{}, fmt.Sprint(n))
		if got != step.want || err != nil || (len(s.written) > 0) != step.writes {
			t.Errorf("step %d has got %q, and written %q: %v", n, got, s.written, err)
		}
	}
}

func TestWhatMayHappenBetweenATurnsSteps(t *testing.T) {
	neighbour := modelKeys()[5] // which has the floor of "a"
	write := func(key string, e entries.Effects) func(*shard) {
		return func(s *shard) { s.mustTake(entries.Turn{Key: key}, e) }
	}
	ring := func(s *shard) { s.must("a", entries.Request{Op: entries.Ring}) }
	withAlarm := entries.Effects{Alarm: &durablekeys.AlarmChange{}}

	for name, c := range map[string]struct {
		before  entries.Effects
		between []func(*shard)
		want    fsm.Kind
	}{
		"a write":                {sets("1", "x"), []func(*shard){write("a", sets("2", "x"))}, fsm.StaleRevision},
		"a first write":          {sets("", "x"), []func(*shard){write("a", sets("2", "x"))}, fsm.StaleRevision},
		"a last deletion":        {sets("1", "x"), []func(*shard){write("a", sets("", "x"))}, fsm.StaleRevision},
		"a rising floor":         {entries.Effects{}, []func(*shard){write(neighbour, sets("", "x"))}, ""},
		"a ringing":              {withAlarm, []func(*shard){ring}, ""},
		"a ringing, and a write": {withAlarm, []func(*shard){ring, write("a", sets("2", "x"))}, fsm.StaleRevision},
	} {
		s, turn := newShard(t), entries.Turn{Key: "a"}
		s.mustTake(turn, c.before)
		seen := s.view("a").Version
		for _, step := range c.between {
			step(s)
		}

		if _, err := turn.Commit(s, seen, new(sets("3", "x")), nil, s.now); fsm.KindOf(err) != c.want {
			t.Errorf("after %s: %v", name, err)
		}
	}
}

func TestOnlyItsOwnTurnClearsARingingAlarm(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Alarm: &durablekeys.AlarmChange{}})
	own := entries.Turn{Key: "a", Cause: entries.RingingAlarm(s.must("a", entries.Request{Op: entries.Ring}).Alarm.ID)}

	at := s.view("a").Alarm
	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Alarm: &durablekeys.AlarmChange{At: at}})
	if !at.Equal(s.now) {
		t.Errorf("another turn sees the alarm at %v", at)
	}

	s.mustTake(own, entries.Effects{})
	if _, err := s.take(own, entries.Effects{}, ""); fsm.KindOf(err) != durablekeys.Moved || !s.view("a").Alarm.IsZero() {
		t.Errorf("a second run ends with %v", err)
	}
}

func TestATurnCarriesAllValuesOutsideFoldersOrNone(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "a"}, sets("1", "/x", "f", "f.x", "f.x/1", "f/1", "f/2/3", "f0", "g/1", "h/"))
	s.mustTake(entries.Turn{Key: "a"}, sets("", "g/1"))
	s.mustTake(entries.Turn{Key: "ab"}, sets("1", "other"))
	if v := s.view("a"); fmt.Sprint(v.Values, v.Folders) != "[{f 1} {f.x 1} {f0 1}] [/ f.x/ f/ h/]" {
		t.Errorf("the turn has %v and %v", v.Values, v.Folders)
	}

	s.mustTake(entries.Turn{Key: "a"}, sets("1", valueNames("", durablekeys.MaxReadValues-7)...))
	if v := s.view("a"); v.IsTooLarge {
		t.Error("a key at the limit is too large")
	}
	s.mustTake(entries.Turn{Key: "a"}, sets("1", "z"))
	if v := s.view("a"); !v.IsTooLarge || v.Values != nil || v.Folders != nil {
		t.Errorf("beyond the limit, the turn has %d values", len(v.Values))
	}
}

// touches counts the entries that are read.
type touches struct {
	*shard
	read int
}

func (c *touches) Get(name string) (string, bool) {
	c.read++
	return c.shard.Get(name)
}

func (c *touches) Scan(from, prefix string, yield func(name, value string) bool) {
	c.shard.Scan(from, prefix, func(name, value string) bool {
		c.read++
		return yield(name, value)
	})
}

func TestATurnCostsTheSameHoweverLargeItsFolders(t *testing.T) {
	cost := func(values int) (read, written int) {
		s := &touches{shard: newShard(t)}
		turn := entries.Turn{Key: "a", Cause: &entries.Receipt{Name: "c"}}
		_, _ = turn.Commit(s, s.view("a").Version, new(sets("1", append(valueNames("items/", values), "a", "z")...)), nil, s.now)

		s.read, s.written, turn.Cause = 0, nil, &entries.Receipt{Name: "d"}
		v, _ := turn.Begin(s, s.now)
		page, err := turn.ReadPage(s, &v, durablekeys.Query{Prefix: "items/", After: "items/00020", Limit: 10})
		if err == nil {
			_, err = turn.Commit(s, v.Version, new(sets("1", "items/new")), nil, s.now)
		}
		if err != nil || len(v.Values) != 2 || len(page.Values) != 10 || !page.HasMore {
			t.Fatalf("with %d values, the turn has %+v: %v", values, v, err)
		}
		return s.read, len(s.written)
	}

	fewRead, fewWritten := cost(50)
	if read, written := cost(50_000); read != fewRead || written != fewWritten || written != 3 {
		t.Errorf("it reads %d entries and writes %d; with few values, %d and %d", read, written, fewRead, fewWritten)
	}
}

func TestAFullOutboxRefusesClientsFirst(t *testing.T) {
	s := newShard(t)
	large := durablekeys.Message{To: "b", JSON: make([]byte, durablekeys.MaxMessage)}
	perShare := durablekeys.MaxOutboxSize / durablekeys.MaxMessage

	waiting := 0
	for _, c := range []struct {
		isMessage      bool
		perTurn, until int
	}{{false, 1, perShare}, {true, 2, 2 * perShare}, {true, 1, 4 * perShare}} {
		var err error
		for ; err == nil && waiting < 5*perShare; waiting += c.perTurn {
			turn := entries.Turn{Key: "a", Cause: &entries.Receipt{Name: fmt.Sprint(waiting)}}
			if c.isMessage {
				turn = entries.Turn{Key: "a", Cause: entries.Message{ID: entries.MessageID(fmt.Sprint(waiting, c.perTurn))}}
			}
			_, err = s.take(turn, entries.Effects{Send: slices.Repeat([]durablekeys.Message{large}, c.perTurn)}, "")
		}

		waiting -= c.perTurn
		if waiting != c.until || fsm.KindOf(err) != fsm.Exhausted {
			t.Fatalf("%+v: %d messages are waiting: %v", c, waiting, err)
		}
	}

	many := entries.Effects{Send: slices.Repeat([]durablekeys.Message{{To: "a"}}, durablekeys.MaxOutbox+1)}
	if _, err := s.take(entries.Turn{Key: "b", Cause: &entries.Receipt{Name: "c"}}, many, ""); fsm.KindOf(err) != fsm.Exhausted {
		t.Errorf("too many small messages: %v", err)
	}
}
