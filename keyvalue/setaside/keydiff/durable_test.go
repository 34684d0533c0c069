package keydiff_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/internal/testing/plainshard"
	"github.com/pacelinehq/paceline/keyvalue/setaside/keydiff"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// shard numbers the entries of durable keys, and forgets deletions at once.
type shard struct {
	t         *testing.T
	entries   map[string]*replica.Entry
	revisions map[string]uint64
	last      replica.Number
}

func (s *shard) Get(name string) (string, bool) {
	if e := s.entries[name]; e != nil {
		return e.Value, true
	}
	return "", false
}

func (s *shard) Scan(string, string, func(name, value string) bool) {}

func (s *shard) Put(name, text string) {
	s.last++
	s.entries[name] = value(name, text, s.last)
}

func (s *shard) ClockOffset() clockoffset.Offset { return clockoffset.Offset{} }

func (s *shard) ReceiptLimit() int { return 0 }

func (s *shard) IsFull() bool { return false }

func (s *shard) PutUntil(name, text string, _ int64) { s.Put(name, text) }

func (s *shard) Delete(name string) {
	s.last++
	delete(s.entries, name)
}

func (s *shard) fork(epoch uint64) *shard {
	return &shard{s.t, maps.Clone(s.entries), maps.Clone(s.revisions), at(epoch, 0)}
}

func (s *shard) list() list { return slices.Collect(maps.Values(s.entries)) }

// write takes values of the form NAME=JSON. Without JSON, it deletes one.
func (s *shard) write(key string, alarm *durablekeys.AlarmChange, values ...string) {
	s.t.Helper()
	change := durablekeys.Change{Revision: s.revisions[key], Alarm: alarm}
	for _, text := range values {
		v := durablekeys.Value{Name: text}
		if name, json, isSet := strings.Cut(text, "="); isSet {
			v = durablekeys.Value{Name: name, JSON: []byte(json)}
		}
		change.Values = append(change.Values, v)
	}

	if _, err := entries.Apply(s, entries.HeadName(key), &entries.Request{Op: entries.Write, Change: change}, now); err != nil {
		s.t.Fatal(err)
	}
	s.revisions[key]++
}

func TestDurableKeysAreComparedWhole(t *testing.T) {
	before := &shard{t, map[string]*replica.Entry{}, map[string]uint64{}, at(5, 0)}
	for _, key := range []string{"same", "old", "both", "alarm", "paid", "torn"} {
		before.write(key, nil, "a=1", "b=1")
	}

	saved := before.fork(6)
	saved.write("old", nil, "a=2", "b")
	saved.write("both", nil, "a=2")
	saved.write("alarm", &durablekeys.AlarmChange{Delay: time.Hour})
	saved.write("paid", nil, "a=2")
	saved.Put("i{paid}receipt", "")
	saved.write("torn", nil, "a=2")
	saved.Delete("v{torn}b")
	saved.write("new{\xff", nil, "a=2")
	saved.write("erased", nil, "a=2")
	saved.write("refunded", nil, "a=2")
	saved.Put("i{refunded}receipt", "")
	saved.write("same", nil)

	after := before.fork(8)
	after.write("both", nil, "b=3")
	after.write("erased", nil, "a") // it is not stored, so only its floor is written
	after.write("refunded", nil, "a")

	k := &fsm.Keyspace{ID: 1, Name: "cart-data", Durable: "cart", Shards: 1}
	found := compare(t, keydiff.Comparison{Live: &live{entries: after.list()}, Keyspace: k}, copyOf("a", nil, saved.list()...))
	const want = "alarm undone in a messages; both changed in a messages; erased missing in a messages; new{\xff undone in a messages; " +
		"old undone in a messages; paid undone in a messages; refunded missing in a messages"
	if got := describe(found); got != want {
		t.Fatalf("got  %q\nwant %q", got, want)
	}

	if alarm := found[0].Saved.Alarm; !alarm.Equal(now.Add(time.Hour)) {
		t.Errorf("the saved alarm is %v", alarm)
	}
	if old := found[4]; len(old.Saved.Values) != 1 || old.Saved.Values[0].JSON != "2" || old.Live.Revision != 1 {
		t.Errorf("the copy has %+v, and the live key %+v", old.Saved, old.Live)
	}
}

func TestKeysThatDifferOnlyInIndexEntriesAreListed(t *testing.T) {
	before := &shard{t, map[string]*replica.Entry{}, map[string]uint64{}, at(5, 0)}
	before.write("k", nil, "a=1")

	saved, turn := before.fork(6), entries.Turn{Key: "k"}
	view, beginErr := turn.Begin(saved, now)
	index, indexErr := entries.NewIndexChange(nil, []durablekeys.IndexEntry{{Index: "i", At: []byte("[1]"), Body: []byte("2")}})
	_, err := turn.Commit(saved, view.Version, &entries.Effects{Index: index}, nil, now)
	if err := errors.Join(beginErr, indexErr, err); err != nil {
		t.Fatal(err)
	}

	k := &fsm.Keyspace{ID: 1, Name: "cart-data", Durable: "cart", Shards: 1}
	found := compare(t, keydiff.Comparison{Live: &live{entries: before.list()}, Keyspace: k}, copyOf("a", nil, saved.list()...))
	if len(found) != 1 || !slices.Equal(found[0].Saved.Index, []client.IndexEntry{{Index: "i", At: "[1]", JSON: "2"}}) {
		t.Errorf("the differences are %+v", found)
	}
}

func (s *shard) Compare(name string, value []byte) (int, bool, bool) {
	return plainshard.Compare(s, name, value)
}

func (s *shard) ScanBackward(before, prefix string, yield func(string, entries.LazyValue) bool) {
	plainshard.ScanBackward(s, before, prefix, yield)
}

func (s *shard) ScanLazily(from, prefix string, yield func(string, entries.LazyValue) bool) {
	plainshard.ScanLazily(s, nil, from, prefix, yield)
}
