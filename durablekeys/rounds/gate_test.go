package rounds_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/rounds"
)

// These were chosen by measurement, so the tests pin them.
const (
	few                          = 3
	patiencePerTurn, maxPatience = 4 * time.Millisecond, 40 * time.Millisecond
	quickReply, slowReply        = time.Millisecond, 40 * time.Millisecond
	quickMemory, maxSlowness     = 1024, 256
)

// story has a gate whose turns are numbered in the order of their arrival.
type story struct {
	rounds.Gate[int]
	t      *testing.T
	joined []*rounds.Round[int]

	begunMu sync.Mutex
	begun   [][]int
}

func withQuickOwner(t *testing.T, test func(*story)) {
	synctest.Test(t, func(t *testing.T) {
		s := &story{t: t}
		s.NoteReply(quickReply)
		test(s)
	})
}

func (s *story) join(turns int, mustWait bool) {
	s.t.Helper()
	for range turns {
		round, waits := s.Join(len(s.joined), s.begin)
		if waits != mustWait {
			s.t.Fatalf("turn %d waits: %t", len(s.joined), waits)
		}
		s.joined = append(s.joined, round)
	}
}

func (s *story) begin(turns []int) {
	s.begunMu.Lock()
	defer s.begunMu.Unlock()
	s.begun = append(s.begun, turns)
}

func (s *story) leave(first, last int) {
	for _, round := range s.joined[first : last+1] {
		round.Leave()
	}
}

// wantBegun checks the sizes of the rounds that have begun, and that they have each turn at most once.
func (s *story) wantBegun(sizes ...int) {
	s.t.Helper()
	synctest.Wait()
	s.begunMu.Lock()
	defer s.begunMu.Unlock()

	all := slices.Concat(s.begun...)
	hasSizes := slices.EqualFunc(s.begun, sizes, func(turns []int, size int) bool { return len(turns) == size })
	if !hasSizes || !slices.IsSorted(all) || len(slices.Compact(slices.Clone(all))) != len(all) {
		s.t.Fatalf("the rounds are %v, want the sizes %v", s.begun, sizes)
	}
}

func TestFewTurnsNeverWait(t *testing.T) {
	withQuickOwner(t, func(s *story) {
		s.join(few-1, false)
		for n := range 100 {
			s.join(1, false)
			s.leave(n, n)
			synctest.Sleep(time.Millisecond)
		}
		s.wantBegun()
	})
}

func TestARoundBeginsWhenTheLastIsNearlyOver(t *testing.T) {
	withQuickOwner(t, func(s *story) {
		s.join(3, false)
		s.join(60, true)
		s.wantBegun()
		s.leave(0, 0)
		s.wantBegun(60)

		s.join(5, true)
		s.leave(1, 52) // two of the first round, and all but ten of the second
		s.wantBegun(60)
		s.leave(53, 53)
		s.wantBegun(60, 5)

		s.leave(54, 67)
		s.join(1, false)
		synctest.Sleep(time.Hour)
		s.wantBegun(60, 5)
	})
}

func TestTurnsThatHangHoldUpTheNextRoundOnlyBriefly(t *testing.T) {
	withQuickOwner(t, func(s *story) {
		s.join(3, false)
		s.join(60, true)
		synctest.Sleep(few*patiencePerTurn - 1)
		s.wantBegun()
		synctest.Sleep(1)
		s.wantBegun(60)

		synctest.Sleep(maxPatience / 2)
		s.join(4, true)
		synctest.Sleep(maxPatience/2 - 1)
		s.wantBegun(60)
		synctest.Sleep(1)
		s.wantBegun(60, 4)

		synctest.Sleep(4 * patiencePerTurn)
		s.join(3, false)
	})
}

func TestOnlyTheTurnsOfQuickHandlersWait(t *testing.T) {
	const ordinary = quickReply + 1
	repeat := func(times int, replies ...time.Duration) []time.Duration { return slices.Repeat(replies, times) }
	oneSlowIn := func(n int) []time.Duration { return repeat(500, append(repeat(n-1, 0), slowReply)...) }

	for name, c := range map[string]struct {
		replies  []time.Duration
		mustWait bool
	}{
		"no reply yet":          {nil, false},
		"none is quick":         {repeat(100, ordinary), false},
		"one was quick":         {append(repeat(1, quickReply), repeat(quickMemory-1, ordinary)...), true},
		"one was, but long ago": {append(repeat(1, quickReply), repeat(quickMemory, ordinary)...), false},
		"one in ten is slow":    {oneSlowIn(10), true},
		"one in eight is slow":  {oneSlowIn(8), false},
		"slow ones have ended":  {append(repeat(10_000, slowReply), repeat(maxSlowness, 0)...), true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &story{t: t}
				for _, took := range c.replies {
					s.NoteReply(took)
				}
				s.join(few, false)
				s.join(10, c.mustWait)
			})
		})
	}
}
