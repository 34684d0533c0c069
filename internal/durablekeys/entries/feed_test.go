package entries_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
)

func openingOf(id string) entries.Turn { return entries.Turn{Key: "a", Opens: id} }

func (s *shard) publish(size int) {
	frame := durablekeys.AddressedFrame{Frame: durablekeys.Frame{Data: make([]byte, size)}}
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
		if value, _ := s.Get(name); strings.HasPrefix(name, "x") {
			stored += len(value)
		}
	}
	if stored > 4<<20 || stored < 2<<20 {
		t.Errorf("the feed has %d bytes", stored)
	}
}
