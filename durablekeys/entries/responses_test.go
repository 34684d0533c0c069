package entries_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// respond commits a request's turn with a large response.
func (s *shard) respond(key string, r *entries.Receipt) {
	s.t.Helper()
	turn := entries.Turn{Key: key, Cause: r}
	view, err := turn.Begin(s, s.now)
	if err == nil {
		_, err = turn.Commit(s, view.Version, &entries.Effects{}, []byte("HTTP/1.1 200 OK\r\n\r\n"+strings.Repeat("x", 2000)), s.now)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestADroppedResponseKeepsItsReceiptsExpiry(t *testing.T) {
	for wait, want := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
		s := newShard(t)
		receipt := &entries.Receipt{Name: "p0", Number: 7}
		s.respond("a", receipt)
		expiries := maps.Clone(s.expiries)

		_, isDropped := entries.DropDelivered(s, "a", receipt, s.now.Add(wait))
		if isDropped != want || !maps.Equal(s.expiries, expiries) {
			t.Errorf("after %s, dropped is %v, and the expiries are %v, want %v", wait, isDropped, s.expiries, expiries)
		}
	}
}

// walk takes all steps of a walk, and passes each response to a function that returns the next name.
func (s *shard) walk(op entries.Op, next func(response []byte) string) (steps int) {
	s.t.Helper()
	for from := ""; steps == 0 || (from != "" && steps < 100); steps++ {
		r, err := entries.DecodeRequest((&entries.Request{Op: op, Walk: &entries.Walk{From: from}}).Append(nil))
		if err != nil {
			s.t.Fatal(err)
		}
		result, err := entries.Apply(s, entries.HeadName("1"), r, s.now)
		if err != nil {
			s.t.Fatal(err)
		}
		from = next(result.Response)
	}
	return steps
}

func TestWalksThroughReceiptsTakeBoundedSteps(t *testing.T) {
	s := newShard(t)
	want := map[string]durablekeys.Sizes{"a": {Receipts: durablekeys.Size{Count: 1}}, "c": {Receipts: durablekeys.Size{Count: 1}}}
	want["b"] = durablekeys.Sizes{Receipts: durablekeys.Size{Count: 10_000}, Messages: durablekeys.Size{Count: 1}}
	s.mustTake(entries.Turn{Key: "b"}, entries.Effects{Send: []durablekeys.Message{{To: "a", JSON: []byte("1")}}})
	for _, key := range []string{"a", "c"} {
		s.respond(key, &entries.Receipt{Name: "c0"})
	}
	for n := range 5000 {
		s.respond("b", &entries.Receipt{Name: fmt.Sprint("c", n)})
		entries.Release(s, "b", []entries.MessageID{entries.MessageID(fmt.Sprint(n))}, s.now)
	}

	got := map[string]durablekeys.Sizes{}
	steps := s.walk(entries.Measure, func(response []byte) string {
		list, next, _ := entries.DecodeSizes(response)
		for _, k := range list {
			sum := got[k.Key]
			sum.Receipts.Count += k.Receipts.Count
			sum.Messages.Count += k.Messages.Count
			got[k.Key] = sum
		}
		return next
	})
	if steps != 3 || !maps.Equal(got, want) {
		t.Errorf("%d steps have measured %+v", steps, got)
	}

	for _, want := range []int{5002, 0} {
		s.written = nil
		steps := s.walk(entries.DropResponses, func(response []byte) string {
			_, next, _ := entries.DecodeDropped(response)
			return next
		})
		if steps != 2 || len(s.written) != want {
			t.Errorf("%d steps have written %d entries, want %d", steps, len(s.written), want)
		}
	}
}

func TestAWalkDoesNotNeedTheKeyThatItIsAddressedTo(t *testing.T) {
	s := newShard(t)
	s.Put(entries.HeadName("1"), "\xff")

	for _, op := range []entries.Op{entries.Measure, entries.DropResponses} {
		s.walk(op, func([]byte) string { return "" })
	}
}
