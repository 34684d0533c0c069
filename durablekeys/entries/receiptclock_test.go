package entries_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const clockKeep, clockStay = 12 * time.Minute, time.Hour

// keptExpiry returns that of a receipt that is written at a time.
func keptExpiry(written time.Time) int64 {
	return replica.KeptFrom + written.Add(clockKeep).UnixMilli()
}

// beat stores a beat of a clock under a name, and returns the shard's clock.
func (s *shard) beat(name string, c entries.ReceiptClock) entries.ReceiptClock {
	s.t.Helper()
	s.Put(name, c.Beat(s.now, clockKeep, clockStay).Encode())
	read, _, exists := entries.ReadReceiptClock(s)
	if !exists {
		s.t.Fatal("the clock cannot be read")
	}
	return read
}

func TestReceiptClockAgreesWithAModel(t *testing.T) {
	for seed := range uint64(20) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newShard(t)
		isExact := seed%2 == 0 // the others have more outages than a clock can list
		clock := entries.NewReceiptClock(keptExpiry(s.now), clockKeep)
		ages := map[int64]time.Duration{} // by expiry

		for step := range 300 {
			gap := time.Second + time.Duration(r.IntN(60_000))*time.Millisecond
			if (isExact && step%20 == 0) || (!isExact && r.IntN(3) == 0) {
				gap = time.Duration(2+r.IntN(5000)) * time.Minute
			} else {
				for expiry := range ages {
					ages[expiry] += gap
				}
			}
			s.now = s.now.Add(gap)

			overdue, gone := clock.Limits(s.now)
			for expiry, age := range ages {
				isOverdue, isGone := expiry < overdue, expiry < gone
				isEarly := (isOverdue && age < clockKeep) || (isGone && age < clockKeep+clockStay)
				isLate := (!isOverdue && age > clockKeep) || (!isGone && age > clockKeep+clockStay)
				if isEarly || (isLate && isExact) {
					t.Fatalf("seed %d, step %d: at the age of %v, overdue is %v, and gone is %v", seed, step, age, isOverdue, isGone)
				}
			}

			clock = s.beat("y{1}", clock)
			ages[keptExpiry(s.now)] = 0
			if size := len(clock.Encode()); size > 220 {
				t.Fatalf("seed %d, step %d: the clock has %d bytes", seed, step, size)
			}
		}
	}
}

func TestReceiptClockFromALaterTimeAgesNothingEarly(t *testing.T) {
	s := newShard(t)
	began := s.now
	clock := s.beat("y{1}", entries.NewReceiptClock(keptExpiry(began), clockKeep))
	s.now = began.Add(48 * time.Hour)
	clock = s.beat("y{1}", clock)

	s.now = began.Add(-time.Hour)
	written := keptExpiry(s.now)
	for minute := range 15 {
		clock = s.beat("y{1}", clock)
		if overdue, _ := clock.Limits(s.now); (written < overdue) != (minute > 12) {
			t.Errorf("after %d minutes, overdue is %v", minute, written < overdue)
		}
		s.now = s.now.Add(time.Minute)
	}
}

func TestTheReceiptClockWithTheLatestBeatCounts(t *testing.T) {
	s := newShard(t)
	first := s.beat("y{2}", entries.NewReceiptClock(keptExpiry(s.now), clockKeep))
	s.now = s.now.Add(time.Hour)
	latest := s.beat("y{3}", first).Encode()
	s.Put("y{3}", latest+"a later field")
	s.Put("y{1}", "")
	s.Put("y{4}", latest[:len(latest)-1])

	clock, names, _ := entries.ReadReceiptClock(s)
	if clock.Encode() != latest || latest == first.Encode() || !slices.Equal(names, []string{"y{3}", "y{2}", "y{1}", "y{4}"}) {
		t.Errorf("got %+v under %q", clock, names)
	}
}

func TestAReceiptClockBelongsToASlotAndToNoKey(t *testing.T) {
	const receipt = "r{anna}c1"
	name := entries.ReceiptClockName(receipt)
	if key, role := entries.RoleOf(name); key != "" || role != entries.ClockRole || sharding.Slot(name) != sharding.Slot(receipt) {
		t.Errorf("%s has the key %q and the role %d", name, key, role)
	}
}

func TestOnlyTheOldReceiptOfAnIdempotencyKeyIsConverted(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "a", StartBy: s.now, Cause: &entries.Receipt{Name: "p1", Keep: clockKeep}}, entries.Effects{})
	old, _ := s.Get("r{a}p1") // an Idempotency-Key's receipt had this form below feature level 17
	due := s.expiries["r{a}p1"]

	kept, expires := entries.KeepReceipt("r{a}c1", old, due)
	if kept == old || expires != replica.KeptFrom+due {
		t.Errorf("the receipt has become %q until %d", kept, expires)
	}

	for _, e := range []replica.Entry{
		{Key: "r{a}c1", Value: kept, At: expires}, {Key: "r{a}c1", Value: "", At: due},
		{Key: "r{a}p1", Value: old, At: due}, {Key: "v{a}c1", Value: old, At: due},
	} {
		if value, at := entries.KeepReceipt(e.Key, e.Value, e.At); value != e.Value || at != e.At {
			t.Errorf("%+v has become %q until %d", e, value, at)
		}
	}
}
