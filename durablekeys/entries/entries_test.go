package entries_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/internal/testing/plainshard"
	"github.com/pacelinehq/paceline/sharding"
)

// shard is a stored shard in which deleted entries stay, as nil.
type shard struct {
	t        *testing.T
	entries  map[string]*string
	expiries map[string]int64
	now      time.Time
	offset   clockoffset.Offset
	written  []string // by the last request
	result   entries.Result
	isFull   bool
}

func newShard(t *testing.T) *shard {
	return &shard{t: t, entries: map[string]*string{}, expiries: map[string]int64{}, now: time.UnixMilli(1_800_000_000_000).UTC()}
}

func (s *shard) Get(name string) (string, bool) {
	if value := s.entries[name]; value != nil {
		return *value, true
	}
	return "", false
}

func (s *shard) ScanNames(from string, yield func(name string, isDeleted bool) bool) {
	for _, name := range slices.Sorted(maps.Keys(s.entries)) {
		if name >= from && !yield(name, s.entries[name] == nil) {
			return
		}
	}
}

func (s *shard) Scan(from, prefix string, yield func(name, value string) bool) {
	var names []string
	for name, value := range s.entries {
		if value != nil && name >= from && strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	for _, name := range names {
		if value := s.entries[name]; value != nil && !yield(name, *value) {
			return
		}
	}
}

func (s *shard) Put(name, value string) {
	s.entries[name] = &value
	s.written = append(s.written, name)
}

func (s *shard) PutUntil(name, value string, expires int64) {
	s.Put(name, value)
	s.expiries[name] = expires
}

func (s *shard) Delete(name string) {
	s.entries[name] = nil
	s.written = append(s.written, name)
}

func (s *shard) ClockOffset() clockoffset.Offset { return s.offset }

func (s *shard) ReceiptLimit() int { return 0 }

func (s *shard) IsFull() bool { return s.isFull }

func (s *shard) names() (live []string) {
	s.Scan("", "", func(name, _ string) bool {
		live = append(live, name)
		return true
	})
	return live
}

// do takes a request all the way that it goes between nodes, and checks what holds for every request.
func (s *shard) do(key string, r entries.Request) (durablekeys.Details, error) {
	s.t.Helper()
	if err := r.Check(); err != nil {
		return durablekeys.Details{}, err
	}
	received, err := entries.DecodeRequest(r.Append(nil))
	if err != nil {
		s.t.Fatal(err)
	}

	head := entries.HeadName(key)
	s.written = nil
	s.result, err = entries.Apply(s, head, received, s.now)
	if (err != nil || r.Reads()) && len(s.written) > 0 {
		s.t.Fatalf("a read or a refusal (%v) has written %.40q", err, s.written)
	}
	for _, name := range append(s.written, entries.BarrierName(head)) {
		if sharding.Slot(name) != sharding.Slot(head) || len(name) > fsm.MaxKey {
			s.t.Fatalf("the entry %.40q, of %d bytes, cannot stay with its key", name, len(name))
		}
	}

	if err != nil {
		return durablekeys.Details{}, err
	}
	return entries.DecodeResponse(key, s.result.Response)
}

func (s *shard) must(key string, r entries.Request) durablekeys.Details {
	s.t.Helper()
	d, err := s.do(key, r)
	if err != nil {
		s.t.Fatal(err)
	}
	return d
}

func (s *shard) want(kind fsm.Kind, key string, r entries.Request) {
	s.t.Helper()
	if _, err := s.do(key, r); fsm.KindOf(err) != kind {
		s.t.Errorf("got %v, want %s", err, kind)
	}
}

var (
	readAll = entries.Request{Op: entries.Read}
	ring    = entries.Request{Op: entries.Ring}
)

func write(revision uint64, values ...durablekeys.Value) entries.Request {
	return entries.Request{Op: entries.Write, Change: durablekeys.Change{Revision: revision, Values: values}}
}

func setAlarm(revision uint64, c durablekeys.AlarmChange) entries.Request {
	return entries.Request{Op: entries.Write, Change: durablekeys.Change{Revision: revision, Alarm: &c}}
}

func delivered(a durablekeys.Alarm) entries.Request {
	return entries.Request{Op: entries.Settle, Outcome: entries.Outcome{ID: a.ID}}
}

func value(name string, size int) durablekeys.Value {
	return durablekeys.Value{Name: name, JSON: []byte(strings.Repeat("1", size))}
}

func numbered(first, count, size int) (values []durablekeys.Value) {
	for n := range count {
		values = append(values, value(fmt.Sprintf("%06d", first+n), size))
	}
	return values
}

func namesOf(d durablekeys.Details) (names []string) {
	for _, v := range d.Values {
		names = append(names, v.Name)
	}
	return names
}

func TestStoredFormat(t *testing.T) {
	s := newShard(t)
	s.must("a{\xff", write(0, value("n", 2)))
	s.must("a{\xff", setAlarm(1, durablekeys.AlarmChange{Delay: time.Second}))
	s.must("123456789", write(0))

	got := map[string]string{}
	for _, name := range s.names() {
		got[name] = fmt.Sprintf("%x", *s.entries[name])
	}
	want := map[string]string{
		"k{a%7B%FF}":             "01" + "0000000000000002" + "00000001" + "00000003" + "0000000000000002" + "000001a3185c53e8" + "000001a3185c53e8" + "00000000" + "0000" + "00",
		"v{a%7B%FF}n":            "3131",
		"a01a3185c53e8{a%7B%FF}": "",
		"f{26349}":               "31",
	}
	if !maps.Equal(got, want) {
		t.Errorf("the entries are %q", got)
	}
}

func TestQueries(t *testing.T) {
	s := newShard(t)
	s.must("k", write(0, value("a", 1), value("b/1", 1), value("b/2", 1), value("b/3", 1), value("c", 1)))
	s.must("k}", write(0, value("b/9", 1)))

	for _, c := range []struct {
		query   durablekeys.Query
		want    string
		hasMore bool
	}{
		{durablekeys.Query{}, "a b/1 b/2 b/3 c", false},
		{durablekeys.Query{Names: []string{"c", "x", "a", "c"}}, "a c", false},
		{durablekeys.Query{Prefix: "b/"}, "b/1 b/2 b/3", false},
		{durablekeys.Query{Prefix: "b/", Limit: 2}, "b/1 b/2", true},
		{durablekeys.Query{Prefix: "b/", Limit: 3}, "b/1 b/2 b/3", false},
		{durablekeys.Query{Prefix: "b/", After: "b/2", Limit: 2}, "b/3", false},
		{durablekeys.Query{Prefix: "b/", After: "a"}, "b/1 b/2 b/3", false},
		{durablekeys.Query{Prefix: "b/", After: "c"}, "", false},
		{durablekeys.Query{Prefix: "a", After: "a"}, "", false},
		{durablekeys.Query{After: "b/15"}, "b/2 b/3 c", false},
	} {
		got := s.must("k", entries.Request{Op: entries.Read, Query: c.query})
		if strings.Join(namesOf(got), " ") != c.want || got.HasMore != c.hasMore {
			t.Errorf("%+v: got %q, more %v", c.query, namesOf(got), got.HasMore)
		}
	}
}

func TestLimitsOfARequest(t *testing.T) {
	longest := strings.Repeat("n", durablekeys.MaxName)
	query := func(q durablekeys.Query) entries.Request { return entries.Request{Op: entries.Read, Query: q} }

	for name, c := range map[string]struct {
		request entries.Request
		want    fsm.Kind
	}{
		"largest value":   {write(0, value(longest, durablekeys.MaxValue)), ""},
		"most values":     {write(0, numbered(0, durablekeys.MaxChanges, 1)...), ""},
		"latest alarm":    {setAlarm(0, durablekeys.AlarmChange{Delay: durablekeys.MaxDelay}), ""},
		"ancient alarm":   {setAlarm(0, durablekeys.AlarmChange{At: time.Date(1, 2, 3, 0, 0, 0, 0, time.UTC)}), ""},
		"large value":     {write(0, value("a", durablekeys.MaxValue+1)), fsm.TooLarge},
		"many values":     {write(0, numbered(0, durablekeys.MaxChanges+1, 1)...), fsm.TooLarge},
		"large write":     {write(0, numbered(0, 3, durablekeys.MaxValue)...), fsm.TooLarge},
		"long name":       {write(0, value(longest+"n", 1)), fsm.Invalid},
		"no name":         {write(0, value("", 1)), fsm.Invalid},
		"binary name":     {write(0, value("\xff", 1)), fsm.Invalid},
		"name twice":      {write(0, value("a", 1), durablekeys.Value{Name: "a"}), fsm.Invalid},
		"empty JSON":      {write(0, durablekeys.Value{Name: "a", JSON: []byte{}}), fsm.Invalid},
		"late alarm":      {setAlarm(0, durablekeys.AlarmChange{Delay: durablekeys.MaxDelay + time.Second}), fsm.Invalid},
		"distant alarm":   {setAlarm(0, durablekeys.AlarmChange{At: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}), fsm.Invalid},
		"negative limit":  {query(durablekeys.Query{Limit: -1}), fsm.Invalid},
		"long prefix":     {query(durablekeys.Query{Prefix: longest + "n"}), fsm.Invalid},
		"many names":      {query(durablekeys.Query{Names: slices.Repeat([]string{"a"}, durablekeys.MaxNames+1)}), fsm.TooLarge},
		"future revision": {write(1), fsm.StaleRevision},
	} {
		_, err := newShard(t).do(strings.Repeat("%", durablekeys.MaxKey), c.request)
		if (err == nil) != (c.want == "") || (err != nil && fsm.KindOf(err) != c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The server shortens a write that no read could return. If the old spellings stayed, the key would be unreadable.
func TestAShorterSpellingIsStored(t *testing.T) {
	const count, messages = 2000, 170
	spelled := func(letter string) []durablekeys.Value {
		values := numbered(0, count, 1)
		for k := range values {
			values[k].JSON = []byte(`"` + strings.Repeat(letter, messages) + `"`)
		}
		return values
	}

	s := newShard(t)
	s.must("k", write(0, spelled(`\u00e9`)...))
	s.must("k", write(1, append(spelled("é"), value("new", 100_000))...))
	if got := s.must("k", readAll); len(got.Values) != count+1 {
		t.Errorf("a read has %d values", len(got.Values))
	}
}

func TestLimitsOfAKey(t *testing.T) {
	for name, c := range map[string]struct{ writes, count, size, page int }{
		"count": {durablekeys.MaxValues / 1000, 1000, 1, durablekeys.MaxReadValues},
		"size":  {durablekeys.MaxSize / durablekeys.MaxValue, 1, durablekeys.MaxValue - 6, 2},
	} {
		s := newShard(t)
		for n := range c.writes {
			s.must("k", write(uint64(n), numbered(n*c.count, c.count, c.size)...))
		}

		full := uint64(c.writes)
		s.want(fsm.TooLarge, "k", write(full, value("x", 1)))
		s.want(fsm.TooLarge, "k", readAll)
		page := s.must("k", entries.Request{Op: entries.Read, Query: durablekeys.Query{Limit: durablekeys.MaxValues}})
		if len(page.Values) != c.page || !page.HasMore {
			t.Errorf("%s: a page has %d values", name, len(page.Values))
		}
		s.must("k", write(full, value("x", 1), durablekeys.Value{Name: "000000"}))
	}
}

func TestLateWriteIsRefusedAfterTheKeyWasEmptied(t *testing.T) {
	s := newShard(t)
	s.must("k", write(0, value("a", 1)))
	s.must("k", write(1, durablekeys.Value{Name: "a"}))
	s.want(fsm.StaleRevision, "k", write(0, value("late", 1)))

	s.must("k", write(2, durablekeys.Value{Name: "late"})) // it deletes nothing, and yet must stop the write of that value
	s.want(fsm.StaleRevision, "k", write(2, value("late", 1)))
	if left := s.names(); len(left) != 1 || left[0][0] != 'f' {
		t.Errorf("the empty key has left %q", left)
	}
}

// A queue sets an alarm unless there is one. It must not count on an alarm whose handler may have run already.
func TestRingingAlarmIsNotReliedOn(t *testing.T) {
	s := newShard(t)
	seen := s.must("k", setAlarm(0, durablekeys.AlarmChange{}))
	rung := s.must("k", ring).Alarm
	s.want(fsm.StaleRevision, "k", write(seen.Revision, value("job", 1)))

	state := s.must("k", readAll).State()
	if !state.Alarm.IsZero() {
		t.Errorf("the program sees the ringing alarm: %v", state.Alarm)
	}

	s.must("k", setAlarm(state.Revision, durablekeys.AlarmChange{At: rung.At}))
	if len(s.result.Scheduled) == 0 {
		t.Error("the new alarm, at the position of the old one, is not announced")
	}
	s.must("k", delivered(rung))
	if s.must("k", readAll).State().Alarm.IsZero() {
		t.Error("the delivery has cleared a newer alarm")
	}
}

func TestAlarmsPathWorksOnlyWhileItRings(t *testing.T) {
	s := newShard(t)
	alarm := s.must("k", setAlarm(0, durablekeys.AlarmChange{})).Alarm
	handler := entries.Request{Op: entries.Read, Alarm: alarm.ID}
	s.want(durablekeys.Moved, "k", handler)

	s.must("k", ring)
	revision := s.must("k", handler).Revision
	s.must("k", setAlarm(revision, durablekeys.AlarmChange{}))
	s.must("k", ring)
	s.want(durablekeys.Moved, "k", handler)
}

func TestAlarmIsRoundedUp(t *testing.T) {
	s := newShard(t)
	s.must("k", setAlarm(0, durablekeys.AlarmChange{Delay: 1500 * time.Microsecond}))
	s.now = s.now.Add(1400 * time.Microsecond)
	if got := s.must("k", ring).Alarm; got.ID != 0 {
		t.Errorf("%+v has rung at %v", got, s.now)
	}
}

func TestSearchIsBoundedByDeletions(t *testing.T) {
	s := newShard(t)
	for n := range uint64(3000) {
		s.must("k", setAlarm(n, durablekeys.AlarmChange{Delay: time.Duration(n) * time.Millisecond}))
	}

	searches := 0
	var found []entries.Due
	for from := entries.FirstAlarm; from != "" && searches < 10; searches++ {
		var due []entries.Due
		due, from = entries.FindDue(s, from, s.now.Add(time.Hour), 10)
		found = append(found, due...)
	}
	if searches != 3 || len(found) != 1 {
		t.Errorf("%d searches have found %v", searches, found)
	}
}

func TestCutRequestsAreRefused(t *testing.T) {
	for _, r := range []entries.Request{
		{Op: entries.Read, Instance: "i", Query: durablekeys.Query{Names: []string{"a"}}},
		write(7, value("a", 3)), setAlarm(7, durablekeys.AlarmChange{At: time.Unix(9, 9)}), delivered(durablekeys.Alarm{ID: 3}),
	} {
		whole := r.Append(nil)
		for size := range whole {
			if got, err := entries.DecodeRequest(whole[:size]); err == nil {
				t.Errorf("%x was read as %+v", whole[:size], got)
			}
		}
	}
}

func (s *shard) Compare(name string, value []byte) (int, bool, bool) {
	return plainshard.Compare(s, name, value)
}

func (s *shard) ScanBackward(before, prefix string, yield func(string, entries.LazyValue) bool) {
	plainshard.ScanBackward(s, before, prefix, yield)
}

func (s *shard) ScanLazily(from, prefix string, yield func(string, entries.LazyValue) bool) {
	plainshard.ScanLazily(s, s.expiries, from, prefix, yield)
}
