package replica_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/internal/testing/plainshard"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

func TestAScanRestsOnTheDeletionsThatItPasses(t *testing.T) {
	r := replica.New(replica.ID{}, nil, replica.Limits{})
	scan := func() replica.Number {
		return replica.Number(r.Items().ScanNewestValues("a/", "a/", func(logged.Item) bool { return true }))
	}
	for n := range 1000 {
		r.PutNext(&replica.Entry{Key: fmt.Sprintf("a/%04d", n), Deleted: true}, true)
	}
	value := r.PutNext(&replica.Entry{Key: "a/last"}, true)

	r.PutNext(&replica.Entry{Key: "a", Deleted: true}, false)
	r.PutNext(&replica.Entry{Key: "b/1", Deleted: true}, false)
	if got := scan(); got != value {
		t.Errorf("beside the deletions of other keys, the scan rests on %d, want %d", got, value)
	}

	for _, key := range []string{"a/0500", "a/last"} {
		if deletion := r.PutNext(&replica.Entry{Key: key, Deleted: true}, false); scan() != deletion {
			t.Errorf("the scan does not rest on the deletion of %s", key)
		}
	}
}

func TestASpanRestsOnThePendingChangesThatItHasPassed(t *testing.T) {
	for _, c := range []struct {
		name      string
		pending   replica.Entry
		isReverse bool
		want      string
		rests     bool
		count     int
	}{
		{"before the span", replica.Entry{Key: "a"}, false, "b d", false, 3},
		{"at its end", replica.Entry{Key: "g"}, true, "f d", false, 3},
		{"a value", replica.Entry{Key: "c"}, false, "b c", true, 4},
		{"a value that is not reached", replica.Entry{Key: "c"}, true, "f d", false, 4},
		{"a deletion", replica.Entry{Key: "f", Deleted: true}, true, "d b", true, 2},
		{"a deletion that is not reached", replica.Entry{Key: "f", Deleted: true}, false, "b d", false, 2},
	} {
		r := replica.New(replica.ID{}, nil, replica.Limits{})
		for _, key := range []string{"0", "b", "d", "f", "h"} {
			r.PutNext(&replica.Entry{Key: key}, true)
		}
		pending := r.PutNext(&c.pending, false)

		var keys []string
		span := logged.Span{From: "b", Before: "g", IsReverse: c.isReverse}
		restsOn := r.Items().ScanNewestSpan(span, func(i logged.Item) bool {
			keys = append(keys, i.Key)
			return len(keys) < 2
		})
		if got := strings.Join(keys, " "); got != c.want || (restsOn == uint64(pending)) != c.rests {
			t.Errorf("%s: got %q, which rests on %d; the pending entry is %d", c.name, got, restsOn, pending)
		}
		if count, restsOn := r.CountSpan(span); count != c.count || (restsOn == pending) != span.Has(c.pending.Key) {
			t.Errorf("%s: got the count %d, which rests on %d; the pending entry is %d", c.name, count, restsOn, pending)
		}
	}
}

func TestScanAroundBeginsAnywhereBesideTombstones(t *testing.T) {
	r, random := replica.New(replica.ID{}, nil, replica.Limits{}), rand.New(rand.NewPCG(1, 2))
	for n := range 20_000 {
		r.PutNext(&replica.Entry{Key: fmt.Sprintf("queue/%05d", n), Deleted: true}, true)
	}
	r.Items().ScanAround(random.IntN, func(i logged.Item) bool {
		t.Errorf("%s is no value", i.Key)
		return false
	})

	for n := range 1000 {
		r.PutNext(&replica.Entry{Key: fmt.Sprintf("user/%03d", n)}, true)
	}
	firsts := map[string]bool{}
	for range 100 {
		r.Items().ScanAround(random.IntN, func(i logged.Item) bool {
			firsts[i.Key] = true
			return false
		})
	}
	if len(firsts) < 85 {
		t.Errorf("100 scans begin at %d different keys", len(firsts))
	}
}

// turnShard implements [entries.Shard], and commits each write at once.
type turnShard struct{ *replica.Replica }

func (s turnShard) Get(name string) (string, bool) {
	if e := newestEntry(s.Replica, name); e != nil && !e.Deleted {
		return e.Value, true
	}
	return "", false
}

func (s turnShard) Scan(from, prefix string, yield func(name, value string) bool) {
	s.Items().ScanNewestValues(from, prefix, func(i logged.Item) bool {
		value, _ := i.Value.Text()
		return yield(i.Key, value)
	})
}

func (s turnShard) Put(name, value string) { s.PutUntil(name, value, 0) }

func (s turnShard) PutUntil(name, value string, expires int64) {
	s.PutNext(&replica.Entry{Key: name, Value: value, At: expires}, true)
}

func (s turnShard) Delete(name string) { s.PutNext(&replica.Entry{Key: name, Deleted: true}, true) }

func (turnShard) ClockOffset() (none clockoffset.Offset) { return none }

// BenchmarkTurnBesideDeletedValues times the step in which a turn reads its key, under the lock of the shard.
func BenchmarkTurnBesideDeletedValues(b *testing.B) {
	for _, c := range []struct {
		name, prefix string
		queries      []durablekeys.Query
	}{
		{"folder", "log/", nil},
		{"page", "log/", []durablekeys.Query{{Prefix: "log/", Limit: 10}}},
		{"top level", "log-", nil},
	} {
		for _, deleted := range []int{0, 1000, 99_000} {
			b.Run(fmt.Sprint(c.name, "/", deleted), func(b *testing.B) {
				s, turn, now := turnShard{replica.New(replica.ID{}, nil, replica.Limits{})}, entries.Turn{Key: "room"}, time.Now()
				write := func(name string, json []byte) {
					view, _ := turn.Begin(s, now)
					if _, err := turn.Commit(s, view.Version, &entries.Effects{Values: []durablekeys.Value{{Name: name, JSON: json}}}, nil, now); err != nil {
						b.Fatal(err)
					}
				}
				write("log/last", []byte("1"))
				for n := range deleted {
					write(fmt.Sprintf("%s%07d", c.prefix, n), []byte("1"))
					write(fmt.Sprintf("%s%07d", c.prefix, n), nil)
				}

				for b.Loop() {
					view, err := turn.Begin(s, now)
					for _, q := range c.queries {
						_, err = turn.ReadPage(s, &view, q)
					}
					if err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

func (turnShard) IsFull() bool { return false }

func (turnShard) ReceiptLimit() int { return 0 }

func (s turnShard) Compare(name string, value []byte) (int, bool, bool) {
	return plainshard.Compare(s, name, value)
}

func (s turnShard) ScanBackward(before, prefix string, yield func(string, entries.LazyValue) bool) {
	plainshard.ScanBackward(s, before, prefix, yield)
}

func (s turnShard) ScanLazily(from, prefix string, yield func(string, entries.LazyValue) bool) {
	plainshard.ScanLazily(s, nil, from, prefix, yield)
}
