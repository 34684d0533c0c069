package throttle_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/throttle"
)

// A turn is never lost: one given to a waiter that was leaving goes to the next.
func TestQueueTurns(t *testing.T) {
	var q throttle.Queue
	a, b, c := q.Join(3), q.Join(3), q.Join(3)
	if q.Join(3) != nil {
		t.Fatal("the queue takes more than its limit")
	}
	woken := func(ch chan struct{}) bool {
		select {
		case <-ch:
			return true
		default:
			return false
		}
	}
	q.Leave(b)
	q.Signal(1)
	if !woken(a) || woken(c) {
		t.Fatal("a turn is for the first only")
	}
	q.Leave(a) // which had given up when it was woken
	if !woken(c) {
		t.Fatal("the turn of a waiter that left is lost")
	}
	q.Signal(5)
}

// A bucket lets through its rate, and a burst of a second's worth.
func TestBucket(t *testing.T) {
	for _, rate := range []int{1, 7, 1000, 1 << 30} {
		var b throttle.Bucket
		passed := 0
		for ms := range 3000 {
			for range 3 {
				if wait, ok := b.Take(time.Duration(ms)*time.Millisecond, rate); ok {
					passed++
				} else if wait <= 0 {
					t.Fatal("a refusal without a wait")
				}
			}
		}
		if want := min(4*rate, 9000); passed < want*9/10-1 || passed > want {
			t.Errorf("rate %d: %d passed in 3 s, want about %d", rate, passed, want)
		}
	}
}
