package entries_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

func openingOf(id string) entries.Turn { return entries.Turn{Key: "a", Opens: id} }

func (s *shard) publish(size int) {
	frame := durablekeys.AddressedFrame{Data: make([]byte, size)}
	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Publish: []durablekeys.AddressedFrame{frame}})
}

func TestLargePublicationsDisplaceManySmallOnes(t *testing.T) {
	s := newShard(t)
	s.mustTake(openingOf("ann"), entries.Effects{Accepts: true})
	for range 10_000 {
		s.publish(1)
	}
	for range 20 {
		s.publish(durablekeys.MaxPublishSize)
	}

	stored := 0
	for _, name := range s.names() {
		if strings.HasPrefix(name, "x") {
			value, _ := s.Get(name)
			stored += len(value)
		}
	}
	if stored > 4<<20 || stored < 2<<20 {
		t.Errorf("the feed has %d bytes", stored)
	}
}

func TestAListenerCountsTowardsItsKeysLimitUntilItsClosingTurn(t *testing.T) {
	s := newShard(t)
	for n := range durablekeys.MaxListeners {
		s.mustTake(openingOf(fmt.Sprint(n)), entries.Effects{Accepts: true})
	}
	wantRefusal := func() {
		t.Helper()
		turn := openingOf("last")
		if _, err := turn.Begin(s, s.now); fsm.KindOf(err) != fsm.Exhausted { // so its program does not run
			t.Fatalf("a further opening has got %v", err)
		}
	}
	wantRefusal()
	s.mustTake(entries.Turn{Key: "b", Opens: "other"}, entries.Effects{Accepts: true})

	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Close: []string{"7"}})
	wantRefusal()

	ended, _, err := entries.ReadClosing(s, "a", "7", s.now)
	if ended == nil {
		t.Fatalf("it has no closing turn: %v", err)
	}
	s.mustTake(entries.Turn{Key: "a", Cause: ended}, entries.Effects{})
	s.mustTake(openingOf("next"), entries.Effects{Accepts: true})
	wantRefusal()
}
